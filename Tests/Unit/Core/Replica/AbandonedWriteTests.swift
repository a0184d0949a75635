import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

/// A write is retried only while its client waits. Each test shows both sides.
@Suite struct AbandonedWriteTests {
    /// Member 2 sends one write that is then abandoned, and one that is not. Both are lost.
    private func loseTwoWrites(_ cluster: Cluster) throws {
        cluster.loseRequests()
        try cluster.put("abandoned", by: 2).hasGivenUp = true
        try cluster.put("awaited", by: 2)
        cluster.loseNothing()
    }

    private func versions(_ cluster: Cluster) throws -> [Int64] {
        try ["abandoned", "awaited"].map { try cluster.version(of: $0, at: 2) }
    }

    @Test(arguments: [2, 3] as [MemberID]) func theNextLeaderGetsNoAbandonedWrite(next: MemberID) throws {
        let cluster = try Cluster.led()
        try loseTwoWrites(cluster)
        try cluster.elect(next)
        try cluster.pass(ticks: 2)
        #expect(try versions(cluster) == [0, 1])
        #expect(try cluster.replica(2).pendingRequests == 0)
    }

    @Test func aNewConnectionRepeatsNoAbandonedWrite() throws {
        let cluster = try Cluster.led()
        try loseTwoWrites(cluster)
        try cluster.give(.unreachable(1), to: 2)
        try cluster.give(.reachable(1), to: 2)
        #expect(try versions(cluster) == [0, 1])
    }

    @Test func aWriteThatIsAbandonedWhileItWaitsForALeaderIsNeverSent() throws {
        let cluster = try Cluster.led()
        try cluster.give(.unreachable(1), to: 2)
        try loseTwoWrites(cluster)
        try cluster.give(.reachable(1), to: 2)
        #expect(try versions(cluster) == [0, 1])
    }

    @Test(arguments: [true, false]) func theSameHoldsForAChangeOfMembers(isAbandoned: Bool) throws {
        let cluster = try Cluster.led()
        try cluster.give(.unreachable(1), to: 2)
        try cluster.change(.newLearner(9), by: 2).hasGivenUp = isAbandoned
        try cluster.give(.reachable(1), to: 2)
        #expect(try cluster.replica(1).machine.members.count == (isAbandoned ? 3 : 4))
    }
}
