import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica
@testable import MoonraftSimulation

/// A member applies what a quorum has stored, and saves it only after its own log has it. Member 1 leads.
@Suite struct EarlyApplyTests {
    @Test(arguments: [1, 2] as [MemberID]) func clientsDoNotWaitForTheDiskOfTheirMember(slow: MemberID) throws {
        let cluster = try Cluster.withStalledDisk(slow) { $0.raft.maxInflightMessages = 8 }
        for _ in 0..<20 { try #require(try cluster.put("a", by: slow).wasApplied) }
        try cluster.put("b", by: 3)
        #expect(try cluster.ask(slow) { .read($0) }.mayRead && cluster.version(of: "b", at: slow) == 1)
    }

    @Test func receivedEntriesDoNotCountTowardsAQuorum() throws {
        let cluster = try Cluster.withStalledDisk(2) { $0.raft.maxInflightMessages = 4 }
        cluster.stallDisks(of: [3])
        #expect(try !cluster.put("a", by: 1).wasApplied)
    }

    @Test func aCommitNoticeDoesNotCommitAnEntryOfAnotherTerm() throws {
        let cluster = try Cluster.withStalledDisk(1)
        cluster.loseAppends()
        let put = try cluster.put("a", by: 1)
        let deposed = try cluster.replica(1)
        let term = deposed.term + 1
        let index = deposed.lastIndex
        for body in [Message.Body.heartbeat(commit: 0, round: 0), .committed(index: index), .committed(index: .max)] {
            try cluster.give(.received(.raft(Message(from: 2, to: 1, term: term, body: body))), to: 1)
        }
        #expect(deposed.commitIndex == index - 1 && !put.wasApplied)
    }

    @Test func aCommitNoticeReplacesTheHeartbeatAfterTheSync() throws {
        let cluster = try Cluster.withStalledDisk(2)
        let before = cluster.sent.count
        try cluster.put("a", by: 1)
        try cluster.resumeDisks(of: [2])
        #expect(cluster.sent.count - before == 6, "an append, its response and the commit index for each follower")
    }

    @Test func aLongSyncEndsWithOneResponse() throws {
        let cluster = try Cluster.withStalledDisk(2)
        for _ in 0..<65 { try cluster.put("a", by: 1) }
        let before = cluster.sent.count
        try cluster.resumeDisks(of: [2])
        let leader = try cluster.replica(1)
        #expect(cluster.sent.count == before + 1 && leader.raft.hasReplicated(leader.lastIndex, to: 2))
    }

    @Test func theLeaderStopsSendingWhenTooManyResponsesWait() throws {
        let cluster = try Cluster.withStalledDisk(2) {
            $0.raft.maxInflightMessages = 4
            $0.raft.maxHeldMessages = 12
        }
        for _ in 0..<11 { try cluster.put("a", by: 1) }
        #expect(try cluster.version(of: "a", at: 2) == 6 + 4)
    }

    @Test func aMemberRunsOnlyALimitedNumberOfBytesAheadOfItsDisk() throws {
        let cluster = try Cluster.withStalledDisk(1) {
            $0.raft.maxInflightBytes = 2 * (100 + MemoryLayout<Entry>.stride)
        }
        let puts = try (0..<3).map { _ in try cluster.propose(putEntry(ofBytes: 100), by: 1) }
        #expect(puts.map(\.wasApplied) == [true, true, false])
        try cluster.syncOldestBatch(of: 1)
        #expect(puts[2].wasApplied)
    }

    @Test(arguments: [true, false]) func entriesThatAreSavedOutsideTheBackendWaitForTheDisk(isChange: Bool) throws {
        let cluster = try Cluster.withStalledDisk(2)
        if isChange {
            try cluster.change(.newLearner(4))
        } else {
            try cluster.propose(Command.memberUpdate(cluster.replica(3).member), by: 1)
        }
        let put = try cluster.put("a", by: 2)
        #expect(!put.wasApplied)
        try cluster.syncOldestBatch(of: 2)
        #expect(put.wasApplied)
    }

    @Test func theBackendFollowsTheLogWhileTheStateStaysAheadOfBoth() throws {
        let cluster = try Cluster.withStalledDisk(2)
        let replica = try cluster.replica(2)
        try cluster.put("a", by: 1)
        for _ in 0..<3 {
            try cluster.pass(ticks: 1)
            try cluster.put("a", by: 1)
            #expect(cluster.backendIndex(of: 2) == replica.machine.appliedIndex - 2)
            try cluster.syncOldestBatch(of: 2)
            #expect(cluster.backendIndex(of: 2) == replica.machine.appliedIndex - 1)
        }
    }

    @Test func aSnapshotWaitsForACommitThatHasItsIndex() throws {
        let cluster = try Cluster.withStalledDisk(1)
        try cluster.put("a", by: 1)
        try cluster.pass(ticks: 1)
        try cluster.put("b", by: 1)
        try cluster.give(.received(.integrity(IntegrityMessage(from: 2, to: 1, body: .repairRequest(index: 1)))), to: 1)
        try cluster.put("c", by: 1)
        try cluster.syncOldestBatch(of: 1)
        #expect(cluster.snapshots.isEmpty)
        try cluster.put("d", by: 1)
        for _ in ["b", "c"] { try cluster.syncOldestBatch(of: 1) }
        #expect(cluster.snapshots.count == 1)
    }

    @Test func theLastCommitBeforeAStopWaitsForTheLog() throws {
        let cluster = try Cluster.withStalledDisk(2)
        let replica = try cluster.replica(2)
        try cluster.put("a", by: 1)
        #expect(replica.takeRemainingCommit(now: cluster.now) == nil)
        replica.handle(.persisted(sequence: try #require(cluster.members[2]?.stalledBatches?.last)), now: cluster.now)
        #expect(replica.takeRemainingCommit(now: cluster.now)?.appliedIndex == replica.lastIndex)
    }
}

extension Cluster {
    /// A cluster at the newest feature level, in which one disk has just stopped responding.
    fileprivate static func withStalledDisk(
        _ id: MemberID, _ configure: @escaping (inout RecoveryOptions) -> Void = { _ in }
    ) throws -> Cluster {
        let cluster = try led(3, configure)
        try cluster.introduceAll()
        try cluster.pass(ticks: 3)
        cluster.stallDisks(of: [id])
        return cluster
    }

    fileprivate func syncOldestBatch(of id: MemberID) throws {
        let sequence = members[id]?.stalledBatches?.removeFirst()
        try give(.persisted(sequence: try #require(sequence)), to: id)
    }

    fileprivate func backendIndex(of id: MemberID) -> LogIndex? { members[id]?.member.backend.state.appliedIndex }
}
