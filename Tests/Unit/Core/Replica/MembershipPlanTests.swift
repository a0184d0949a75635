// The leader's next step towards the wanted members. Member N has the id N + 1 and the position N.

import MoonraftBase
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

func wantedMembers(_ size: Int) -> WantedMembers {
    let all = (0..<6).map { WantedMembers.Entry(name: "p\($0)", peerURLs: ["http://p\($0)"]) }
    return WantedMembers(Array(all[..<size]), spares: Array(all[size...]))
}

@Suite struct MembershipPlanTests {
    /// Healthy voters with the given sizes in their configurations. The first one leads.
    private func plan(sizes: [Int]) -> MembershipPlan {
        let members = sizes.enumerated().map { position, size in
            MembershipPlan.Observed(
                member: Member(
                    id: MemberID(UInt64(position + 1)), name: "p\(position)", peerURLs: ["http://p\(position)"],
                    clientURLs: []),
                wanted: wantedMembers(size).summary)
        }
        return MembershipPlan(wanted: wantedMembers(sizes[0]), leader: 1, members: members)
    }

    private func request(_ position: Int) -> JoinRequest {
        JoinRequest(id: MemberID(UInt64(100 + position)), peerURLs: ["http://p\(position)"])
    }

    @Test func aMemberIsAddedOnlyIfAMajorityWantsIt() {
        var alone = plan(sizes: [5, 3, 3])
        var agreed = plan(sizes: [5, 5, 3])
        alone.requests[3] = request(3)
        agreed.requests[3] = request(3)
        #expect(alone.nextStep == nil)
        #expect(agreed.nextStep == .add(request(3)))
    }

    @Test func aMemberThatRespondsIsNotReplacedByASecondProcessWithItsName() {
        var plan = plan(sizes: [3, 3, 3])
        plan.requests[2] = request(2)
        #expect(plan.nextStep == nil)
        plan.members[2].isReachable = false
        #expect(plan.nextStep == .remove(3, .lostData))
        plan.members[1].isCaughtUp = false
        #expect(plan.nextStep == nil, "the leader would have the only good copy")
    }

    @Test func aSilentMemberStaysUntilItsSuccessorAsks() {
        var plan = plan(sizes: [3, 3, 3])
        plan.members[2].isReachable = false
        #expect(plan.nextStep == nil)
    }

    @Test func aSecondLostMemberWaitsUntilTheFirstVotesAgain() {
        var plan = plan(sizes: [5, 5, 5, 5, 5])
        plan.members.remove(at: 4)
        plan.members[3].isReachable = false
        plan.requests = [3: request(3), 4: request(4)]
        #expect(plan.nextStep == .add(request(4)))
        let learner = Member(id: 104, name: "p4", peerURLs: ["http://p4"], clientURLs: [], isLearner: true)
        plan.members.append(.init(member: learner, isCaughtUp: false))
        #expect(plan.nextStep == nil)
        plan.members[4].isCaughtUp = true
        #expect(plan.nextStep == .promote(104))
        plan.members[4].isReachable = false
        #expect(plan.nextStep == nil)
        plan.isLearnerStalled = true
        #expect(plan.nextStep == .remove(104, .stalled))
    }

    @Test func shrinkingNeedsAMajorityAndAllThatStay() {
        #expect(plan(sizes: [1, 3, 3]).nextStep == nil)
        #expect(plan(sizes: [3, 3, 5, 3, 3]).nextStep == nil)
        #expect(plan(sizes: [3, 3, 0, 3, 3]).nextStep == nil, "one member is not managed yet")
        #expect(plan(sizes: [3, 3, 3, 5, 5]).nextStep == .remove(5, .unwanted(size: 3)))
    }

    @Test func theConfigurationOfAStoppingMemberDoesNotCount() {
        var plan = plan(sizes: [1, 3, 3])
        plan.members[1].isStopping = true
        plan.members[2].isStopping = true
        plan.members[2].isReachable = false
        #expect(plan.nextStep == .remove(3, .unwanted(size: 1)))
    }

    @Test func aStoppingMemberWithTheNewSizeOutvotesOneThatHasCrashed() {
        var plan = plan(sizes: [1, 1, 3])
        plan.members[1].isStopping = true
        plan.members[2].isReachable = false
        #expect(plan.nextStep == .remove(3, .unwanted(size: 1)))
    }

    @Test func aShrinkWithAMemberDownDoesNotCostTheQuorum() {
        var plan = plan(sizes: [1, 3, 3])
        plan.members[1].isStopping = true
        plan.members[2].isReachable = false
        #expect(plan.nextStep == .remove(3, .unwanted(size: 1)))
        plan.members[2].isReachable = true
        #expect(plan.nextStep == nil, "a running voter objects")
    }

    @Test func aStaleJoinRequestDoesNotReplaceAVoterThatGoesDown() {
        var management = Management(wanted: wantedMembers(3), electionTimeout: .seconds(1))
        let all = plan(sizes: [3, 3, 3]).members.map(\.member)
        management.receive(request(2), now: .second(1))
        #expect(management.openRequests(now: .second(1), responding: all) { _ in false }.isEmpty)
        #expect(management.openRequests(now: .second(2), responding: all.dropLast()) { _ in false }.isEmpty)
        management.receive(request(2), now: .second(2))
        #expect(management.openRequests(now: .second(2), responding: all.dropLast()) { _ in false } == [2: request(2)])
    }

    @Test func aVoterThatIsDownCountsAgainstAShrink() {
        var one = plan(sizes: [1, 3, 3])
        one.members[2].isReachable = false
        #expect(one.nextStep == nil)
        var two = plan(sizes: [2, 2, 5, 5, 5])
        two.members[3].isReachable = false
        two.members[4].isReachable = false
        #expect(two.nextStep == nil)
    }

    @Test func theMembersThatStayAreVerifiedBeforeAVoterIsRemoved() {
        var plan = plan(sizes: [2, 2, 2])
        plan.members[1].isVerified = false
        #expect(plan.nextStep == .verify)
        plan.members[1].isVerified = true
        plan.members[2].isVerified = false
        #expect(plan.nextStep == .remove(3, .unwanted(size: 2)))
        plan.doMembersDiffer = true
        #expect(plan.nextStep == nil)
    }

    @Test func membersThatAreDownGoFirstAndTheLeaderLast() {
        var plan = plan(sizes: [2, 2, 2, 2, 2])
        plan.leader = 5
        plan.members[2].isReachable = false
        #expect(plan.nextStep == .remove(3, .unwanted(size: 2)))
        plan.members.remove(at: 2)
        #expect(plan.nextStep == .remove(4, .unwanted(size: 2)))
        plan.members.remove(at: 2)
        #expect(plan.nextStep == .handOver(among: [1, 2]))
    }

    @Test func shrinkingNeverLeavesMembersWithoutAQuorum() {
        var plan = plan(sizes: [2, 2, 2])
        plan.members[1].isReachable = false
        #expect(plan.nextStep == nil)
    }
}
