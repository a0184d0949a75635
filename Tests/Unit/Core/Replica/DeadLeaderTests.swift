// Member 1 leads at first. Time passes only where a test says so.

import MoonraftBase
import MoonraftRaftCore
import Testing

@testable import MoonraftReplica

@Suite struct DeadLeaderTests {
    @Test(arguments: [[2, 3], [3, 2], [2, 3, 4, 5], [5, 4, 3, 2], [4, 2, 5, 3]] as [[MemberID]], [false, true])
    func oneElectionWithoutATickReplacesADeadLeader(order: [MemberID], isSimultaneous: Bool) throws {
        let cluster = try Cluster.led(order.count + 1)
        let term = try cluster.replica(1).term
        cluster.crash(1)
        let put = try cluster.put("a", by: 3)
        let read = try cluster.ask(3) { .read($0) }
        for group in isSimultaneous ? [order] : order.map({ [$0] }) { try cluster.loseLeader(at: group) }
        #expect(cluster.leaders == [2] && cluster.terms == [term + 1])
        #expect(put.wasApplied && read.mayRead)
    }

    @Test(arguments: [[2, 3], [3, 2]] as [[MemberID]])
    func theLongerLogWins(order: [MemberID]) throws {
        let cluster = try Cluster.led()
        cluster.passes = { $0.to != 2 }
        try cluster.put("a", by: 1)
        cluster.crash(1)
        cluster.loseNothing()
        for id in order { try cluster.loseLeader(at: [id]) }
        #expect(cluster.leaders == [3])
    }

    @Test func aSilentVoterIsAwaitedForTwoTicks() throws {
        let cluster = try Cluster.led(5)
        cluster.crash(1)
        cluster.crash(2)
        try cluster.loseLeader(at: [3, 4, 5])
        #expect(try cluster.ticks { cluster.leaders == [3] } == 2)
    }

    @Test func anUnreachableVoterIsNotAwaited() throws {
        let cluster = try Cluster.led(5)
        cluster.crash(1)
        cluster.crash(2)
        try cluster.loseLeader(at: [3, 4, 5])
        try cluster.give(.unreachable(2), to: 3)
        #expect(cluster.leaders == [3])
    }

    @Test func aLostRequestIsRepeatedAtTheNextTick() throws {
        let cluster = try Cluster.led()
        cluster.crash(1)
        cluster.passes = { _ in false }
        try cluster.loseLeader(at: [2, 3])
        cluster.loseNothing()
        #expect(try cluster.ticks { cluster.leaders == [2] } == 1)
    }

    @Test(arguments: [true, false]) func aLeaderThatRestartsAtOnceIsReplacedToo(preVote: Bool) throws {
        let cluster = try Cluster.led { $0.raft.preVote = preVote }
        cluster.crash(1)
        try cluster.start(1)
        try cluster.give(.gone(1), to: 3)
        try cluster.give(.gone(1), to: 2)
        #expect(cluster.leaders == [2])
    }

    @Test func withoutEvidenceAtAMajorityTheElectionTimeoutDecides() throws {
        let cluster = try Cluster.led()
        cluster.crash(1)
        try cluster.loseLeader(at: [2])
        let ticks = try #require(try cluster.ticks { cluster.leaders == [2] || cluster.leaders == [3] })
        #expect(ticks >= 10)
    }

    // MARK: False evidence

    @Test(arguments: [[2], [2, 3]] as [[MemberID]], [true, false])
    func aMinorityThatIsCutOffKeepsItsLeader(minority: [MemberID], preVote: Bool) throws {
        let cluster = try Cluster.led(2 * minority.count + 1) { $0.raft.preVote = preVote }
        let terms = cluster.terms
        let changes = try cluster.replica(2).statistics.leaderChanges
        cluster.passes = { !($0.from == 1 && minority.contains($0.to)) }
        try cluster.loseLeader(at: minority)
        let put = try cluster.put("a", by: 2)
        try cluster.pass(ticks: 8)
        #expect(cluster.leaders == [1])

        cluster.loseNothing()
        try cluster.give(.reachable(1), to: 2)
        try cluster.pass(ticks: 2)
        #expect(put.wasApplied && cluster.terms == terms)
        #expect(try cluster.replica(2).statistics.leaderChanges == changes)
    }

    @Test func aHeartbeatRefutesTheEvidence() throws {
        let cluster = try Cluster.led()
        try cluster.loseLeader(at: [2])
        try cluster.pass(ticks: 1)
        try cluster.loseLeader(at: [3])
        #expect(cluster.leaders == [1])
    }

    @Test func followersThatLostEachOtherTooWaitForTheLeader() throws {
        let cluster = try Cluster.led()
        cluster.passes = { _ in false }
        try cluster.give(.unreachable(3), to: 2)
        try cluster.loseLeader(at: [2, 3])
        try cluster.give(.unreachable(2), to: 3)

        cluster.passes = { $0.from != 1 }
        try cluster.give(.reachable(3), to: 2)
        try cluster.give(.reachable(2), to: 3)
        try cluster.pass(ticks: 5)
        #expect(cluster.leaders == [1])
    }

    @Test func aDeadFollowerCausesNoElection() throws {
        let cluster = try Cluster.led(5)
        cluster.crash(5)
        for id in cluster.ids.dropLast() { try cluster.give(.gone(5), to: id) }
        #expect(cluster.leaders == [1])
    }
}

extension Cluster {
    /// The leaders and the terms that the running members know.
    fileprivate var leaders: Set<MemberID?> { Set(members.values.compactMap(\.replica).map(\.leader)) }
    fileprivate var terms: Set<Term> { Set(members.values.compactMap(\.replica).map(\.term)) }

    /// These members take member 1 for gone, all at the same moment.
    fileprivate func loseLeader(at some: [MemberID]) throws {
        for id in some {
            try replica(id).handle(.unreachable(1), now: now)
            try replica(id).handle(.gone(1), now: now)
        }
        try settle()
    }
}
