import MoonraftRaftCore

/// A message that compares the members' data or repairs a member. It is sent only to members that have announced
/// `Command.Kind.repairs`.
package struct IntegrityMessage: Sendable, Equatable {
    package var from: NodeID
    package var to: NodeID
    package var body: Body

    package enum Body: Sendable, Equatable {
        /// The leader asks for the running hash directly after the entry at `index`, and perhaps for that of the history.
        case hashRequest(round: Int64, index: LogIndex, includesHistory: Bool)
        case hash(round: Int64, hash: UInt32)
        case historyHash(round: Int64, hash: UInt32)
        /// The leader reports that the receiver's hash differs from that of the majority.
        case diverged
        /// A damaged member asks the leader for a snapshot at this index or a later one.
        case repairRequest(index: LogIndex)
    }

    package init(from: NodeID, to: NodeID, body: Body) {
        self.from = from
        self.to = to
        self.body = body
    }
}

// The bytes are listed in PeerMessage+Codec.swift.
extension IntegrityMessage.Body {
    var kind: PeerMessage.Kind {
        switch self {
        case .hashRequest: .hashRequest
        case .hash: .hash
        case .historyHash: .historyHash
        case .diverged: .diverged
        case .repairRequest: .repairRequest
        }
    }

    func encode(_ writer: inout PeerWriter) {
        switch self {
        case .hashRequest(let round, let index, let includesHistory):
            writer.signed(round)
            writer.varint(index)
            writer.bool(includesHistory)
        case .hash(let round, let hash), .historyHash(let round, let hash):
            writer.signed(round)
            writer.varint(UInt64(hash))
        case .diverged: break
        case .repairRequest(let index): writer.varint(index)
        }
    }

    init(_ kind: PeerMessage.Kind, _ reader: inout PeerReader) throws(PeerMessageError) {
        switch kind {
        case .hashRequest:
            self = .hashRequest(
                round: try reader.signed(), index: try reader.varint(), includesHistory: try reader.bool())
        case .hash, .historyHash:
            let round = try reader.signed()
            guard let hash = UInt32(exactly: try reader.varint()) else { throw .numberTooLarge }
            self = kind == .hash ? .hash(round: round, hash: hash) : .historyHash(round: round, hash: hash)
        case .diverged: self = .diverged
        case .repairRequest: self = .repairRequest(index: try reader.varint())
        default: throw .unknownKind(kind.rawValue)
        }
    }
}
