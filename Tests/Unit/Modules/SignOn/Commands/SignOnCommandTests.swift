import Testing

@testable import MoonraftCommandFixture

@Suite struct SignOnCommandTests {
    @Test func theCommandsThatDestroyOrStopAreKnown() {
        #expect(dangerousCommands(of: "MoonraftSignOnCommands").isEmpty)
    }
}
