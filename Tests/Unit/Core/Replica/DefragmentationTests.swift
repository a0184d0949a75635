// When the backend's file is rebuilt: not during a compaction, and never while a snapshot is being installed.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

@Suite struct DefragmentationTests {
    private func ask(_ cluster: Cluster, _ id: MemberID) throws -> Asked {
        let asked = Asked()
        try cluster.give(.defragment(asked), to: id)
        return asked
    }

    private func isDone(_ asked: Asked) -> Bool {
        if case .defragmented(failure: nil)? = asked.responses.first, asked.responses.count == 1 { return true }
        return false
    }

    @Test func whoAsksDuringARebuildIsServedByTheNext() throws {
        let cluster = Cluster(1)
        try cluster.startAll()
        try cluster.elect(1)
        let first = try ask(cluster, 1)
        let others = try [ask(cluster, 1), ask(cluster, 1)]
        #expect(cluster.defragmentations == [1])
        try cluster.give(.defragmented(.done), to: 1)
        #expect(isDone(first))
        #expect(others.flatMap(\.responses).isEmpty)
        #expect(cluster.defragmentations == [1, 1])
        try cluster.give(.defragmented(.failed("no room")), to: 1)
        for asked in others {
            guard case .defragmented(failure: "no room")? = asked.responses.first else {
                Issue.record("\(asked.responses)")
                return
            }
        }
    }

    @Test func aRebuildWaitsForTheCompaction() throws {
        let cluster = Cluster(1)
        cluster.configure = { $0.replica.compactionBatch = 1 }
        try cluster.startAll()
        try cluster.elect(1)
        for number in 0..<10 { try cluster.put("k\(number)", by: 1) }
        #expect(try cluster.propose(Command.compact(revision: 5), by: 1).wasApplied)
        _ = try ask(cluster, 1)
        #expect(cluster.defragmentations.isEmpty)
        try cluster.pass(ticks: 20)
        #expect(cluster.defragmentations == [1])
    }

    /// etcd issues 11613, 20653.
    @Test func aSnapshotInterruptsARebuildAndComesFirst() throws {
        let cluster = Cluster()
        cluster.configure = { options in
            options.raft.maxRetainedEntries = 2
            options.raft.maxCatchUpEntries = 2
            options.replica.backendInterval = .milliseconds(50)
        }
        try cluster.startAll()
        try cluster.elect(1)
        let asked = try ask(cluster, 3)
        cluster.passes = { $0.to != 3 }
        for number in 0..<20 { try cluster.put("k\(number)", by: 1) }
        cluster.passes = { _ in true }
        try cluster.pass(ticks: 3)
        try cluster.sendSnapshots()
        try cluster.pass(ticks: 3)
        #expect(cluster.interruptions == [3])
        #expect(try cluster.replica(3).statistics.snapshotsInstalled == 0)
        try cluster.give(.defragmented(.interrupted), to: 3)
        #expect(try cluster.replica(3).statistics.snapshotsInstalled == 1)
        // After the snapshot, the rebuild starts again.
        #expect(asked.responses.isEmpty)
        try cluster.pass(ticks: 5)
        #expect(cluster.defragmentations == [3, 3])
        try cluster.give(.defragmented(.done), to: 3)
        #expect(isDone(asked))
    }
}
