// What connected members tell each other besides messages, and what the transport counts and reports about snapshots.
import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import Testing

@testable import MoonraftPeering
@testable import MoonraftReplica

/// A host that lets everybody in and keeps whole values.
private final class Host: PeerInbox {
    struct Seen: Sendable {
        var identities: [PeerIdentity] = []
        var hellos: [PeerHello] = []
        var logEvents: [NodeLogEvent] = []
        var reachable: [MemberID] = []
    }

    let transport = NIOLockedValueBox<PeerTransport?>(nil)
    private let seen = NIOLockedValueBox(Seen())
    var now: Seen { seen.withLockedValue { $0 } }

    func introduced(_ hello: PeerHello) {
        seen.withLockedValue { $0.hellos.append(hello) }
        if let handshake = hello.handshake { transport.withLockedValue { $0 }?.respond(handshake: handshake, nil) }
    }
    func receivedHello(_ peer: PeerIdentity) { seen.withLockedValue { $0.identities.append(peer) } }
    func report(_ event: NodeLogEvent) {
        // Every pair begins with this.
        if case .peerConnected = event { return }
        seen.withLockedValue { $0.logEvents.append(event) }
    }
    func peerGone(_ id: MemberID) {}
    func peerReachable(_ id: MemberID) { seen.withLockedValue { $0.reachable.append(id) } }
    func received(_ request: JoinRequest) {}
    func lookup() -> ClusterDescription { ClusterDescription(clusterID: clusterID, members: [], version: "") }
    func received(_ messages: [PeerMessage], from: MemberID) {}
    func receiving(from id: MemberID) {}
    func peerUnreachable(_ id: MemberID) {}
    func roundTripMeasured(to id: MemberID, _ time: Duration) {}
    func verifySnapshot(_ message: Message, file: String) -> String? { nil }
    func snapshotSaved(took: Duration, syncTime: Duration) {}
    func snapshotArrived(_ message: Message, file: String, from: MemberID) {}
    func note(_ level: PeerNoteLevel, _ text: String) {}
}

/// A member for which no time limit ends during a test.
private final class PatientPeer {
    let host = Host()
    let transport: PeerTransport
    let member: Member
    private let directory: TemporaryDirectory

    init(_ own: PeerIdentity, _ adjust: (inout PeerConfiguration) -> Void = { _ in }) throws {
        var limits = PeerConfiguration()
        limits.handshakeTimeout = .hours(1)
        limits.connectTimeout = .hours(1)
        limits.pingTimeout = .hours(1)
        limits.idleTimeout = .hours(1)
        limits.snapshotIdleTimeout = .hours(1)
        limits.firstContactGrace = .hours(1)
        limits.retryMinimum = .milliseconds(5)
        limits.retryMaximum = .milliseconds(20)
        adjust(&limits)
        directory = try TemporaryDirectory()
        transport = try PeerTransport(
            identity: own, configuration: limits, snapshotDirectory: directory.path, inbox: host,
            group: MultiThreadedEventLoopGroup.singleton)
        host.transport.withLockedValue { [transport] in $0 = transport }
        let port = try transport.listen(on: [("127.0.0.1", 0, false)]).first ?? 0
        member = Member(id: own.memberID, name: own.name, peerURLs: ["http://127.0.0.1:\(port)"], clientURLs: [])
    }

    func close() {
        transport.close()
        host.transport.withLockedValue { $0 = nil }
    }
}

@Suite struct PeerUpdateTests {
    private func wait(sourceLocation: SourceLocation = #_sourceLocation, _ isDone: () -> Bool) throws {
        try #require((0..<12).contains { _ in eventually(isDone) }, sourceLocation: sourceLocation)
    }

    private func withPair(
        _ adjust: (inout PeerConfiguration) -> Void = { _ in }, _ body: (PatientPeer, PatientPeer) throws -> Void
    ) throws {
        let one = try PatientPeer(identity(1), adjust)
        defer { one.close() }
        let two = try PatientPeer(identity(2), adjust)
        defer { two.close() }
        for peer in [one, two] { peer.transport.setMembers([one.member, two.member], removed: []) }
        try wait { one.host.now.reachable == [2] && two.host.now.reachable == [1] }
        try body(one, two)
    }

    @Test func aQueryGetsALongResponseFromEachConnectedMemberAndAFailureFromTheOthers() throws {
        try withPair({ $0.queryTimeout = .hours(1) }) { one, two in
            two.transport.serveQueries { query, loop in
                loop.makeSucceededFuture(query + repeatElement(7, count: 1 << 20))
            }
            let absent = Member(id: 3, name: "absent", peerURLs: ["http://127.0.0.1:1"], clientURLs: [])
            one.transport.setMembers([one.member, two.member, absent], removed: [])
            let responses = try one.transport.queryAll([1, 2]).wait()
            #expect(responses.map(\.member.id) == [2, 3])
            #expect(try responses[0].result.get() == [1, 2] + repeatElement(7, count: 1 << 20))
            #expect(throws: PeerQueryResponse.Failure.self) { try responses[1].result.get() }
        }
    }

    @Test func aProcessThatOnlyClaimsAMembersIDCannotQuery() throws {
        try withPair { _, two in
            two.transport.serveQueries { _, loop in loop.makeSucceededFuture([]) }
            var claimed = identity(1)
            claimed.run = 99
            let socket = RawSocket(port: try #require(PeerEndpoint(url: two.member.peerURLs[0])).port)
            socket.send(.hello, Hello(purpose: .query, sender: claimed, targetID: 2).encoded())
            #expect(socket.readFrame()?.kind == .rejection)
        }
    }

    @Test func eachChangeIsReportedAtOnceOnTheSameConnection() throws {
        try withPair { one, two in
            var expected = identity(1)
            func reported() throws { try wait { two.host.now.identities.last == expected } }
            try reported()
            for (topic, line) in [("a", "1"), ("b", "2"), ("a", "3")] {
                one.transport.gossip([line], on: topic)
                expected.gossip[topic] = [line]
                try reported()
            }
            expected.peerInfo.membershipIndex = 9
            one.transport.sendHello(as: expected.peerInfo)
            try reported()
            let hello = try #require(two.host.now.hellos.last)
            #expect(hello.peer == 1 && hello.peerInfo == expected.peerInfo && hello.handshake == nil)
            #expect(one.host.now.reachable == [2] && one.host.now.logEvents.isEmpty)
        }
    }

    @Test func aSnapshotMayHaveExactlyTheLimitAndIsCountedOnBothSides() throws {
        try withPair({ $0.maxSnapshotBytes = 1000 }) { one, two in
            let metadata = SnapshotMetadata(index: 77, term: 7, confState: ConfState(voters: [1, 2]))
            let outcomes = NIOLockedValueBox<[Bool]>([])
            for (number, size) in [1000, 1001, 1001].enumerated() {
                one.transport.sendSnapshot(
                    Message(from: 1, to: 2, term: 8, body: .snapshot(metadata)),
                    source: BytesSource([UInt8](repeating: 1, count: size))
                ) { outcome in outcomes.withLockedValue { $0.append(outcome == .delivered) } }
                try wait { outcomes.withLockedValue { $0.count } > number }
            }
            #expect(outcomes.withLockedValue { $0 } == [true, false, false])

            let sent = try #require(one.transport.counters.first)
            let got = try #require(two.transport.counters.first)
            #expect([sent[.snapshotsSending], sent[.snapshotsSent], sent[.snapshotSendFailures]] == [0, 1, 2])
            #expect([got[.snapshotsReceiving], got[.snapshotsReceived], got[.snapshotReceiveFailures]] == [0, 1, 2])
            #expect([sent.snapshotSend, got.snapshotReceive].map { $0.snapshot.counts.reduce(0, +) } == [1, 1])
            #expect(sent[.sentBytes] > 1000 && got[.receivedBytes] > 1000)
            guard case .snapshotReceived(MemberName(id: 1, name: "n1"), 77, 1000, _)? = two.host.now.logEvents.first
            else {
                Issue.record("\(two.host.now.logEvents)")
                return
            }
        }
    }

    @Test func aLostPeerIsReportedUnderItsNewestNameAndIsNoLongerActive() throws {
        try withPair { one, two in
            var renamed = two.member
            renamed.name = "other"
            one.transport.setMembers([renamed], removed: [])
            // Once the peer knows this, the new name is known too.
            one.transport.gossip(["f"], on: "a")
            try wait { two.host.now.identities.last?.gossip == ["a": ["f"]] }
            two.close()
            try wait { !one.host.now.logEvents.isEmpty }
            let lost: [MemberName?] = one.host.now.logEvents.map {
                if case .peerLost(let name, _) = $0 { name } else { nil }
            }
            #expect(lost == [MemberName(id: 2, name: "other")])
            let counters = try #require(one.transport.counters.first)
            #expect([counters[.isActive], counters[.disconnects]] == [0, 1])
        }
    }

    @Test func aPeerThatWasNeverReachedIsReportedAfterItsGrace() throws {
        let one = try PatientPeer(identity(1)) { $0.firstContactGrace = .milliseconds(50) }
        defer { one.close() }
        one.transport.setMembers([Member(id: 2, name: "n2", peerURLs: [], clientURLs: [])], removed: [])
        try wait { !one.host.now.logEvents.isEmpty }
        guard
            case .peerMissing(MemberName(id: 2, name: "n2"), "it has no peer URL", let since)? = one.host.now.logEvents
                .first
        else {
            Issue.record("\(one.host.now.logEvents)")
            return
        }
        #expect(since >= .milliseconds(50))
    }

    @Test func aJoiningMemberLearnsWhichMembersHaveRunBefore() throws {
        var own = identity(2)
        own.peerInfo.incarnations.add(3, 33)
        let two = try PatientPeer(own)
        defer { two.close() }
        let found = try lookupCluster(at: two.member.peerURLs, identity: identity(3), timeout: .seconds(60))
        #expect(found.incarnations == own.peerInfo.incarnations && found.version == own.productVersion)
    }
}
