// What the node needs from the transport between members. Peering implements it. A sole member has no peers and
// uses `NoPeers`.

import MoonraftBase
import MoonraftDisk
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

/// The connections to the other members. Any thread.
package protocol PeerLinks: AnyObject, Sendable {
    /// Queues messages for their receivers. Drops messages when a receiver's queue is full.
    func send(_ messages: [PeerMessage])
    /// Sets the peer information that this member sends in its Hello from now on.
    func sendHello(as peerInfo: PeerInfo)
    /// Responds to a peer's Hello. If `rejection` is nil, the peer may send messages.
    func respond(handshake: UInt64, _ rejection: HandshakeRejection?)
    /// Closes the connection on which a peer sends its messages. The peer then dials again.
    func disconnect(_ peer: MemberID)
    /// Sets the list of peers. Connections to members that are no longer listed are closed.
    func setMembers(_ members: [Member], removed: [MemberID])
    /// Streams a data file. `completion` is called when the transfer has ended.
    func sendSnapshot(
        _ message: Message, source: any ByteSource, completion: @escaping @Sendable (SnapshotOutcome) -> Void)
    /// Sets the pace of all running and later snapshot transfers.
    func paceSnapshots(_ pace: SnapshotPace)
    func close()
}

/// Links for a cluster of one member.
package final class NoPeers: PeerLinks {
    package init() {}
    package func send(_ messages: [PeerMessage]) {}
    package func sendHello(as peerInfo: PeerInfo) {}
    package func respond(handshake: UInt64, _ rejection: HandshakeRejection?) {}
    package func disconnect(_ peer: MemberID) {}
    package func setMembers(_ members: [Member], removed: [MemberID]) {}
    package func sendSnapshot(
        _ message: Message, source: any ByteSource, completion: @escaping @Sendable (SnapshotOutcome) -> Void
    ) { completion(.failed) }
    package func paceSnapshots(_ pace: SnapshotPace) {}
    package func close() {}
}

/// Keeps a member's peers from taking it for dead while it applies one long entry, such as a delete of millions of keys.
///
/// It repeats the last heartbeat or heartbeat response to each peer. Raft tolerates duplicate messages, so this needs no
/// state of the replica. The store triggers it only while a write makes progress, so a member that hangs stays silent.
final class HeartbeatRepeater {
    private let interval: Duration
    private var last: [PeerMessage] = []
    private var sentAt = Instant.distantPast

    init(interval: Duration) { self.interval = interval }

    /// Notes the messages of a turn.
    func sent(_ messages: [PeerMessage], now: Instant) {
        for case .raft(let message) in messages {
            switch message.body {
            case .heartbeat, .heartbeatResponse:
                last.removeAll { $0.to == message.to }
                last.append(.raft(message))
                sentAt = now
            default: break
            }
        }
    }

    /// The member's role or its peers have changed.
    func forget() { last.removeAll() }

    /// The messages to send again now.
    func due(now: Instant) -> [PeerMessage] {
        guard now - sentAt >= interval * 2 else { return [] }
        sentAt = now
        return last
    }
}
