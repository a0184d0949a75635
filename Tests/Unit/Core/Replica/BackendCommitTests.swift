// A caller that wants the applied state to be in the backend gets it with the next commit, and gets a response after
// that commit.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

@Suite struct BackendCommitTests {
    private func asked(_ cluster: Cluster) throws -> Asked {
        let asked = Asked()
        try cluster.give(.commitToBackend(asked), to: 1)
        return asked
    }

    private func isCommitted(_ asked: Asked) -> Bool {
        if case .committedToBackend? = asked.responses.first, asked.responses.count == 1 { return true }
        return false
    }

    @Test func theCommitDoesNotWaitForItsTime() throws {
        let cluster = Cluster(1)
        cluster.configure = { $0.replica.backendInterval = .seconds(3600) }
        try cluster.startAll()
        try cluster.elect(1)
        try cluster.put("a", by: 1)
        try cluster.pass(ticks: 1)
        let replica = try cluster.replica(1)
        #expect(replica.pendingBytes > 0)
        let first = try asked(cluster)
        #expect(first.responses.isEmpty)
        #expect(replica.nextWake <= cluster.now)
        replica.tick(now: cluster.now)
        try cluster.settle()
        #expect(isCommitted(first))
        #expect(replica.pendingBytes == 0)
        // There is nothing to commit, and the caller gets a response all the same.
        let second = try asked(cluster)
        replica.tick(now: cluster.now)
        try cluster.settle()
        #expect(isCommitted(second))
        #expect(replica.nextWake > cluster.now)
    }

    @Test func whoAsksDuringACommitWaitsForTheNext() throws {
        let cluster = Cluster(1)
        cluster.configure = { $0.replica.backendInterval = .seconds(3600) }
        try cluster.startAll()
        try cluster.elect(1)
        try cluster.put("a", by: 1)
        let replica = try cluster.replica(1)
        _ = try asked(cluster)
        replica.tick(now: cluster.now)
        // Frozen and not yet committed.
        let effects = replica.takeEffects(now: cluster.now)
        let pending = try #require(effects.commit)
        let late = Asked()
        replica.handle(.commitToBackend(late), now: cluster.now)
        replica.tick(now: cluster.now)
        #expect(replica.takeEffects(now: cluster.now).commit == nil)
        replica.handle(.backendCommitted(pending), now: cluster.now)
        let responses = replica.takeEffects(now: cluster.now).responses
        for response in responses { response.deliver() }
        #expect(responses.count == 1 && late.responses.isEmpty)
        replica.tick(now: cluster.now)
        let last = replica.takeEffects(now: cluster.now).responses
        for response in last { response.deliver() }
        #expect(late.responses.count == 1)
    }

    /// Deletions once piled up behind a slow commit. The next commit then held 500 MiB of changed pages.
    @Test func aCompactionWaitsForASlowBackend() throws {
        let cluster = Cluster(1)
        cluster.configure = { $0.replica.compactionBatch = 10 }
        try cluster.startAll()
        try cluster.elect(1)
        for number in 0..<1000 { try cluster.put("key\(number % 500)", by: 1) }
        try cluster.pass(ticks: 1)
        let replica = try cluster.replica(1)
        try cluster.propose(Command.compact(revision: replica.machine.store.currentRevision, origin: .core), by: 1)
        var now = cluster.now
        var commits: [Int] = []
        var underWay: PendingCommit?
        for _ in 0..<40 {
            // The backend needs the time of twenty steps for each commit.
            if let done = underWay.take() { replica.handle(.backendCommitted(done), now: now) }
            for _ in 0..<20 {
                now += .milliseconds(10)
                replica.tick(now: now)
                underWay = replica.takeEffects(now: now).commit ?? underWay
            }
            #expect(replica.nextWake > now, "waiting takes no CPU time")
            commits.append(underWay?.deletedRevisions.count ?? 0)
        }
        #expect(commits.reduce(0, +) == 500)
        // A step deletes up to 16 neighbours for each record of the limit.
        #expect(commits.allSatisfy { $0 <= 10 * 16 }, "\(commits)")
    }

    @Test func aNewClusterHasItsVersionBeforeTheFirstTick() throws {
        let cluster = Cluster(1)
        cluster.configure = { $0.replica.clusterVersion = "3.7.0" }
        try cluster.startAll()
        try cluster.replica(1).campaign()
        try cluster.settle()
        #expect(try cluster.replica(1).machine.clusterVersion == "3.7.0")
    }

    @Test func aStoppingReplicaRejectsRequests() throws {
        let cluster = Cluster(1)
        try cluster.startAll()
        try cluster.elect(1)
        let replica = try cluster.replica(1)
        let waiting = Asked()
        replica.handle(.commitToBackend(waiting), now: cluster.now)
        replica.rejectAll(.stopped)
        for pending in replica.takeEffects(now: cluster.now).responses {
            pending.deliver()
        }
        #expect(waiting.rejection == .stopped)
    }
}
