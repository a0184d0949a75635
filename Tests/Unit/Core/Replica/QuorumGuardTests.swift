// The expected values follow from mayAddMember, mayRemoveMember and mayPromoteMember of etcd 3.7.1.
import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

@Suite struct QuorumGuardTests {
    /// - Parameter voters: one letter each, with ids from 1. `u` is up, `d` is down, and `n` has never started.
    private func rejection(_ voters: String, _ change: MembershipChange) -> NodeError? {
        let voters = voters.enumerated().map {
            QuorumGuard.Voter(id: MemberID(UInt64($0 + 1)), hasStarted: $1 != "n", isReachable: $1 == "u")
        }
        return QuorumGuard(voters: voters).rejection(of: change)
    }

    @Test func aNewVoterCountsAsDown() {
        for voters in ["u", "uu", "uuu", "uuud", "uuun", "uuuud"] {
            #expect(rejection(voters, .newVoter(9)) == nil, "\(voters)")
        }
        for voters in ["ud", "uud", "uuudd"] {
            #expect(rejection(voters, .newVoter(9)) == .unhealthyCluster, "\(voters)")
        }
        for voters in ["un", "uun", "uuunn"] {
            #expect(rejection(voters, .newVoter(9)) == .notEnoughStartedMembers, "\(voters)")
        }
    }

    /// etcd rejects the first of these.
    @Test func learnersMayAlwaysComeAndGo() {
        #expect(rejection("uud", .newLearner(9)) == nil)
        #expect(rejection("uud", .remove(9)) == nil)
    }

    @Test func aRunningVoterMayGoIfTheOthersAreAQuorum() {
        for voters in ["uu", "uuu", "uuud", "uuuud"] { #expect(rejection(voters, .remove(1)) == nil, "\(voters)") }
        for voters in ["uud", "uuudd"] { #expect(rejection(voters, .remove(1)) == .unhealthyCluster, "\(voters)") }
        for voters in ["u", "uun"] { #expect(rejection(voters, .remove(1)) == .notEnoughStartedMembers, "\(voters)") }
    }

    @Test func aVoterThatIsDownMayGoIfEnoughOthersHaveStarted() {
        for voters in ["duu", "nuu", "duudd"] { #expect(rejection(voters, .remove(1)) == nil, "\(voters)") }
        #expect(rejection("dun", .remove(1)) == .notEnoughStartedMembers)
    }

    @Test func aPromotedLearnerCountsAsStarted() {
        for voters in ["u", "un", "uud", "uun"] { #expect(rejection(voters, .promote(9)) == nil, "\(voters)") }
        #expect(rejection("unn", .promote(9)) == .notEnoughStartedMembers)
    }
}
