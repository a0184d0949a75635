import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica
import Testing

@testable import MoonraftArchive

/// The leader names the writer of a shared archive, and the writer reports through the log.
struct WriterTests {
    /// The choices of one of three members. Member 3 leads.
    private struct Observer {
        var view: BackupView
        var choice = WriterChoice()
        var record = WriterRecord(lineage: 0)

        init(_ member: MemberID = 3) {
            view = BackupView(
                member: member, leader: 3, voters: [1, 2, 3], reachable: [1, 2, 3], peerInfo: PeerInfo())
        }

        mutating func writer(at second: Int, applied: LogIndex = 0) -> MemberID {
            let now = Instant.distantPast + .seconds(1_000 + second)
            while let next = choice.next(after: record, view, applied: applied, BackupOptions(), now: now) {
                record = next
            }
            return record.member
        }

        /// Names member 1, which then works.
        static func withWriter() -> Observer {
            var leader = Observer()
            #expect(leader.writer(at: 0) == 1)
            leader.record.state = .working
            return leader
        }
    }

    @Test func aWriterStaysWhileTheClusterIsIdleAndGoesWhenEntriesWait() {
        var leader = Observer.withWriter()
        #expect([1, 500].map { leader.writer(at: $0) } == [1, 1])
        #expect([501, 512, 513].map { leader.writer(at: $0, applied: 9) } == [1, 1, 2])
    }

    @Test func aWriterThatIsDownOrRemovedIsReplacedAtOnce() {
        var leader = Observer.withWriter()
        leader.view.reachable = [2]
        #expect(leader.writer(at: 1) == 2)
        leader.view.voters = [1, 3]
        #expect(leader.writer(at: 2) == 3)
        leader.view.reachable = [1]
        #expect(leader.writer(at: 3) == 1, "the leader writes only while it must")
    }

    @Test func aLeaderThatIsNoCandidateNamesOnlyOthers() {
        var leader = Observer.withWriter()
        leader.view.voters = [2]
        #expect(leader.writer(at: 1) == 2)
        leader.view.reachable = []
        #expect(leader.writer(at: 2) == 2)
    }

    @Test func aStoreThatFailsForAllChangesTheWriterEverMoreSeldom() {
        var leader = Observer.withWriter()
        let changes = (1...300).filter { second in
            leader.record.state = .failing
            return leader.record.member != leader.writer(at: second)
        }
        #expect(changes == [1, 6, 16, 36, 76, 136, 196, 256])
    }

    @Test func aFollowerStepsInIfTheLeaderNamesNobody() {
        var follower = Observer(2)
        #expect([0, 33, 34].map { follower.writer(at: $0) } == [0, 0, 2])
    }

    @Test func aWriterThatLacksEntriesLeavesAGapOnlyAfterAllOthersHadTheirTurn() throws {
        var leader = Observer.withWriter()
        for next: MemberID in [2, 3] {
            #expect(leader.record.awaitsOtherWriter(leader.view))
            leader.record = try #require(leader.record.reporting(ArchiveReport(), .lacksEntries, applied: 9))
            #expect(leader.writer(at: 1) == next)
        }
        #expect(!leader.record.awaitsOtherWriter(leader.view))
    }

    @Test func reportsComeToRestInAnIdleCluster() throws {
        let member = try ArchivingMember.withBase()
        try member.join([1])
        try member.nameWriter()
        for _ in 0..<3 { try member.archive("key") }
        for _ in 0..<3 { try member.ship() }
        let index = try member.appliedIndex
        for _ in 0..<3 { try member.ship() }
        #expect(try member.appliedIndex == index && !member.record.lacksEntries(upTo: index))
    }

    @Test func aDeposedWriterNeitherWritesNorDeletesAndMissesNothingWhenItReturns() throws {
        let member = try ArchivingMember.withBase()
        try member.backUp()
        try member.join([1])
        var record = try member.record.naming(1, replacesFailed: false)
        record.state = .working
        try member.propose(record)
        let before = member.store.objects
        try member.archive("key")
        try member.backUp()
        #expect(member.store.objects == before)
        try member.nameWriter()
        try member.ship()
        #expect(try member.store.keys() == ["key": "1"] && member.store.windows() == [1...2])
    }
}
