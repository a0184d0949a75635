import MoonraftBase
import MoonraftReplica
import MoonraftStateMachine
import Testing

@testable import MoonraftPeering

/// A member that was away meets members that were added in the meantime. Member 1 knows the membership up to index 5,
/// the newcomers know it up to index 9.
@Suite struct NewcomerTests {
    private func peer(_ id: UInt64, knows index: UInt64, _ configuration: PeerConfiguration = quickConfiguration())
        throws -> TestPeer
    {
        // Its Hello must say where it listens.
        let port = try ReservedPort()
        defer { withExtendedLifetime(port) {} }
        var own = identity(MemberID(id))
        own.peerURLs = ["http://127.0.0.1:\(port.number)"]
        own.peerInfo.membershipIndex = index
        return try TestPeer(MemberID(id), identity: own, configuration: configuration, port: port.number)
    }

    @Test func aNewcomerIsLetInAndGetsAResponse() throws {
        let one = try peer(1, knows: 5)
        let four = try peer(4, knows: 9)
        defer { one.close(); four.close() }
        four.transport.setMembers([one.member, four.member], removed: [])
        #expect(eventually { one.inbox.now.reachable == [4] && four.inbox.now.reachable == [1] })
        #expect(eventually { one.inbox.hasNote("is not a known member yet") })
        four.transport.send([heartbeat(4, 1, 1)])
        #expect(eventually { one.inbox.now.messages == [heartbeat(4, 1, 1)] })
        // The log has begun to arrive, but does not name the newcomer yet.
        one.transport.setMembers([one.member], removed: [7])
        one.transport.send([heartbeat(1, 4, 1)])
        #expect(eventually { four.inbox.now.messages == [heartbeat(1, 4, 1)] })
        // Now it does.
        one.transport.setMembers([one.member, four.member], removed: [7])
        usleepMilliseconds(400)
        one.transport.send([heartbeat(1, 4, 2)])
        #expect(eventually { four.inbox.now.messages.count == 2 })
        #expect(four.inbox.now.reachable == [1] && one.inbox.now.reachable == [4])
    }

    @Test func theLogHasTheLastWord() throws {
        let one = try peer(1, knows: 5)
        let four = try peer(4, knows: 9)
        let five = try peer(5, knows: 9)
        defer { one.close(); four.close(); five.close() }
        for peer in [four, five] { peer.transport.setMembers([one.member], removed: []) }
        #expect(eventually { one.inbox.now.reachable.sorted() == [4, 5] })
        // Member 4 has been removed again, and the log does not know a member 5.
        var peerInfo = PeerInfo()
        peerInfo.membershipIndex = 9
        one.transport.sendHello(as: peerInfo)
        one.transport.setMembers([one.member], removed: [4])
        #expect(eventually { !four.inbox.now.removal.isEmpty })
        #expect(eventually { five.inbox.hasNote("is not a member of the cluster") })
        #expect(eventually { one.transport.counters.isEmpty })
    }

    @Test func aPeerThatKnowsNoLaterMembershipIsUnknown() throws {
        let one = try peer(1, knows: 5)
        let four = try peer(4, knows: 5)
        defer { one.close(); four.close() }
        four.transport.setMembers([one.member], removed: [])
        #expect(eventually { four.inbox.hasNote("is not a member of the cluster") })
        #expect(one.transport.counters.isEmpty)
    }

    @Test func thereIsALimit() throws {
        var configuration = quickConfiguration()
        configuration.maxNewcomers = 1
        let one = try peer(1, knows: 5, configuration)
        let four = try peer(4, knows: 9)
        let five = try peer(5, knows: 9)
        defer { one.close(); five.close() }
        four.transport.setMembers([one.member], removed: [])
        #expect(eventually { one.inbox.now.reachable == [4] })
        five.transport.setMembers([one.member], removed: [])
        #expect(eventually { five.inbox.hasNote("too many members that it does not know yet") })
        four.close()
        #expect(eventually { one.inbox.now.reachable == [4, 5] })
    }
}
