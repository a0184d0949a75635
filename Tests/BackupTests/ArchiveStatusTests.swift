import MoonraftBase
import Testing

@testable import MoonraftBackup

/// A member reports only what a reader would find.
struct ArchiveStatusTests {
    @Test func theStatusHasTheWindowAndItsProof() throws {
        let member = try ArchivingMember.withBase()
        try member.backUp(times: 2)
        try member.archive("key")
        let status = try member.statistics
        #expect([status.windowStartTime, status.provenTime] == member.store.bases.map(\.time))
        #expect(status.restorableTime == member.second && !status.isFailing)
    }

    @Test func unlistedChangesAreAFailureAndDoNotCountAsRestorable() throws {
        let member = try ArchivingMember.withBase()
        let before = member.second
        member.store.quirks.unlisted = ChangesName.prefix
        try member.archive("key")
        #expect(try !member.statistics.isFailing, "a list may lag")
        try member.archive("key")
        #expect(try member.statistics.isFailing && member.statistics.restorableTime == before)
        member.store.quirks.unlisted = nil
        try member.ship()
        #expect(try !member.statistics.isFailing && member.statistics.restorableTime == member.second)
    }

    @Test(arguments: ["", ChangesName.prefix]) func aStoreThatHidesObjectsGetsEverFewerBaseBackups(hidden: String)
        throws
    {
        let member = try ArchivingMember { $0.store.quirks.unlisted = hidden }
        for _ in 0..<20 {
            try member.archive("key")
            try member.backUpIfDue()
        }
        #expect(try member.statistics.isFailing && member.store.bases.count <= 6)
        #expect(try (member.statistics.restorableTime == 0) == hidden.isEmpty)
    }

    @Test func anArchiveThatIsEmptiedHasNoRestorablePoint() throws {
        let member = try ArchivingMember.withBase()
        try member.archive("key")
        member.store.objects = [:]
        member.store.quirks.rejected = ""
        try member.backUpIfDue()
        #expect(try member.statistics.restorableTime == 0 && member.statistics.windowStartTime == 0)
    }

    @Test func anotherMemberFollowsTheWritersWindowInBothDirections() {
        var period = RestorablePeriod()
        func update(_ window: WindowAnnouncement?, uploaded: UInt64?, at second: Int) -> ClosedRange<Int64>? {
            let changes = uploaded.map { ChangesAnnouncement(index: $0, isRestorable: true) }
            return period.update(
                writers: [WriterReport(window: window, changes: changes)],
                listed: WindowAnnouncement(start: 5, end: 50, lastIndex: 7), committed: 9,
                now: .distantPast + .seconds(second), wallTime: .seconds(second))
        }
        let whole = WindowAnnouncement(start: 10, end: 90, lastIndex: 9)
        let periods = [
            update(whole, uploaded: 9, at: 100),
            update(WindowAnnouncement(start: 10, end: 20, lastIndex: 3), uploaded: 9, at: 101),
            update(WindowAnnouncement(), uploaded: nil, at: 102),
            // No writer, and then one of release 0.6.
            update(nil, uploaded: nil, at: 103),
            update(nil, uploaded: 9, at: 104),
        ]
        #expect(periods == [10...100, 10...20, nil, 5...50, 5...104])
    }

    @Test(arguments: [0, 1]) func aWriterWhoseClockIsAheadDoesNotMakeAStalledArchiveLookFresh(excess: Int64) {
        var period = RestorablePeriod()
        let window = WindowAnnouncement(start: 5, end: 100 + BackupPlan.clockTolerance + excess, lastIndex: 8)
        let reported = period.update(
            writers: [WriterReport(window: window)], listed: WindowAnnouncement(start: 5, end: 50, lastIndex: 7),
            committed: 9, now: .distantPast, wallTime: .seconds(100))
        #expect(reported == (excess == 0 ? 5...100 : 5...50))
    }

    @Test func aWindowTravelsBetweenTheLinesOfRelease06() {
        let (writer, other) = (SharedBackups(), SharedBackups())
        writer.send { other.received($0, from: 1, at: 100) }
        let window = WindowAnnouncement(start: 1, end: 2, lastIndex: 3, provenTime: 4)
        writer.report(BackupAnnouncement(time: 1, timelineID: 1))
        writer.report(
            archived: WriterReport(window: window, changes: ChangesAnnouncement(index: 3, isRestorable: true)))
        #expect(other.windows == [1: window] && other.news.count == 1 && other.archived[1]?.index == 3)
        #expect(WindowAnnouncement("window 1 2 -3 4") == nil)
    }

    @Test(arguments: [true, false]) func anIdleMemberSeldomLists(isWriter: Bool) throws {
        let member = try ArchivingMember()
        if !isWriter { member.hear(ChangesAnnouncement(index: 1_000, isRestorable: true)) }
        func lists(inMinutes minutes: Int) throws -> Int {
            let before = member.store.callCounts.lists
            for _ in 0..<6 * minutes {
                try member.ship()
                try member.backUpIfDue()
            }
            return member.store.callCounts.lists - before
        }
        _ = try lists(inMinutes: 1)
        #expect(try lists(inMinutes: 8) == (isWriter ? 16 : 0))
    }

    @Test func verifyFailsWithoutTheChangesBetweenTwoBaseBackups() throws {
        let member = try ArchivingMember.withBase()
        try member.archive("key")
        try member.backUp()
        member.store.quirks.unlisted = ChangesName.prefix
        let error = #expect(throws: ArchiveError.self) { try member.store.verifyAll() }
        #expect(error?.description.contains("lacks the changes between r1 and r2") == true)
    }
}
