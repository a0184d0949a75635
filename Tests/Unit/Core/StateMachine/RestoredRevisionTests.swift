import Testing

@testable import MoonraftStateMachine

/// The revision at which a restored cluster continues.
@Suite struct RestoredRevisionTests {
    /// In 2027, in microseconds since 1970.
    private let time: UInt64 = 1_800_000_000_000_000
    private let minute: UInt64 = 60_000_000

    @Test func aLaterRestoreBeginsAboveAnEarlierOneWhateverItsBackup() {
        let first = RestoredRevision.after(500, at: time)
        let second = RestoredRevision.after(first + 20, at: time + minute)
        let third = RestoredRevision.after(100, at: time + 2 * minute)
        #expect(second == first + 6_000_000 && third == second + 6_000_000)
    }

    @Test func aRestoreRaisesTheTermWhateverItsBackupAndItsClock() {
        let first = RestoredTerm.after(7, at: time)
        #expect(RestoredTerm.after(3, at: time + minute) == first + 600)
        #expect(RestoredTerm.after(first, at: 0) == first + 10_000)
        #expect(RestoredTerm.after(.max, at: .max) < 1 << 54)
    }

    @Test func atAnyTimeARestoreLeavesTrillionsOfRevisionsThatLuaCanWrite() {
        for month in 0..<UInt64(3_000) {
            let revision = RestoredRevision.after(500, at: month * 31 * 1_440 * minute)
            #expect(revision > 500 && revision + 5_000_000_000_000 < 100_000_000_000_000)
        }
    }

    @Test(arguments: [5_000_000, .max] as [UInt64]) func aWrongClockStillRaisesTheRevision(time: UInt64) {
        #expect(RestoredRevision.after(500, at: time) == 1_000_000_500)
    }

    @Test func aRevisionAheadOfTheClockStillRisesAndCannotOverflow() {
        #expect(RestoredRevision.after(1 << 50, at: time) == 1 << 50 + 1_000_000_000)
        #expect(RestoredRevision.after(.max, at: time) > RestoredRevision.limit)
    }

    @Test func theEntryThatBeginsARestoredLineageRaisesTheRevision() {
        let machine = Machine()
        machine.state.lineage.needsRevisionBump = true
        #expect(machine.apply(Command.beginLineage(id: 1, time: time)).revision == 6_431_040_000_000)
    }
}
