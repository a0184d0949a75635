// Which changes of members and of the leader are rejected, with etcd's errors, and how a member ends its work.
import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

@Suite struct ReconfigurationTests {
    @Test(arguments: [1, 2] as [MemberID]) func eachWrongChangeHasItsOwnError(member: MemberID) throws {
        let cluster = try Cluster.led()
        #expect(try cluster.change(.newLearner(9)).memberIDs == [1, 2, 3, 9])
        let twin = Member(id: 8, name: "", peerURLs: ["http://m2"], clientURLs: [])
        let cases: [(MembershipChange, NodeError)] = [
            (.remove(8), .memberNotFound), (.promote(8), .memberNotFound), (.newVoter(2), .memberExists),
            (.add(twin), .peerURLExists), (.promote(2), .notLearner), (.promote(9), .learnerNotReady),
            (.newLearner(8), .tooManyLearners),
        ]
        for (change, error) in cases { #expect(try cluster.change(change, by: member).rejection == error, "\(change)") }
        #expect(try cluster.ask(member) { .changeMembership([], $0) }.rejection == .unhealthyCluster)
        #expect(try cluster.change(.newVoter(8), by: member).memberIDs == [1, 2, 3, 8, 9], "it is no learner")
    }

    @Test func whileAVoterIsDownOnlyItCanGoAndOnlyALearnerCanCome() throws {
        let cluster = try Cluster.led()
        cluster.crash(3)
        try cluster.give(.unreachable(3), to: 1)
        #expect(try cluster.change(.newVoter(9)).rejection == .unhealthyCluster)
        #expect(try cluster.change(.remove(2)).rejection == .unhealthyCluster)
        #expect(try cluster.change(.remove(1)).rejection == .unhealthyCluster)
        #expect(try cluster.change(.newLearner(9)).memberIDs == [1, 2, 3, 9])
        #expect(try cluster.change(.remove(9)).memberIDs == [1, 2, 3])
        #expect(try cluster.change(.remove(3)).memberIDs == [1, 2])
    }

    @Test(arguments: [(members: 4, down: 1, isAllowed: true), (5, 1, true), (5, 2, false), (2, 0, true)])
    func aRunningVoterMayGoIfTheRestAreAQuorum(members: Int, down: Int, isAllowed: Bool) throws {
        let cluster = try Cluster.led(members)
        for id in cluster.ids.suffix(down) { cluster.crash(id) }
        try cluster.pass(ticks: 12)
        let asked = try cluster.change(.remove(2))
        #expect(asked.rejection == (isAllowed ? nil : .unhealthyCluster))
        #expect((asked.memberIDs != nil) == isAllowed)
    }

    @Test func aVoterMayComeWhileOneOfFiveIsDown() throws {
        let cluster = try Cluster.led(5)
        cluster.crash(5)
        try cluster.pass(ticks: 12)
        #expect(try cluster.change(.newVoter(9)).memberIDs == [1, 2, 3, 4, 5, 9])
    }

    @Test(arguments: [9, 10]) func aVoterIsDownAfterAnElectionTimeoutOfSilence(ticks: Int) throws {
        let cluster = try Cluster.led()
        cluster.crash(3)
        try cluster.pass(ticks: ticks)
        #expect(try cluster.change(.remove(2)).rejection == (ticks == 10 ? .unhealthyCluster : nil))
    }

    @Test func votersThatNeverStartedDoNotCountTowardsTheQuorum() throws {
        let cluster = try Cluster.led(2)
        #expect(try cluster.change(.newVoter(8)).memberIDs == [1, 2, 8])
        #expect(try cluster.change(.newVoter(9)).rejection == .notEnoughStartedMembers)
        #expect(try cluster.change(.remove(2)).rejection == .notEnoughStartedMembers)
        #expect(try cluster.change(.remove(8)).memberIDs == [1, 2])
    }

    @Test func aSoleVoterCannotGoButMayGetASecondOne() throws {
        let cluster = try Cluster.led(1)
        let replica = try cluster.replica(1)
        #expect(try cluster.change(.remove(1)).rejection == .notEnoughStartedMembers)
        #expect(try cluster.change(.newLearner(8)).memberIDs == [1, 8])
        #expect(replica.isSoleVoter && replica.canReadWithoutRound)
        #expect(try cluster.change(.newVoter(9)).memberIDs == [1, 8, 9])
        #expect(!replica.isSoleVoter && !replica.canReadWithoutRound)
    }

    @Test func withoutTheStrictCheckTheQuorumMayBeRisked() throws {
        let cluster = try Cluster.led { $0.replica.strictReconfiguration = false }
        cluster.crash(3)
        try cluster.pass(ticks: 12)
        #expect(try cluster.change(.newLearner(7), .newLearner(8)).rejection == .tooManyLearners)
        #expect(try cluster.change(.newVoter(9)).memberIDs == [1, 2, 3, 9])
    }

    @Test func onlyTheLeaderHandsOverAndOnlyToAVoter() throws {
        let cluster = try Cluster.led()
        try cluster.change(.newLearner(9))
        #expect(try cluster.ask(2) { .transferLeadership(to: 3, $0) }.rejection == .notLeader)
        #expect(try cluster.ask(2) { .transferLeadership(to: 2, $0) }.rejection == .notLeader)
        #expect(try cluster.ask(1) { .transferLeadership(to: 8, $0) }.rejection == .badTransferTarget)
        #expect(try cluster.ask(1) { .transferLeadership(to: 9, $0) }.rejection == .badTransferTarget)
        let toItself = try cluster.ask(1) { .transferLeadership(to: 1, $0) }
        #expect(toItself.responses.map { "\($0)" } == ["leadershipTransferred"])
        #expect(try cluster.replica(1).role == .leader)
    }

    // MARK: The end

    @Test func aFollowerAndASoleVoterStopAtOnce() throws {
        #expect(try Cluster.led().effects(of: .stop, at: 2).isStopped)
        #expect(try Cluster.led(1).effects(of: .stop, at: 1).isStopped)
    }

    @Test func aLeaderStopsWhenItHasHandedOver() throws {
        let cluster = try Cluster.led()
        cluster.passes = { $0.to != 1 }
        #expect(try !cluster.effects(of: .stop, at: 1).isStopped)
        #expect(try cluster.replica(2).role == .leader)
        let replica = try cluster.replica(1)
        let news = try #require(cluster.sent.last { $0.from == 2 && $0.to == 1 })
        replica.handle(.received(news), now: cluster.now)
        #expect(replica.takeEffects(now: cluster.now).isStopped)
    }

    @Test func aLeaderWaitsOneElectionTimeoutForItsSuccessor() throws {
        let cluster = try Cluster.led()
        cluster.passes = { message in
            if case .raft(let raft) = message, case .timeoutNow = raft.body { false } else { true }
        }
        try cluster.give(.stop, to: 1)
        try cluster.pass(ticks: 8)
        #expect(try !cluster.effects(of: .stop, at: 1).isStopped, "a second signal changes nothing")
        #expect(try !cluster.effectsOfTick(at: 1).isStopped)
        #expect(try cluster.effectsOfTick(at: 1).isStopped)
    }

    @Test func aRemovedMemberEndsAfterThreeElectionTimeouts() throws {
        let cluster = try Cluster.led()
        #expect(try cluster.change(.remove(3)).memberIDs == [1, 2])
        #expect(try cluster.replica(3).hasLeft && !cluster.replica(2).hasLeft)
        try cluster.pass(ticks: 29)
        #expect(try !cluster.effectsOfTick(at: 3).isRemoved)
        #expect(try cluster.effectsOfTick(at: 3).isRemoved)
        #expect(try !cluster.effectsOfTick(at: 2).isRemoved)
    }

    @Test func theTransportLearnsOfEveryChangeOfMembers() throws {
        let cluster = try Cluster.led(1)
        let replica = try cluster.replica(1)
        try cluster.change(.newLearner(9))
        let before = replica.peerInfo.membershipIndex
        #expect(before == replica.machine.appliedIndex)

        let moved = try cluster.alone(.propose(Proposal(entry: Command.memberURLs(id: 9, ["http://n"]), waiter: nil)))
        #expect(moved.compactMap(\.peers).last?.map(\.peerURLs) == [["http://m1"], ["http://n"]])
        let removed = try cluster.alone(.changeMembership([.remove(9)], Asked()))
        #expect(removed.compactMap(\.peers).last?.map(\.id) == [1])
        #expect(removed.flatMap(\.removedPeers) == [9])
        let hellos = removed.flatMap(\.handshakes).compactMap { effect in
            if case .sendHelloAs(let peerInfo) = effect { peerInfo.membershipIndex } else { nil }
        }
        #expect(hellos == [before + 2])
    }

    @Test(arguments: [1, 3]) func aLeaderWhoseDiskStallsResignsIfOthersCanLead(members: Int) throws {
        let cluster = try Cluster.led(members)
        let replica = try cluster.replica(1)
        cluster.stallDisks(of: [1])
        try cluster.put("a", by: 1)
        try cluster.pass(ticks: 10)
        #expect(replica.role == .leader)

        let later = cluster.now + .milliseconds(100)
        replica.tick(now: later)
        let lost = NodeLogEvent.leaderLost(
            MemberName(id: 1, name: "m1"), term: replica.term, .diskStalled(.milliseconds(1100)))
        #expect(replica.takeEffects(now: later).logEvents == (members == 1 ? [] : [lost]))
        #expect(replica.statistics.stallResignations == (members == 1 ? 0 : 1))
    }

    @Test func aLeaderStaysIfAllDisksAreSlow() throws {
        let cluster = try Cluster.led()
        let term = try cluster.replica(1).term
        cluster.stallDisks(of: cluster.ids)
        let put = try cluster.put("a", by: 1)
        try cluster.pass(ticks: 12)
        try cluster.resumeDisks(of: [2, 3])
        try cluster.pass(ticks: 12)
        try cluster.resumeDisks(of: [1])
        #expect(try put.wasApplied && cluster.replica(1).term == term)
    }

    @Test func aLeaderResignsWhenItsDiskTakesFourTimesAsLongAsTheOthers() throws {
        let cluster = try Cluster.led()
        cluster.stallDisks(of: cluster.ids)
        try cluster.put("a", by: 1)
        try cluster.pass(ticks: 9)
        try cluster.resumeDisks(of: [2, 3])
        try cluster.pass(ticks: 31)
        #expect(try cluster.replica(1).role == .leader)
        try cluster.pass(ticks: 1)
        #expect(try cluster.replica(2).role == .leader)
    }

    @Test(arguments: [false, true]) func aStalledLeaderHandsOverOnlyToAMemberThatIsAhead(isAhead: Bool) throws {
        let cluster = try Cluster.led()
        let leader = try cluster.replica(1)
        cluster.stallDisks(of: isAhead ? [1, 2] : [1, 2, 3])
        try cluster.put("a", by: 1)
        try cluster.pass(ticks: 70)
        #expect(leader.role == .leader)
        try cluster.pass(ticks: 1)
        #expect(leader.role == (isAhead ? .follower : .leader) && leader.raft.transferTarget == nil)
    }
}

extension Cluster {
    /// All effects of an input at a sole voter. Its log is said to be durable, but is not written.
    fileprivate func alone(_ input: ReplicaInput) throws -> [Effects] {
        let replica = try replica(1)
        replica.handle(input, now: now)
        var all: [Effects] = []
        while replica.hasEffects, all.count < 100 {
            let effects = replica.takeEffects(now: now)
            if let batch = effects.persist { replica.handle(.persisted(sequence: batch.sequence), now: now) }
            all.append(effects)
        }
        return all
    }
}
