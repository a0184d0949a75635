import MoonraftBase
import MoonraftRaftCore
import Testing

@testable import MoonraftArchive
@testable import MoonraftReplica
@testable import MoonraftStateMachine

/// What the names in an archive say, and who continues it. In these tests, time and revision are equal to the index.
struct ArchiveTests {
    private func base(_ index: LogIndex) -> BackupName {
        var name = BackupName(cluster: 7, time: Int64(index), revision: Int64(index), timelineID: 1, writer: 1)
        name.index = index
        name.steadyTime = 1_000 * Int64(index)
        name.revisionTime = Int64(index)
        return name
    }

    private func entry(_ index: LogIndex, term: Term = 2) -> Entry { Entry(index: index, term: term, data: [1, 2]) }

    private func changes(_ indexes: ClosedRange<LogIndex>) -> ChangesName {
        ChangesName(
            cluster: 7, time: Int64(indexes.upperBound), revision: Int64(indexes.upperBound), timelineID: 1, writer: 1,
            indexes: indexes, checksum: ChangesName.checksum(of: entry(indexes.upperBound)), isEncrypted: true)
    }

    private func timeline(bases: [LogIndex], _ ranges: ClosedRange<LogIndex>...) -> Timeline {
        Timeline(id: 1, bases: bases.map(base), changes: ranges.map(changes))
    }

    private func view(_ member: MemberID) -> BackupView {
        var peerInfo = PeerInfo()
        peerInfo.incarnation = 1
        return BackupView(
            member: member, leader: 3, voters: [1, 2, 3], reachable: [1, 2, 3], peerInfo: peerInfo)
    }

    @Test func namesCanBeReadBack() {
        var encrypted = base(5)
        encrypted.recipients = 0xAB
        #expect(encrypted.text == "moonraft-7-19700101T000005Z-r5-1-1-i5-s5000-t5-kab.db.age")
        #expect(BackupName(encrypted.text) == encrypted && ChangesName(changes(3...9).text) == changes(3...9))
        #expect(ChangesName(changes(3...9).text.replacing("i3-", with: "i30-")) == nil)
    }

    @Test func aWindowEndsAtAGapAndOverlapsDoNotMatter() {
        let timeline = timeline(bases: [5, 15, 42, 70], 2...10, 8...12, 11...30, 41...50)
        #expect(timeline.windows.map { $0.start.revision...$0.end.revision } == [5...30, 42...50, 70...70])
        #expect(timeline.next(after: 10) == changes(11...30) && timeline.next(after: 30) == nil)
        #expect(!timeline.endsWithoutBase && self.timeline(bases: [5], 2...10, 12...20).endsWithoutBase)
    }

    @Test func onlyChangesBeforeTheOldestBaseOrInsideOthersAreObsolete() {
        let timeline = timeline(bases: [12], 2...10, 11...13, 14...15, 14...20, 16...20, 19...21, 30...31)
        #expect(timeline.obsoleteChanges.map(\.indexes) == [2...10, 14...15, 16...20])
    }

    @Test func retentionKeepsTheBaseThatItsOldestSecondNeeds() {
        var options = BackupOptions()
        options.keep = 1
        options.retentionSeconds = 250
        let names = [100, 200, 300, 400, 500].map(base)
        var plan = BackupPlan(names.map(\.text), cluster: 7, view: view(1), options: options)
        for (time, count): (Int64, Int) in [(449_999, 0), (450_000, 1), (550_000, 2)] {
            plan.steadyTime = time
            #expect(plan.expired(before: base(500)) == Array(names.prefix(count)))
            #expect(plan.dispensable(at: 500) == Array(names.prefix(count)))
        }
    }

    @Test func aWindowBeginsAfterTheSecondOfItsFirstWrite() {
        #expect(timeline(bases: [5], 2...10).windows.map(\.start) == [Timeline.Point(time: 6, revision: 5)])
        #expect([timeline(bases: [5], 2...6), timeline(bases: [5])].map(\.windows[0].hasSeconds) == [true, false])
    }

    @Test func aGapIsADefectUnlessItsChangesWereNotDue() {
        func defects(_ timeline: Timeline) -> [String] { timeline.defects(changeInterval: .seconds(1)) }
        #expect(
            defects(timeline(bases: [5, 15], 2...10, 14...20)) == ["history 1 lacks the changes between r10 and r15"])
        #expect(defects(timeline(bases: [], 2...10)) == ["history 1 has no base backup"])
        #expect(defects(timeline(bases: [5, 15])).count == 1)
        #expect(timeline(bases: [5, 15]).defects(changeInterval: .zero).isEmpty)
        for (delay, count) in [(Int64(3), 0), (4, 1)] {
            var ahead = base(15)
            ahead.time += delay
            #expect(defects(Timeline(id: 1, bases: [base(5), ahead], changes: [changes(2...10)])).count == count)
        }
    }

    @Test func aSlowListDoesNotUndoWhatLaterOnesHaveShown() {
        var listing = ArchiveListing()
        let (slow, fast) = (listing.beginScan(), listing.beginScan())
        listing.add([changes(11...20)])
        listing.finish(fast, with: timeline(bases: [5], 2...10))
        listing.finish(slow, with: timeline(bases: []))
        #expect(listing.window?.lastIndex == 20)
        let next = listing.beginScan()
        listing.finish(next, with: timeline(bases: [5], 2...10))
        #expect(listing.window?.lastIndex == 10)
    }

    @Test func aRunningClusterDoesNotFollowTheTimelineThatItsCopyHasBegun() {
        var copy = base(9)
        copy.timelineID = 3
        func timelineID(known: Set<UInt32>) -> UInt32 {
            let files = [base(5).text, copy.text]
            return BackupPlan(files, cluster: 7, view: view(1), known: known, options: BackupOptions()).timeline.id
        }
        #expect(timelineID(known: [1]) == 1)
        #expect(timelineID(known: []) == 3, "after a start, a deleted history between them revives none")
    }

    @Test func aLogThatHasGoneBackOrWasForcedLeavesItsTimeline() {
        func isLeft(at index: LogIndex, term: Term = 2, revision: Int64 = 10, forkIndex: LogIndex = 0) -> Bool {
            let log = AppliedLog(
                entries: [entry(10, term: term)], index: index, revision: revision, runningHash: 0,
                times: RevisionTimes(), forkIndex: forkIndex)
            return timeline(bases: [5], 2...10).isLeft(by: log)
        }
        #expect(!isLeft(at: 10) && !isLeft(at: 20, forkIndex: 1))
        #expect(isLeft(at: 9) && isLeft(at: 20, term: 3) && isLeft(at: 20, forkIndex: 15))
        #expect(isLeft(at: 20, revision: 9))
    }

    @Test func aRevisionThatWasWrittenAgainShowsARollbackWithoutAnyEntry() {
        func isLeft(_ timeline: Timeline, clock: (_ revision: Int64) -> Int64) -> Bool {
            var times = RevisionTimes()
            for revision: Int64 in 2...5_000 {
                let elapsed = clock(revision) - clock(revision - 1)
                times.note(EntryTime(second: clock(revision), elapsed: elapsed), revision: revision - 1)
            }
            return timeline.isLeft(
                by: AppliedLog(entries: [], index: 5_000, revision: 5_000, runningHash: 0, times: times, forkIndex: 0))
        }
        for timeline in [timeline(bases: [10]), timeline(bases: [5], 2...10), timeline(bases: [5, 10], 2...7)] {
            #expect(isLeft(timeline) { $0 < 10 ? $0 : $0 + 100 })
            #expect(!isLeft(timeline) { $0 })
            #expect(!isLeft(timeline) { $0 <= 10 ? $0 : $0 + 100 }, "the next leader's clock is ahead")
            #expect(!isLeft(timeline) { $0 <= 10 ? $0 : $0 - 8 }, "the next leader's clock is behind")
        }
        var uploadedUnchecked = changes(20...30)
        uploadedUnchecked.time = 130
        let mountedLate = Timeline(id: 1, bases: [base(10)], changes: [uploadedUnchecked])
        #expect(isLeft(mountedLate) { $0 < 10 ? $0 : $0 + 100 })
    }

    @Test func framesCanBeJoinedAndDamageIsNoticed() throws {
        let entries = [entry(4), Entry(index: 5, term: 3, kind: .configChange, data: []), entry(6, term: 3)]
        let first = ChangeFrame.encode(entries[..<2], cluster: 7, runningHash: 1)
        var joined = (first + ChangeFrame.encode(entries[2...], cluster: 7, runningHash: 0))[...]
        let frames = [try ChangeFrame(takingFrom: &joined), try ChangeFrame(takingFrom: &joined)]
        #expect(frames.flatMap(\.entries) == entries && frames.map(\.runningHash) == [1, 0] && joined.isEmpty)
        var cut = first.dropLast()
        #expect(throws: ArchiveError.self) { try ChangeFrame(takingFrom: &cut) }
    }

    @Test func credentialsComeFromTheirProfileAndNeverBreakAHeader() {
        let text =
            "[default]\naws_access_key_id=a\n\n[other]\r\nAWS_ACCESS_KEY_ID = b\r\naws_secret_access_key = c=\r\n"
        #expect(AWSCredentials(profile: "default", in: text) == nil)
        #expect(AWSCredentials(profile: "other", in: text) == AWSCredentials(keyID: "b", secret: "c=", token: nil))
        #expect(AWSCredentials(keyID: "a", secret: "b", token: "c\nd") == nil)
    }
}
