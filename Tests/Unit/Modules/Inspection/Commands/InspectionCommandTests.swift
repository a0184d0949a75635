import MoonraftAdminWire
import Testing

@testable import MoonraftCommandFixture
@testable import MoonraftInspectionCommands

@Suite struct InspectionCommandTests {
    @Test func theCommandsThatDestroyOrStopAreKnown() {
        #expect(dangerousCommands(of: "MoonraftInspectionCommands") == ["end", "undo"])
    }

    @Test func aVersionWithoutATimeIsNotDatedTo1970() {
        let history = Moonraftpb_HistoryResponse.with { $0.versions = [.with { $0.revision = 4 }] }
        #expect(
            HistoryReport(history, showsKeys: false, showsDiffs: false, isFromArchive: false).table().rows[0][1]
                == "unknown")
    }
}
