// Each client that asks to move the leader gets one response, whatever becomes of the move.

import MoonraftRaftCore
import Testing

@testable import MoonraftReplica

@Suite struct TransferTests {
    private func asksToCampaign(_ message: PeerMessage) -> Bool {
        if case .raft(let raft) = message, case .timeoutNow = raft.body { return true }
        return false
    }

    @Test func aSecondMoveReplacesTheFirst() throws {
        let cluster = Cluster()
        try cluster.startAll()
        try cluster.elect(1)
        cluster.passes = { !self.asksToCampaign($0) }
        let first = Asked()
        let second = Asked()
        try cluster.give(.transferLeadership(to: 2, first), to: 1)
        #expect(first.responses.isEmpty)
        try cluster.give(.transferLeadership(to: 3, second), to: 1)
        #expect(first.rejection == .transferTimedOut && second.responses.isEmpty)
        cluster.passes = { _ in true }
        try cluster.give(.received(try #require(cluster.sent.last(where: asksToCampaign))), to: 3)
        #expect(try cluster.replica(3).role == .leader)
        guard case .leadershipTransferred? = second.responses.first, second.responses.count == 1 else {
            Issue.record("\(second.responses)")
            return
        }
        #expect(first.responses.count == 1)
    }

    @Test func aMoveThatDoesNotHappenIsRejected() throws {
        let cluster = Cluster()
        try cluster.startAll()
        try cluster.elect(1)
        cluster.passes = { !self.asksToCampaign($0) }
        let asked = Asked()
        try cluster.give(.transferLeadership(to: 2, asked), to: 1)
        try cluster.pass(ticks: 20)
        #expect(asked.rejection == .transferTimedOut)
        #expect(try cluster.put("a", by: 1).wasApplied)
    }
}
