// While commits are quick, a leader's new entries wait for the earlier ones, and then share one message and one sync.

import MoonraftBase
import MoonraftRaftCore
import Testing

@testable import MoonraftReplica

@Suite struct GatheringTests {
    /// A cluster whose leader has committed a write and gets no more responses to its appends.
    private func cluster(_ change: @escaping (inout RecoveryOptions) -> Void = { _ in }) throws -> Cluster {
        let cluster = Cluster()
        cluster.configure = change
        try cluster.startAll()
        try cluster.elect(1)
        #expect(try cluster.put("first", by: 1).wasApplied)
        cluster.passes = { message in
            if case .raft(let message) = message, case .appendResponse = message.body { return false }
            return true
        }
        return cluster
    }

    /// The number of entries in each append to member 2 that `work` causes.
    private func appends(_ cluster: Cluster, _ work: () throws -> Void) rethrows -> [Int] {
        let before = cluster.sent.count
        try work()
        return cluster.sent[before...].compactMap { message in
            guard case .raft(let message) = message, message.to == 2, case .append(let request) = message.body
            else { return nil }
            return request.entries.isEmpty ? nil : request.entries.count
        }
    }

    @Test func writesOfAllMembersWaitForTheCommitAndTravelTogether() throws {
        let cluster = try cluster()
        var asked: [Asked] = []
        let first = try appends(cluster) { asked = try [1, 1, 2, 3].map { try cluster.put("k", by: $0) } }
        #expect(first == [1])
        #expect(try cluster.members[1]?.wal?.lastIndex == cluster.replica(1).lastIndex - 3)
        cluster.passes = { _ in true }
        #expect(try appends(cluster) { try cluster.pass(ticks: 2) } == [3])
        #expect(asked.allSatisfy { $0.wasApplied })
    }

    @Test func aFullBatchDoesNotWait() throws {
        let cluster = try cluster { $0.raft.maxGatheredEntries = 3 }
        #expect(try appends(cluster) { for _ in 0..<9 { try cluster.put("k", by: 1) } } == [1, 3, 3])
    }

    @Test func withSlowCommitsEachWriteIsSentAtOnce() throws {
        let cluster = try cluster { $0.replica.quickCommitTime = .zero }
        #expect(try appends(cluster) { for _ in 0..<3 { try cluster.put("k", by: 1) } } == [1, 1, 1])
    }

    @Test func aLeaderThatHandsOverSendsWhatItHasGathered() throws {
        let cluster = try cluster()
        let sent = try appends(cluster) {
            for _ in 0..<3 { try cluster.put("k", by: 1) }
            try cluster.give(.transferLeadership(to: 2, Asked()), to: 1)
        }
        #expect(sent == [1, 2])
    }

    @Test func oneQuickCommitCountsForASecond() {
        var pace = CommitPacer()
        var responses: [Bool] = []
        pace.handedOut(5, now: Instant(nanoseconds: 1_000))
        pace.handedOut(6, now: Instant(nanoseconds: 1_050))
        // The first entry is measured, and it takes just too long.
        responses.append(pace.isQuick(commit: 4, limit: .nanoseconds(100), now: Instant(nanoseconds: 1_060)))
        responses.append(pace.isQuick(commit: 6, limit: .nanoseconds(100), now: Instant(nanoseconds: 1_100)))
        pace.handedOut(7, now: Instant(nanoseconds: 2_000))
        for now: UInt64 in [2_099, 1_000_002_098, 1_000_002_099] {
            responses.append(pace.isQuick(commit: 7, limit: .nanoseconds(100), now: Instant(nanoseconds: now)))
        }
        #expect(responses == [false, false, true, true, false])
    }
}
