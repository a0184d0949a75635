import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import Testing

@testable import MoonraftReplica

/// When restored members begin without the others.
@Suite struct RestoredMajorityTests {
    private func restored(_ count: Int = 3) throws -> Cluster {
        let cluster = Cluster(count)
        cluster.configure = { $0.replica.bootstrapWait = .zero }
        try cluster.startAll()
        for id in cluster.ids {
            try cluster.replica(id).machine.lineage = Lineage().restored()
            try cluster.replica(id).announceLineage()
        }
        return cluster
    }

    @Test(arguments: [(3, 1, false), (3, 2, true), (4, 2, false), (4, 3, true), (5, 2, false), (5, 3, true)])
    func aRestoredMajorityDoesNotWaitForTheDead(size: Int, running: Int, begins: Bool) throws {
        let cluster = try restored(size)
        try cluster.pass(ticks: 20)
        for peer in cluster.ids[1..<running] {
            try cluster.receiveHello(from: peer)
            try cluster.receiveHello(from: peer)
        }
        #expect(try cluster.ticksOfWait() == (begins ? 10 : nil))
    }

    @Test func anEmptyMemberOrAnotherBackupDoesNotCount() throws {
        let cluster = try restored(5)
        try cluster.receiveHello(from: 2)
        try cluster.receiveHello(from: 3) { $0.peerInfo.lineage?.identity = Lineage(.bootstrap) }
        try cluster.receiveHello(from: 4) { $0.peerInfo.lineage?.revision += 1 }
        #expect(try cluster.ticksOfWait() == nil)
    }

    @Test func aPeerThatBeginsFirstDoesNotProlongTheWait() throws {
        let cluster = try restored()
        try cluster.receiveHello(from: 2)
        try cluster.pass(ticks: 9)
        try cluster.receiveHello(from: 2) { $0.peerInfo.isWaiting = false }
        #expect(try cluster.ticksOfWait() == 1)
    }

    @Test func anotherClusterAtTheMissingAddressDoesNotStopARestoredMajority() throws {
        let cluster = try restored()
        try cluster.receiveHello(from: 2)
        try cluster.pass(ticks: 9)
        try cluster.receiveHello(from: 3) {
            $0.isOfOtherCluster = true
            $0.peerInfo.isWaiting = false
        }
        #expect(try cluster.ticksOfWait() == 1)
    }
}

extension Cluster {
    /// Gives member 1 the Hello of a peer.
    fileprivate func receiveHello(from peer: MemberID, _ change: (inout PeerHello) -> Void = { _ in }) throws {
        var hello = PeerHello(peer: peer, peerInfo: try replica(peer).peerInfo, handshake: 1)
        change(&hello)
        try give(.receivedHello(hello), to: 1)
    }

    /// How long member 1 goes on waiting; nil if it does not stop.
    fileprivate func ticksOfWait() throws -> Int? { try ticks { try !replica(1).peerInfo.isWaiting } }
}
