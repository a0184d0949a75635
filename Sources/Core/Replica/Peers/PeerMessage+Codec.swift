// The bytes of one peer message. They are part of the peer protocol: a change of meaning needs a new
// protocol version (docs/internals/storage-format.md).
//
//   byte 0     kind, below
//   byte 1     from, 8 bytes little endian
//   byte 9     to, 8 bytes little endian
//   byte 17…   the kind's fields in order, nothing after them
//
// n: varint of at most 64 bits (base 128, low digits first). b: byte, 0 or 1. id: 8 bytes little
// endian. data: n, then so many bytes. x*: n, then so many x. A signed number is the varint of its two's
// complement. Every Raft message begins with `term n`.
//
//    1 vote request       b isPreVote, b isTransfer, n lastIndex, n lastTerm, n known index, n known term
//    2 vote response      b isPreVote, b isGranted, n known index, n known term
//    3 append             n previousIndex, n previousTerm, n commit, entry*
//                         entry: n index less the expected one (modulo 2⁶⁴; 0 in a log without gaps),
//                         n term, byte kind, data
//    4 accepted           n match
//    5 rejected           n previous, n hintIndex, n hintTerm
//    6 heartbeat          n commit, n round
//    7 heartbeat response n round
//    8 snapshot           n index, n term, id* voters, id* votersOutgoing, id* learners, id* learnersNext,
//                         b autoLeave
//    9 newer term
//   10 timeout now
//   11 read request       n id
//   12 read response      n id, n index
//   13 commit offer       n index
//   14 committed          n index
//   15 received           n index
//
//   Requests begin with n term, n run, n number:
//   16 propose            data*
//   17 change membership  data
//   18 renew lease        n id
//   19 lease time to live n id, b withKeys
//
//   Responses begin with n run, n number, n count:
//   24 rejected            byte error (NodeError)
//   25 lease renewed      b isKnown, n time to live in seconds when known
//   26 lease time to live b isKnown; when known: n granted, b isPrimary, n remaining when primary, data* keys
//
//   42 diverged
//   43 repair request     n index
//   45 hash request       n round, n index, byte depth, n agreedRound
//   46 hash report        n round, n hash, id origin

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension PeerMessage {
    /// An upper bound for the number of bytes that `encode` writes. It is close, because payloads are counted
    /// exactly.
    package var encodedSizeBound: Int {
        // The kind, both ids, and the largest count of numbers that any kind has outside its lists.
        var bound = 17 + 10 * PeerWriter.maxVarint
        switch self {
        case .raft(let message):
            switch message.body {
            case .append(let append):
                for entry in append.entries {
                    bound += entry.data.count + 3 * PeerWriter.maxVarint + 1
                }
            case .snapshot(let metadata):
                let state = metadata.confState
                bound += 8 * (state.voters.count + state.votersOutgoing.count)
                bound += 8 * (state.learners.count + state.learnersNext.count)
            default: break
            }
        case .request(let request):
            switch request.body {
            case .propose(let entries): bound += Self.bound(entries)
            case .changeMembership(let change): bound += change.count
            case .renewLease, .leaseTimeToLive: break
            }
        case .response(let response):
            if case .leaseTimeToLive(let status?) = response.body { bound += Self.bound(status.keys) }
        case .integrity: break
        }
        return bound
    }

    private static func bound(_ list: [[UInt8]]) -> Int {
        list.reduce(0) { $0 + $1.count + PeerWriter.maxVarint }
    }

    /// Writes the message to the start of `buffer`, which has room for `encodedSizeBound` bytes.
    ///
    /// - Returns: the number of bytes written.
    package func encode(into buffer: UnsafeMutableRawBufferPointer) -> Int {
        var writer = PeerWriter(buffer)
        writer.byte(kind.rawValue)
        writer.fixed64(from.rawValue)
        writer.fixed64(to.rawValue)
        switch self {
        case .raft(let message):
            writer.varint(message.term)
            Self.encode(message.body, &writer)
        case .request(let request): Self.encode(request, &writer)
        case .response(let response): Self.encode(response, &writer)
        case .integrity(let message): message.body.encode(&writer)
        }
        return writer.count
    }

    /// The message as an array.
    package func encoded() -> [UInt8] {
        let bound = encodedSizeBound
        return [UInt8](unsafeUninitializedCapacity: bound) { buffer, count in
            count = encode(into: UnsafeMutableRawBufferPointer(buffer))
        }
    }

    /// Decodes exactly one message.
    package init(decoding bytes: UnsafeRawBufferPointer) throws(PeerMessageError) {
        var reader = PeerReader(bytes)
        let byte = try reader.byte()
        guard let kind = Kind(rawValue: byte) else { throw .unknownKind(byte) }
        let from = MemberID(try reader.fixed64())
        let to = MemberID(try reader.fixed64())
        switch kind.family {
        case .raft:
            let term = try reader.varint()
            let body = try Self.raftBody(kind, &reader)
            self = .raft(Message(from: from, to: to, term: term, body: body))
        case .request: self = .request(try Self.request(kind, from, to, &reader))
        case .response: self = .response(try Self.response(kind, from, to, &reader))
        case .integrity: self = .integrity(IntegrityMessage(from: from, to: to, body: try .init(kind, &reader)))
        }
        guard reader.remaining == 0 else { throw .trailingBytes(reader.remaining) }
    }

    // MARK: Kinds

    enum Family { case raft, request, response, integrity }

    enum Kind: UInt8 {
        case voteRequest = 1, voteResponse, append, appendAccepted, appendRejected, heartbeat
        case heartbeatResponse, snapshot, newerTerm, timeoutNow, readRequest, readResponse, commitOffer
        case committed, received
        case propose = 16, changeMembership, renewLease, leaseTimeToLive
        case rejected = 24, leaseRenewed, leaseStatus
        case diverged = 42, repairRequest
        case hashRequest = 45, hashReport

        var family: Family {
            switch self {
            case .voteRequest, .voteResponse, .append, .appendAccepted, .appendRejected, .heartbeat,
                .heartbeatResponse, .snapshot, .newerTerm, .timeoutNow, .readRequest, .readResponse, .commitOffer,
                .committed, .received:
                .raft
            case .propose, .changeMembership, .renewLease, .leaseTimeToLive: .request
            case .rejected, .leaseRenewed, .leaseStatus: .response
            case .hashRequest, .hashReport, .diverged, .repairRequest: .integrity
            }
        }
    }

    private var kind: Kind {
        switch self {
        case .raft(let message):
            switch message.body {
            case .voteRequest: .voteRequest
            case .voteResponse: .voteResponse
            case .append: .append
            case .appendResponse(.accepted): .appendAccepted
            case .appendResponse(.rejected): .appendRejected
            case .heartbeat: .heartbeat
            case .heartbeatResponse: .heartbeatResponse
            case .committed: .committed
            case .received: .received
            case .snapshot: .snapshot
            case .newerTerm: .newerTerm
            case .timeoutNow: .timeoutNow
            case .readRequest: .readRequest
            case .readResponse: .readResponse
            case .commitOffer: .commitOffer
            }
        case .request(let request):
            switch request.body {
            case .propose: .propose
            case .changeMembership: .changeMembership
            case .renewLease: .renewLease
            case .leaseTimeToLive: .leaseTimeToLive
            }
        case .response(let response):
            switch response.body {
            case .rejected: .rejected
            case .leaseRenewed: .leaseRenewed
            case .leaseTimeToLive: .leaseStatus
            }
        case .integrity(let message): message.body.kind
        }
    }
}
