// What members report about leases, what they count, and the clock by which leases run.
import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

@Suite struct LeaseResponseTests {

    private func status(_ id: Int64, withKeys: Bool, _ cluster: Cluster, at member: MemberID) throws -> LeaseStatus? {
        let asked = try cluster.ask(member) { .leaseTimeToLive(id, withKeys: withKeys, $0) }
        guard case .leaseTimeToLive(let status)? = asked.responses.first else {
            Issue.record("\(asked.responses)")
            return nil
        }
        return status
    }

    @Test(arguments: [1, 2] as [MemberID]) func everyMemberReportsTheTimeThatTheLeaderCounts(member: MemberID) throws {
        let cluster = try Cluster.led()
        try cluster.propose(Command.leaseGrant(id: 7, ttlSeconds: 60), by: 1)
        // PutRequest {1 key, 3 lease}
        try cluster.propose(Command.encode(kind: .put, body: [0x0A, 1, 0x61, 0x18, 7]), by: 1)
        try cluster.pass(ticks: 30)
        #expect(
            try status(7, withKeys: true, cluster, at: member)
                == LeaseStatus(grantedTTLSeconds: 60, remainingSeconds: 57, keys: [[0x61]]))
        #expect(try status(8, withKeys: true, cluster, at: member) == nil)
        try cluster.ask(member) { .leaseRenew(7, $0) }
        #expect(
            try status(7, withKeys: false, cluster, at: member)
                == LeaseStatus(grantedTTLSeconds: 60, remainingSeconds: 60, keys: []))
    }

    @Test func leasesAreCountedByWhatHappensToThem() throws {
        let cluster = try Cluster.led()
        for id in 1...5 as ClosedRange<Int64> {
            try cluster.propose(Command.leaseGrant(id: id, ttlSeconds: id == 1 ? 1 : 60), by: 2)
        }
        for id in [2, 3, 99] as [Int64] { try cluster.propose(Command.leaseRevoke(id: id), by: 2) }
        for id in [4, 5, 99] as [Int64] { try cluster.ask(2) { .leaseRenew(id, $0) } }
        try cluster.pass(ticks: 20)
        for id in cluster.ids {
            let counted = try cluster.replica(id).statistics
            #expect([counted.leasesGranted, counted.leasesRevoked, counted.leasesExpired] == [5, 3, 1])
            #expect(counted.leasesRenewed == (id == 1 ? 2 : 0))
        }
    }

    /// The old leader may have renewed a lease until a moment ago. A sole voter has no such predecessor.
    @Test(arguments: [1, 3]) func aNewLeaderAddsAnElectionTimeoutUnlessItIsAlone(members: Int) throws {
        let cluster = try Cluster.led(members)
        try cluster.propose(Command.leaseGrant(id: 7, ttlSeconds: 60), by: 1)
        let next: MemberID = members == 1 ? 1 : 2
        if members == 1 {
            cluster.crash(1)
            try cluster.start(1)
            try cluster.replica(1).campaign()
            try cluster.settle()
        } else {
            try cluster.ask(1) { .transferLeadership(to: 2, $0) }
        }
        // Clients are never told more than was granted, so the extension only shows after a while.
        try cluster.pass(ticks: 5)
        #expect(try status(7, withKeys: false, cluster, at: next)?.remainingSeconds == (members == 1 ? 59 : 60))
    }

    @Test func onlyTheLeaderKnowsTheRemainingTimeOfALease() throws {
        let cluster = try Cluster.led()
        try cluster.propose(Command.leaseGrant(id: 30, ttlSeconds: 30), by: 1)
        func knowsTime(_ id: MemberID) throws -> Bool {
            let asked = try cluster.ask(id) { .leaseSummaries(2, $0) }
            guard case .leaseSummaries(let leases)? = asked.responses.first else { return false }
            return leases.first?.remainingSeconds != nil
        }
        #expect(try knowsTime(1) && !knowsTime(2))
        try cluster.elect(2)
        #expect(try knowsTime(2) && !knowsTime(1))
    }

    @Test func theLeaderWakesForALeaseThatEndsBetweenTwoTicks() throws {
        let cluster = try Cluster.led(1) { $0.replica.backendInterval = .seconds(3600) }
        let replica = try cluster.replica(1)
        replica.handle(
            .propose(Proposal(entry: Command.leaseGrant(id: 7, ttlSeconds: 1), waiter: nil)), now: cluster.now)
        let batch = try #require(replica.takeEffects(now: cluster.now).persist)
        let granted = cluster.now + .milliseconds(70)
        replica.handle(.persisted(sequence: batch.sequence), now: granted)
        _ = replica.takeEffects(now: granted)
        try cluster.pass(ticks: 15)

        // One second, and half a second of grace.
        let end = granted + .milliseconds(1500)
        #expect(replica.nextWake == end)
        let last = replica.lastIndex
        replica.tick(now: end)
        #expect(replica.lastIndex == last + 1)
    }

    @Test func theClockOfLeasesSkipsWhatExceedsATickAndAQuarterOfASecond() {
        var clock = LeaseClock(tickInterval: .milliseconds(100), now: .distantPast + .seconds(1))
        let times = ([1350, 1701, 1801, 9000, 9100] as [UInt64]).map {
            clock.read(.distantPast + .milliseconds($0)).milliseconds
        }
        #expect(times == [1350, 1700, 1800, 2150, 2250])
        #expect(clock.hostTime(of: LeaseTime(milliseconds: 2300)) == .distantPast + .milliseconds(9150))
        #expect(clock.hostTime(of: LeaseTime(milliseconds: .max)) == .distantFuture)
    }
}
