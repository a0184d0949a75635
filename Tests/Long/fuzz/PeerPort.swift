// Connections to the peer port: handshakes, messages, snapshots and lookups.

import Glibc
import MoonraftBase
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import NIOCore
import NIOPosix
import Synchronization

@testable import MoonraftPeering

/// Each part of an input is one frame: its kind, then its payload.
func peerHarness() throws -> Harness {
    func identity(_ id: MemberID) -> PeerIdentity {
        PeerIdentity(
            clusterID: 1, memberID: id, name: "n\(id)", peerURLs: ["http://127.0.0.1:\(id)"], productVersion: "1.2.3")
    }
    let inbox = AgreeingInbox()
    let transport = try PeerTransport(
        identity: identity(2), members: [Member(id: 1, name: "n1", peerURLs: identity(1).peerURLs, clientURLs: [])],
        configuration: PeerConfiguration(), snapshotDirectory: emptyDirectory("snapshots"), inbox: inbox,
        group: MultiThreadedEventLoopGroup(numberOfThreads: 1))
    inbox.transport.withLock { $0 = transport }
    let port = try transport.listen(on: [("127.0.0.1", 0, false)])[0]

    func part(_ kind: FrameKind, _ payload: [UInt8]) -> [UInt8] { [kind.rawValue] + payload }
    func hello(_ purpose: PeerPurpose) -> [UInt8] {
        part(.hello, Hello(purpose: purpose, sender: identity(1), targetID: 2).encoded())
    }
    func raft(_ body: Message.Body) -> [UInt8] {
        PeerMessage.raft(Message(from: 1, to: 2, term: 3, body: body)).encoded()
    }
    let snapshot = raft(.snapshot(.init(index: 9, term: 1, confState: ConfState(voters: [1, 2]))))
    let seeds = [
        [hello(.lookup)],
        [hello(.messages), part(.message, raft(.heartbeat(commit: 1, round: 2))), part(.ping, Array(1...8))],
        [
            hello(.snapshot), part(.snapshotHeader, littleEndianBytes(UInt64(2)) + snapshot),
            part(.snapshotChunk, [1, 2]),
            part(.snapshotEnd, [1, 0, 0, 0]),
        ],
    ]
    return Harness("peer port", seeds: seeds.map(joined)) { input in
        let frames = parts(input).map { littleEndianBytes(UInt32($0.count)) + [1, 0, 0, 0] + $0 }
        try exchange([frames[0], Array(frames.dropFirst().joined())], port: port)
    }
}

private final class AgreeingInbox: PeerInbox {
    let transport = Mutex<PeerTransport?>(nil)

    func introduced(_ hello: PeerHello) {
        if let handshake = hello.handshake { transport.withLock { $0 }?.respond(handshake: handshake, nil) }
    }
    func verifySnapshot(_ message: Message, file: String) -> String? { nil }
    func snapshotSaved(took: Duration, syncTime: Duration) {}
    func snapshotArrived(_ message: Message, file: String, from: MemberID) { unlink(file) }
    func received(_ request: JoinRequest) {}
    func lookup() -> ClusterDescription { ClusterDescription(clusterID: 1, members: [], version: "1.2.3") }
    func received(_ messages: [PeerMessage], from: MemberID) {}
    func peerGone(_ id: MemberID) {}
    func peerReachable(_ id: MemberID) {}
    func receiving(from id: MemberID) {}
    func peerUnreachable(_ id: MemberID) {}
    func roundTripMeasured(to id: MemberID, _ time: Duration) {}
    func receivedHello(_ peer: PeerIdentity) {}
    func report(_ event: NodeLogEvent) {}
    func note(_ level: PeerNoteLevel, _ text: String) {}
}
