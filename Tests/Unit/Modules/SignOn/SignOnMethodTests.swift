// Who may call the methods of the module, and when a member serves them.

import Testing

@testable import MoonraftAPI
@testable import MoonraftAPIFixture
@testable import MoonraftSignOn

@Suite struct SignOnMethodTests {
    @Test func theMethodsHaveTheirRules() throws {
        let expected = MethodRules(
            openToEveryUser: [.whoAmI], servedWithoutLeader: [.whoAmI], servedByLearners: [.whoAmI],
            servedDuringImport: [.whoAmI], paths: ["signon/whoami": "WhoAmI"])
        #expect(try MethodRules(of: SignOnModule.self) == expected)
    }
}
