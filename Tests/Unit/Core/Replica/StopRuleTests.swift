// Property: no member that a smaller size may leave out stops while the quorum needs it, even if all are told to stop.

import Testing

@testable import MoonraftReplica

@Suite struct StopRuleTests {
    private static let staying = StopRule.Voter()
    private static let stopping = StopRule.Voter(isStopping: true)
    private static let stopped = StopRule.Voter(isConnected: false, isStopping: true)
    private static let crashed = StopRule.Voter(isConnected: false)

    private func first(_ voter: StopRule.Voter, size: Int = 3) -> StopRule.Voter {
        StopRule.Voter(isConnected: voter.isConnected, isStopping: voter.isStopping, isFirst: true, wantedSize: size)
    }

    @Test func aMemberStopsIfTheOthersKeepTheQuorum() {
        #expect(StopRule(others: [first(Self.staying), Self.staying], position: 2).mayStop)
        #expect(!StopRule(others: [first(Self.staying), Self.stopped], position: 1).mayStop)
        #expect(!StopRule(others: [Self.staying, Self.crashed], position: 0).mayStop)
    }

    @Test func whenAllStopTheFirstMemberGoesAndTheOthersWaitForIt() {
        #expect(StopRule(others: [Self.stopping, Self.stopped], position: 0).mayStop)
        for state in [Self.stopping, Self.stopped] {
            #expect(!StopRule(others: [first(state), Self.stopped], position: 1).mayStop)
        }
    }

    @Test(arguments: [(1, false), (2, false), (3, true)])
    func theFirstMemberReturnsWithTheSizeThatDecides(size: Int, mayStop: Bool) {
        let rule = StopRule(
            others: [first(Self.staying, size: size), Self.stopping], position: 2, hasSeenFirstStop: true)
        #expect(rule.mayStop == mayStop)
    }

    @Test func theFirstMemberHasNotReturnedWhileOnlyItsHelloHas() {
        #expect(!StopRule(others: [first(Self.crashed), Self.stopping], position: 1, hasSeenFirstStop: true).mayStop)
    }

    @Test func ofTwoMembersOnlyTheSecondWaits() {
        #expect(StopRule(others: [Self.staying], position: 0).mayStop)
        #expect(!StopRule(others: [first(Self.staying, size: 2)], position: 1).mayStop)
    }

    @Test func nobodyWaitsForAFirstMemberThatHasCrashed() {
        #expect(StopRule(others: [first(Self.crashed), Self.stopping], position: 1).mayStop)
    }
}
