// Records which data directory belongs to each member id.
//
// A member's votes and acknowledgements bind it forever. A member that has lost its disk has forgotten them and could
// help to elect a leader that lacks writes it once acknowledged. Every data directory therefore has a random number,
// its incarnation, and every member stores the incarnations of the others on its disk. Members exchange these tables at
// the handshake, and a peer is in the table before its first message reaches Raft. An incarnation never changes: a
// member that has lost its disk gets a new id.

import MoonraftKVCodec
import MoonraftRaftCore
import MoonraftStateMachine

/// The known incarnations, by member.
package struct IncarnationTable: Equatable, Sendable {
    package struct Entry: Equatable, Sendable {
        package var id: NodeID
        package var incarnation: UInt64
        /// The newest command that the member supported at its last handshake.
        package var newestCommand = Command.Kind.newestKnownToAll
    }

    /// The maximum number of entries; far more than a cluster has members. Removed members are dropped. A longer table
    /// is malformed.
    static let maxEntries = 256

    /// Ascending by id.
    package private(set) var entries: [Entry] = []

    package init() {}

    package subscript(id: NodeID) -> UInt64? { entries.first { $0.id == id }?.incarnation }

    /// Adds a member that is not in the table yet.
    mutating func add(_ id: NodeID, _ incarnation: UInt64) {
        precondition(self[id] == nil, "member \(id) is already in the incarnation table")
        let position = entries.firstIndex { $0.id > id } ?? entries.endIndex
        entries.insert(Entry(id: id, incarnation: incarnation), at: position)
    }

    /// Records the newest command that a member in the table supports.
    mutating func note(_ id: NodeID, newestCommand: UInt8) {
        guard let position = entries.firstIndex(where: { $0.id == id }) else { return }
        entries[position].newestCommand = newestCommand
    }

    /// Removes members. Their ids are never used again.
    mutating func remove(where isGone: (NodeID) -> Bool) { entries.removeAll { isGone($0.id) } }

    /// A member for which the two tables have different incarnations; nil when they agree.
    package func conflict(with other: IncarnationTable) -> NodeID? {
        entries.first { entry in other[entry.id].map { $0 != entry.incarnation } ?? false }?.id
    }
}

extension IncarnationTable {
    /// Writes the table as repeated field `field`: {1 member id, 2 incarnation, 3 newest command}. Field 3 is absent
    /// while it has its default value.
    package func encode(into writer: inout ByteWriter, field: UInt32) {
        for entry in entries {
            writer.nested(field) {
                $0.uint64(1, entry.id)
                $0.uint64(2, entry.incarnation)
                if entry.newestCommand != Command.Kind.newestKnownToAll { $0.uint64(3, UInt64(entry.newestCommand)) }
            }
        }
    }

    /// Reads one such field.
    ///
    /// - Returns: false when the entry is malformed or a duplicate, or when there are too many.
    package mutating func take(_ bytes: UnsafeRawBufferPointer) throws(DecodeError) -> Bool {
        var reader = ProtoReader(bytes)
        var entry = Entry(id: 0, incarnation: 0)
        while let tag = try reader.next() {
            switch tag.field {
            case 1: entry.id = try reader.uint64(tag)
            case 2: entry.incarnation = try reader.uint64(tag)
            case 3: entry.newestCommand = UInt8(clamping: try reader.uint64(tag))
            default: try reader.skip(tag)
            }
        }
        guard entry.id != 0, entry.incarnation != 0, entries.count < Self.maxEntries, self[entry.id] == nil
        else { return false }
        add(entry.id, entry.incarnation)
        note(entry.id, newestCommand: entry.newestCommand)
        return true
    }
}

/// What a member reports to its peers about its data in each handshake.
package struct PeerInfo: Equatable, Sendable {
    /// The incarnation of its data directory; 0 for a version before 0.3, which has none.
    package var incarnation: UInt64 = 0
    /// Whether the member is new, has no data, and waits for the other members' Hello messages before it participates.
    package var isWaiting = false
    package var incarnations = IncarnationTable()
    /// The number of the newest command that the member supports. Versions before 0.4 do not send it.
    package var newestCommand = Command.Kind.newestKnownToAll
    /// The log index up to which the member knows the membership; 0 before it has received the log, and for versions
    /// before 0.4.
    package var membershipIndex: LogIndex = 0
    /// The members that its configuration asks for.
    package var wanted = WantedMembers.Summary()
    /// Whether it will stop as soon as the quorum can do without it.
    package var isStopping = false

    package init() {}

    /// Whether this membership is later than that of `other`. It may then have members that `other` does not know yet.
    package func knowsLaterMembership(than other: PeerInfo) -> Bool { membershipIndex > other.membershipIndex }

    /// The incarnation of a data directory. It is derived from the random number in the log, so that older directories
    /// have one too. That number protects the log and cannot be derived from the incarnation.
    static func incarnation(ofLog salt: UInt64) -> UInt64 {
        var mixed = salt &+ 0x9E37_79B9_7F4A_7C15
        mixed = (mixed ^ mixed >> 30) &* 0xBF58_476D_1CE4_E5B9
        mixed = (mixed ^ mixed >> 27) &* 0x94D0_49BB_1331_11EB
        return max(1, mixed ^ mixed >> 31 ^ salt)
    }
}

/// A peer's Hello, or its response to this member's Hello.
package struct PeerHello: Equatable, Sendable {
    package var peer: NodeID
    package var peerInfo: PeerInfo
    /// Identifies the handshake that waits for a response; nil when this is a response to this member's own Hello.
    package var handshake: UInt64?
    /// Whether the process has another cluster id.
    package var isOfOtherCluster = false
    /// In the Hello of a peer that is not a known member: whether it has a leader, and its peer URLs.
    package var hasLeader = false
    package var peerURLs: [String] = []

    package init(peer: NodeID, peerInfo: PeerInfo, handshake: UInt64?) {
        self.peer = peer
        self.peerInfo = peerInfo
        self.handshake = handshake
    }
}

/// Why two members must not exchange messages.
package struct HandshakeRejection: Equatable, Sendable {
    package enum Reason: Sendable {
        /// One of them has a different data directory from the one that participated under its id.
        case otherDirectory
        /// They know different data directories for a third member.
        case otherHistory
        /// The peer's release does not support commands that the cluster uses.
        case oldRelease
        /// One of them does not participate yet. This is normal.
        case waiting
    }

    package var reason: Reason
    package var message: String

    package init(reason: Reason, message: String) {
        self.reason = reason
        self.message = message
    }
}

/// What the host must do for handshakes. It does this in order, before all other effects of the turn.
package enum HandshakeEffect: Sendable {
    /// Make this table durable before anything else.
    case record(IncarnationTable)
    /// Make this membership durable (`MembershipStore`) before anything else.
    case saveMembership(SavedMembership?)
    /// Send this peer information in every Hello from now on.
    case sendHelloAs(PeerInfo)
    /// Respond to a Hello. Unless it is rejected, the peer may send messages.
    case response(handshake: UInt64, HandshakeRejection?)
    /// This member's data directory does not belong to its id. The process must end and must not be restarted.
    case leave(String)
}
