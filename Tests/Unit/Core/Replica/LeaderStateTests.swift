import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

@Suite struct LeaderStateTests {
    private var state = LeaderState()

    private mutating func conclude(absent: [MemberID], at second: Double) -> LeaderState.ActivationOutcome? {
        state.concludeActivation(1, silent: [3], absent: absent, ReplicaConfiguration(), now: .second(second))
    }

    @Test mutating func aNewRoleForgetsTheTermButNotTheAppendedEntries() {
        state.firstEntryApplied(term: 2)
        _ = state.raiseFeatureLevel(to: FeatureLevel(number: 200))
        state.quotaLedger.charge(100, through: 5)
        let next = LeaderState(after: state)
        #expect(!next.hasAppliedInTerm && next.proposedFeatureLevel < .oldest)
        #expect(next.quotaLedger.unappliedCost == 100)
    }

    @Test mutating func theLineageIsCheckedOncePerInterval() {
        #expect(state.beginLineageCheck(interval: .seconds(1), now: .second(5)) != nil)
        #expect(state.beginLineageCheck(interval: .seconds(1), now: .second(5.999)) == nil)
        #expect(state.beginLineageCheck(interval: .seconds(1), now: .second(6)) == .second(5))
    }

    @Test mutating func anActivationWaitsTwoElectionTimeoutsForAnAbsentMember() {
        #expect(conclude(absent: [3], at: 1) == nil)
        #expect(conclude(absent: [3], at: 2.999) == nil)
        #expect(conclude(absent: [3], at: 3) == .agreed(absent: [3]))
        // The proposal may be lost, so it is repeated.
        #expect(conclude(absent: [3], at: 3.999) == nil)
        #expect(conclude(absent: [3], at: 4) == .agreed(absent: [3]))
    }

    @Test mutating func anActivationFailsIfAReachableMemberStaysSilent() {
        #expect(conclude(absent: [], at: 1) == nil)
        #expect(conclude(absent: [], at: 60.999) == nil)
        #expect(conclude(absent: [], at: 61) == .timedOut(waitingFor: 3))
    }

    @Test mutating func aLeaderThatIsElectedAgainRestartsTheWaitOfAnActivation() {
        #expect(conclude(absent: [3], at: 1) == nil)
        state = LeaderState(after: state)
        #expect(conclude(absent: [3], at: 3) == nil)
    }

    @Test mutating func lagIsReportedOnlyWhenItChanges() {
        let lag = state.updateLag(of: [(2, 7)], lastIndex: 10, now: .second(1))
        #expect(lag == [FollowerLag(member: 2, entries: 3, since: .second(1))])
        #expect(state.updateLag(of: [(2, 7)], lastIndex: 10, now: .second(2)) == nil)
        state = LeaderState(after: state)
        #expect(state.updateLag(of: [], lastIndex: 10, now: .second(3)) == [])
    }
}
