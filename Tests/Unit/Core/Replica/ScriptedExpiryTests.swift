// Property: the leader hands an expired lease with followed keys to its host, and revokes it in time whatever the host does.

import MoonraftBase
import MoonraftKVCodec
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

@Suite struct ScriptedExpiryTests {
    /// Lease 1 has the followed key `a`, and lease 2 has the key `b`. Both have just expired.
    private func clusterWithExpiredLeases() throws -> Cluster {
        let cluster = try Cluster.led()
        try cluster.introduceAll()
        let subscriptions = KeySubscription(plugin: "p", intervals: [KeyInterval([0x61])])
        for id in cluster.ids { try cluster.give(.keySubscriptions([subscriptions]), to: id) }
        for lease in [1, 2] as [UInt8] {
            try cluster.propose(Command.leaseGrant(id: Int64(lease), ttlSeconds: 2), by: 1)
            try cluster.propose(Command.encode(kind: .put, body: [0x0A, 1, 0x60 + lease, 0x18, lease]), by: 1)
        }
        try cluster.pass(ticks: 27)
        return cluster
    }

    private var scriptedRevocation: [UInt8] {
        var writeSet = PluginWriteSet()
        writeSet.writes = [AddedWrite(author: "p", key: Array("bin".utf8), value: [])]
        return Command.adding(writeSet.encoded, to: Command.leaseRevoke(id: 1, origin: .core))
    }

    @Test func theHostsRevocationHasTheWritesOfTheScripts() throws {
        let cluster = try clusterWithExpiredLeases()
        #expect(try cluster.replica(3).machine.leaseIDs() == [1])
        #expect(cluster.expiredLeases.map(\.id) == [1] && cluster.expiredLeases.first?.subscribers == ["p"])
        #expect(try cluster.propose(scriptedRevocation, by: 1).wasApplied)
        #expect(try cluster.version(of: "bin", at: 1) == 1 && cluster.replica(1).machine.timers.missed.isEmpty)
    }

    @Test func aSilentHostDelaysTheExpiryByFiveSeconds() throws {
        let cluster = try clusterWithExpiredLeases()
        let ticks = try #require(try cluster.ticks { try cluster.replica(3).machine.leaseCount == 0 })
        #expect((45...52).contains(ticks))
        for id in cluster.ids { #expect(try cluster.replica(id).machine.timers.missed["p"]?.count == 1) }
    }

    @Test func aFormerLeaderDoesNotRevokeWhatItsSuccessorMayHaveRenewed() throws {
        let cluster = try clusterWithExpiredLeases()
        try cluster.elect(2)
        #expect(try cluster.propose(scriptedRevocation, by: 1).rejection == .leaderChanged)
    }
}
