import Moonraft
import Testing

@testable import MoonraftCommandFixture
@testable import MoonraftMigrationCommands

@Suite struct MigrationCommandTests {
    @Test func theCommandsThatDestroyOrStopAreKnown() {
        #expect(dangerousCommands(of: "MoonraftMigrationCommands") == ["migrate"])
    }

    @Test(arguments: [
        "migrate", "migrate --dry-run --from unix:/absent --rate -1",
        "migrate --dry-run --from unix:/absent --rate 1048577",
    ])
    func wrongArguments(line: String) async {
        #expect(await failure(line)?.code.rawValue == 128)
    }

    @Test func aStepOfAnImportMayBeRepeated() { #expect(Method.importData.effect != .write) }
}
