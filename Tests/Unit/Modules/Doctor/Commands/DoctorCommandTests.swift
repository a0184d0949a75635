import Testing

@testable import MoonraftCommandFixture

@Suite struct DoctorCommandTests {
    @Test func theCommandsThatDestroyOrStopAreKnown() {
        #expect(dangerousCommands(of: "MoonraftDoctorCommands").isEmpty)
    }

    @Test func wrongArguments() async { #expect(await failure("top a --once")?.code.rawValue == 128) }

    @Test func unsupportedValues() async { #expect(await failure("top --once -w fields")?.code.rawValue == 4) }
}
