import Testing

@testable import MoonraftCommandFixture

@Suite struct RemoteSinksCommandTests {
    @Test func theCommandsThatDestroyOrStopAreKnown() {
        #expect(dangerousCommands(of: "MoonraftRemoteSinksCommands") == ["sink replay"])
    }
}
