// Who may call the methods of the module, and when a member serves them.

import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftRemoteSinks

@Suite struct RemoteSinksMethodTests {
    @Test func theMethodsHaveTheirRules() throws {
        let expected = MethodRules(
            servedWithoutLeader: [.sinkStatus, .sinkTest, .sinkDeadLetters, .sinkReplay])
        #expect(try MethodRules(of: RemoteSinksModule.self) == expected)
    }
}
