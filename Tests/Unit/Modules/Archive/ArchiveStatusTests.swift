import MoonraftBase
import Testing

@testable import MoonraftArchive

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

    @Test func aBaseBackupThatOvertakesTheChangesDoesNotShortenTheWindow() throws {
        let member = try ArchivingMember.withBase()
        try member.archive("key")
        try member.put("key")
        try member.backUp()
        #expect(try member.store.windows() == [1...2, 3...3])
        #expect(try member.statistics.windowStartTime == member.store.bases[0].time)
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
        let reports = [
            ArchiveReport(index: 9, isRestorable: true, windowStart: 10, windowEnd: 90),
            ArchiveReport(index: 3, isRestorable: true, windowStart: 10, windowEnd: 20), ArchiveReport(index: 9),
        ]
        let periods = reports.map {
            period.update($0, listed: reports[0], committed: 9, now: .distantPast, wallTime: .seconds(100))
        }
        #expect(periods == [10...100, 10...20, nil])
    }

    @Test(arguments: [0, 1]) func aWriterWhoseClockIsAheadDoesNotMakeAStalledArchiveLookFresh(excess: Int64) {
        var period = RestorablePeriod()
        let report = ArchiveReport(index: 8, windowStart: 5, windowEnd: 100 + BackupPlan.clockTolerance + excess)
        let reported = period.update(
            report, listed: ArchiveReport(windowEnd: 50), committed: 9, now: .distantPast, wallTime: .seconds(100))
        #expect(reported == (excess == 0 ? 5...100 : 5...50))
    }

    @Test(arguments: [true, false]) func anIdleMemberSeldomLists(isWriter: Bool) throws {
        let member = try ArchivingMember()
        if !isWriter {
            try member.join([1])
            var record = try member.record.naming(1, replacesFailed: false)
            record.state = .working
            record.report.index = 1_000
            try member.propose(record)
        }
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
