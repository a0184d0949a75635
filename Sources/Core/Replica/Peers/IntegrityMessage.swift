import MoonraftBase
import MoonraftRaftCore

/// The leader asks a member for the hash of its data directly after the entry at `index`.
package struct HashRequest: Sendable, Equatable {
    /// How much a member reads. Each depth includes those before it. The numbers are part of the peer protocol.
    package enum Depth: UInt8, Comparable, Sendable {
        /// The running hash of the live keys, which costs nothing.
        case state
        /// Every record, old versions included.
        case history
        /// The member also verifies every page of its database before it responds.
        case file

        package static func < (left: Depth, right: Depth) -> Bool { left.rawValue < right.rawValue }
    }

    /// The leader's time. It identifies the round, also against those of earlier terms and runs.
    package var round: UInt64
    package var index: LogIndex
    package var depth: Depth
    /// The last round in which the whole histories of all voters were equal; 0 if there was none.
    package var agreedRound: UInt64

    package init(round: UInt64, index: LogIndex, depth: Depth, agreedRound: UInt64 = 0) {
        self.round = round
        self.index = index
        self.depth = depth
        self.agreedRound = agreedRound
    }
}

/// A member's response to a `HashRequest`.
package struct HashReport: Sendable, Equatable {
    package var round: UInt64
    package var hash: UInt64
    /// See `StateMachine.origin`.
    package var origin: MemberID

    package init(round: UInt64, hash: UInt64, origin: MemberID) {
        self.round = round
        self.hash = hash
        self.origin = origin
    }
}

/// A message that compares the members' data or repairs a member.
package struct IntegrityMessage: Sendable, Equatable {
    package var from: MemberID
    package var to: MemberID
    package var body: Body

    package enum Body: Sendable, Equatable {
        case hashRequest(HashRequest)
        case hashReport(HashReport)
        /// The leader reports that the receiver's hash differs from that of the majority.
        case diverged
        /// A damaged member asks the leader for a snapshot at this index or a later one.
        case repairRequest(index: LogIndex)
    }

    package init(from: MemberID, to: MemberID, body: Body) {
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
        case .hashReport: .hashReport
        case .diverged: .diverged
        case .repairRequest: .repairRequest
        }
    }

    func encode(_ writer: inout PeerWriter) {
        switch self {
        case .hashRequest(let request):
            writer.varint(request.round)
            writer.varint(request.index)
            writer.byte(request.depth.rawValue)
            writer.varint(request.agreedRound)
        case .hashReport(let report):
            writer.varint(report.round)
            writer.varint(report.hash)
            writer.fixed64(report.origin.rawValue)
        case .diverged: break
        case .repairRequest(let index): writer.varint(index)
        }
    }

    init(_ kind: PeerMessage.Kind, _ reader: inout PeerReader) throws(PeerMessageError) {
        switch kind {
        case .hashRequest:
            let round = try reader.varint()
            let index = try reader.varint()
            guard let depth = HashRequest.Depth(rawValue: try reader.byte()) else { throw .numberTooLarge }
            self = .hashRequest(HashRequest(round: round, index: index, depth: depth, agreedRound: try reader.varint()))
        case .hashReport:
            self = .hashReport(
                HashReport(
                    round: try reader.varint(), hash: try reader.varint(), origin: MemberID(try reader.fixed64())))
        case .diverged: self = .diverged
        case .repairRequest: self = .repairRequest(index: try reader.varint())
        default: throw .unknownKind(kind.rawValue)
        }
    }
}
