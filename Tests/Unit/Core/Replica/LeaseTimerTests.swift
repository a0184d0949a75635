// The leader's work for leases: how fast they end, and the effect of pauses, restarts and changes of leader.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

@Suite struct LeaseTimerTests {
    private func grant(_ id: Int64, seconds: Int64, _ cluster: Cluster, by member: MemberID) throws {
        #expect(try cluster.propose(Command.leaseGrant(id: id, ttlSeconds: seconds), by: member).wasApplied)
    }

    private func leases(_ cluster: Cluster, at id: MemberID) throws -> Int {
        try cluster.replica(id).machine.leaseCount
    }

    private func renew(_ id: Int64, _ cluster: Cluster, by member: MemberID) throws -> Asked.Response? {
        let asked = Asked()
        try cluster.give(.leaseRenew(id, asked), to: member)
        return asked.responses.first
    }

    /// Seconds until the lease is gone on all members.
    private func secondsToTheEnd(_ cluster: Cluster, limit: Int = 100) throws -> Double {
        for tick in 0..<10 * limit {
            if try cluster.ids.allSatisfy({ try leases(cluster, at: $0) == 0 }) { return Double(tick) / 10 }
            try cluster.pass(ticks: 1)
        }
        return .infinity
    }

    /// Leases end as fast as the log accepts the commands, not a fixed number per heartbeat.
    @Test func manyLeasesEndTogether() throws {
        let cluster = Cluster()
        cluster.machineConfiguration.outstandingLeaseRevokes = 5
        try cluster.startAll()
        try cluster.elect(1)
        for id in 1...200 as ClosedRange<Int64> { try grant(id, seconds: 2, cluster, by: 1) }
        try cluster.pass(ticks: 24)
        #expect(try leases(cluster, at: 3) == 200)
        try cluster.pass(ticks: 2)
        for id in cluster.ids { #expect(try leases(cluster, at: id) == 0) }
    }

    @Test(arguments: [1, 3]) func anotherLeaderDoesNotGiveTheFullTimeAgain(members: Int) throws {
        let cluster = Cluster(members)
        try cluster.startAll()
        try cluster.elect(1)
        try grant(1, seconds: 60, cluster, by: 1)
        try cluster.pass(ticks: 500)
        if members == 1 {
            cluster.crash(1)
            try cluster.start(1)
            try cluster.elect(1)
        } else {
            try cluster.elect(2)
        }
        let seconds = try secondsToTheEnd(cluster)
        #expect(seconds > 8 && seconds < 14)
    }

    /// Renewals are not in the log. The TTL that a client was told holds all the same.
    @Test func anotherLeaderKeepsWhatARenewalPromised() throws {
        let cluster = Cluster()
        try cluster.startAll()
        try cluster.elect(1)
        try grant(1, seconds: 10, cluster, by: 1)
        try cluster.pass(ticks: 90)
        guard case .leaseRenewed(timeToLiveSeconds: 10)? = try renew(1, cluster, by: 3) else {
            Issue.record("not renewed")
            return
        }
        try cluster.elect(2)
        #expect(try secondsToTheEnd(cluster) > 9)
    }

    /// The first renewal needs an entry, and the client sends no other one until it has the response.
    @Test(arguments: [1, 2] as [MemberID]) func aRenewedLeaseOutlivesAPauseOfTheDisks(member: MemberID) throws {
        let cluster = try Cluster.led { $0.replica.requestTimeout = .seconds(60) }
        try grant(1, seconds: 5, cluster, by: 1)
        try cluster.pass(ticks: 16)
        cluster.stallDisks(of: [2, 3])
        let renewal = try cluster.ask(member) { .leaseRenew(1, $0) }
        try cluster.pass(ticks: 150)
        #expect(renewal.responses.isEmpty)
        try cluster.resumeDisks(of: [2, 3])
        try cluster.pass(ticks: 45)
        #expect(try leases(cluster, at: 1) == 1)
        #expect(try secondsToTheEnd(cluster) < 1.5)
    }

    @Test(arguments: [10, 60]) func anAbandonedLeaseEndsAtMostThatPauseLater(pauseTicks: Int) throws {
        let cluster = try Cluster.led()
        try grant(1, seconds: 5, cluster, by: 1)
        try cluster.pass(ticks: 45)
        cluster.stallDisks(of: [2, 3])
        try cluster.put("waits", by: 1)
        try cluster.pass(ticks: pauseTicks)
        try cluster.resumeDisks(of: [2, 3])
        // It had half a second left, and its grace period.
        #expect(try secondsToTheEnd(cluster) <= 1.1)
    }

    /// etcd issue 15247: the process is paused for longer than the lease, so no renewal can reach it.
    @Test func aLeaderThatStoodStillEndsNoLease() throws {
        let cluster = Cluster(1)
        try cluster.startAll()
        try cluster.elect(1)
        try grant(1, seconds: 5, cluster, by: 1)
        try cluster.pass(ticks: 30)
        try cluster.pass(ticks: 100, for: [])
        // After the pause, the first event may be the clock or a client's request.
        try cluster.put("a", by: 1)
        try cluster.pass(ticks: 1)
        #expect(try leases(cluster, at: 1) == 1)
        guard case .leaseRenewed(timeToLiveSeconds: 5)? = try renew(1, cluster, by: 1) else {
            Issue.record("not renewed")
            return
        }
        #expect(try secondsToTheEnd(cluster) > 5)
    }
}
