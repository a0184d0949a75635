import Testing

@testable import MoonraftCommandFixture

@Suite struct ReplicatedSettingsCommandTests {
    @Test func theCommandsThatDestroyOrStopAreKnown() {
        #expect(dangerousCommands(of: "MoonraftReplicatedSettingsCommands") == ["config apply", "config rollback"])
    }
}
