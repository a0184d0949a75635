import Testing

@testable import MoonraftArchive

/// The names of base backups had no steady time before release 0.8, and no index before 0.6.
struct EarlierNamesTests {
    private func base(_ revision: Int, _ end: String = ".db") throws -> BackupName {
        try #require(BackupName("moonraft-c1-20260131T120000Z-r\(revision)-2-3\(end)"))
    }

    @Test(arguments: [".db", "-i7.db", "-i7-t9.db", "-i7-kab.db.age", "-i7-s0.db"])
    func aNameLeadsBackToItsFile(end: String) throws {
        #expect(try base(5, end).text.hasSuffix("-2-3\(end)"))
    }

    @Test func backupsWithoutAnIndexAreSinglePointsAndNoDefect() throws {
        let timeline = try Timeline(id: 2, bases: [base(20, "-i30-s0.db"), base(9), base(5)], changes: [])
        #expect(timeline.windows.map(\.start.revision) == [5, 9, 20])
        #expect(timeline.defects(changeInterval: .seconds(1)).isEmpty)
        #expect(ArchiveEnd(of: timeline).index == 30)
    }

    @Test func aGapBetweenBackupsWithAnIndexIsOne() throws {
        let timeline = try Timeline(id: 2, bases: [base(5, "-i7.db"), base(9, "-i12.db")], changes: [])
        #expect(timeline.defects(changeInterval: .seconds(1)).count == 1)
    }
}
