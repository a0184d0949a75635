// The counters for operators mean the same as in etcd.

import MoonraftBase
import MoonraftRaftCore
import Testing

@testable import MoonraftReplica

@Suite struct StatisticsTests {
    /// Alerts use the highest count of all members, and dashboards show each one.
    @Test func everyMemberCountsAChangeOfLeader() throws {
        let cluster = Cluster()
        try cluster.startAll()
        try cluster.elect(1)
        let before = try cluster.ids.map { try cluster.replica($0).statistics.leaderChanges }
        try cluster.elect(2)
        for (id, count) in zip(cluster.ids, before) {
            #expect(try cluster.replica(id).statistics.leaderChanges == count + 1)
        }
    }

    @Test func theLeaderKnowsHowFarAMemberIsBehind() throws {
        let cluster = Cluster()
        try cluster.startAll()
        try cluster.elect(1)
        try cluster.pass(ticks: 1)
        #expect(try cluster.lag(of: 3)?.entries == 0)
        #expect(try cluster.lag(of: 3)?.since == nil)

        cluster.passes = { $0.to != 3 }
        for _ in 0..<4 { try cluster.put("a", by: 1) }
        try cluster.pass(ticks: 1)
        let since = cluster.now
        // The age is that of the oldest entry; later entries do not change it.
        for _ in 0..<5 {
            try cluster.put("a", by: 1)
            try cluster.pass(ticks: 1)
        }
        #expect(try cluster.lag(of: 2)?.entries == 0)
        #expect(try cluster.lag(of: 3) == FollowerLag(member: 3, entries: 9, since: since))

        cluster.passes = { _ in true }
        try cluster.pass(ticks: 3)
        #expect(try cluster.lag(of: 3) == FollowerLag(member: 3, entries: 0, since: nil))
        try cluster.elect(2)
        #expect(try cluster.replica(1).leaderState.reportedLag.isEmpty)
    }

    @Test func theAgesOfEntriesStayWithinTheirBound() {
        var ages = LogAges()
        for number in 1...10_000 { ages.note(UInt64(number), at: Instant(nanoseconds: UInt64(number) * 10)) }
        let oldest = ages.time(of: 1)?.nanoseconds ?? 0
        #expect(oldest >= 10 && oldest <= 100_000)
        #expect(ages.time(of: 10_000)?.nanoseconds == 100_000)
        ages.forget(through: 10_000)
        #expect(ages.time(of: 1) == nil)
    }

    @Test func heartbeatsAfterAPauseAreCountedAsLate() throws {
        let cluster = Cluster()
        try cluster.startAll()
        try cluster.elect(1)
        try cluster.pass(ticks: 5)
        #expect(try cluster.replica(1).statistics.lateHeartbeats == 0)
        try cluster.pass(ticks: 4, for: [])
        try cluster.pass(ticks: 1)
        #expect(try cluster.replica(1).statistics.lateHeartbeats == 2)
        #expect(try cluster.replica(2).statistics.lateHeartbeats == 0)
    }

    /// Counted once, however many reads share the round.
    @Test func aReadRoundThatIsNotConfirmedInTimeIsCountedOnce() throws {
        let cluster = Cluster()
        try cluster.startAll()
        try cluster.elect(1)
        cluster.passes = { _ in false }
        let asked = [Asked(), Asked()]
        for waiter in asked { try cluster.replica(2).handle(.read(waiter), now: cluster.now) }
        try cluster.settle()
        try cluster.pass(ticks: 100)
        #expect(asked.allSatisfy { $0.rejection != nil })
        #expect(try cluster.replica(2).statistics.slowReads == 1)
    }
}

extension Cluster {
    /// The leader's last report about a member.
    fileprivate func lag(of id: MemberID) throws -> FollowerLag? {
        let leader = try #require(ids.first { members[$0]?.replica?.role == .leader })
        return try replica(leader).leaderState.reportedLag.first { $0.member == id }
    }
}
