import Testing

@testable import MoonraftArchive

/// A cluster that has lost writes begins another timeline, and leaves the old one alone.
struct ArchiveTimelineTests {
    private let member: ArchivingMember
    private let oldTimelineID: UInt32

    private var store: MemoryStore { member.store }

    /// The copy of the disk and the first base backup have no keys.
    init() throws {
        member = try ArchivingMember()
        try member.copyDisk()
        try member.ship()
        try member.backUp()
        oldTimelineID = try #require(member.store.bases.first).timelineID
    }

    private func passTheOldRevisionAndIndex() throws {
        for _ in 0..<5 { try member.put("other") }
    }

    @Test func aClusterOnAnOldCopyOfItsDiskBeginsAnotherTimeline() throws {
        try member.archive("first")
        try member.restartOnCopy()
        try member.archive("second")
        try member.backUpIfDue()
        #expect(store.failure().hasSuffix("choose one with --history"))
        let keys = try store.timelineIDs().map { try store.keys(timelineID: $0) }
        #expect(keys == [["first": "1"], ["second": "1"]])
    }

    @Test func aClusterOnAnOldCopyOfItsDiskKeepsItsNewerBackups() throws {
        try member.archive("precious")
        try member.backUp(times: 2)
        let newer = store.bases
        try member.restartOnCopy()
        try member.backUp(times: 3)
        #expect(store.bases.dropLast(2) == newer && member.foreignBackupCounts == [2])
    }

    @Test func aClusterThatLostItsDataKeepsItsOldBackups() throws {
        try member.archive("precious")
        try member.backUp(times: 2)
        let old = store.bases
        try member.restartOnEmptyDisk()
        try passTheOldRevisionAndIndex()
        try member.backUp(times: 3)
        #expect(store.bases.dropLast(2) == old && member.foreignBackupCounts == [2])
    }

    @Test func aRestoreNoticesANewTimelineWithoutABaseBackup() throws {
        try member.archive("old")
        try member.restartOnEmptyDisk()
        try member.archive("new")
        #expect(try store.reader().timelines().map(\.endsWithoutBase) == [false, true])
        #expect(store.failure().hasSuffix("choose one with --history"))
        #expect(try store.keys(timelineID: oldTimelineID) == ["old": "1"])
    }

    /// Base backups were once retried before the changes, and compared only revisions.
    @Test func aBaseBackupAfterARollbackAndAnOutageDeletesNothingOfTheOldTimeline() throws {
        try member.archive("precious")
        store.outage = "unreachable"
        try member.restartOnCopy()
        try passTheOldRevisionAndIndex()
        try member.ship()
        try member.backUp()
        store.outage = nil
        try member.backUp(times: 3)
        #expect(try member.statistics.successes == 3)
        #expect(try store.keys(timelineID: oldTimelineID) == ["precious": "1"])
    }

    /// Only the last archived change was once compared, so the old timeline was continued, and its backups expired.
    @Test(arguments: [false, true])
    func aRollbackOfWritesThatOnlyABaseBackupHasBeginsAnotherTimeline(shipsChanges: Bool) throws {
        try member.put("precious")
        try member.backUp()
        try member.restartOnCopy()
        try passTheOldRevisionAndIndex()
        try member.restart()
        if shipsChanges { try member.ship() }
        try member.backUp(times: 3)
        #expect(try store.keys(timelineID: oldTimelineID) == ["precious": "1"] && member.foreignBackupCounts == [2])
    }

    /// One upload once hid the rollback. Later, the merged changes of the new timeline replaced those of the old one.
    @Test func anArchiveThatIsMountedLateAfterARollbackKeepsTheOldTimeline() throws {
        let revision = try member.archive("precious")
        let volume = exchange(&store.objects, with: [:])
        try member.restartOnCopy()
        try member.backUp()
        for _ in 0..<5 { try member.archive("other") }
        #expect(try store.timelineIDs() == [oldTimelineID], "the empty mount point does not show the rollback")

        store.objects = volume
        try member.archive("other")
        try member.backUpIfDue()
        member.stop()
        #expect(try store.keys(at: .revision(revision), timelineID: oldTimelineID) == ["precious": "1"])
        #expect(try store.timelineIDs().count == 2)
    }
}
