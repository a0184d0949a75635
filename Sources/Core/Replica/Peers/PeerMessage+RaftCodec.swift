// The bodies of Raft's messages. PeerMessage+Codec.swift lists their bytes.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension PeerMessage {
    static func encode(_ body: Message.Body, _ writer: inout PeerWriter) {
        switch body {
        case .voteRequest(let vote):
            writer.bool(vote.isPreVote)
            writer.bool(vote.isTransfer)
            writer.varint(vote.lastIndex)
            writer.varint(vote.lastTerm)
            writer.varint(vote.known.index)
            writer.varint(vote.known.term)
        case .voteResponse(let vote):
            writer.bool(vote.isPreVote)
            writer.bool(vote.isGranted)
            writer.varint(vote.known.index)
            writer.varint(vote.known.term)
        case .append(let append):
            writer.varint(append.previousIndex)
            writer.varint(append.previousTerm)
            writer.varint(append.commit)
            writer.varint(UInt64(append.entries.count))
            var expected = append.previousIndex
            for entry in append.entries {
                expected &+= 1
                writer.varint(entry.index &- expected)
                writer.varint(entry.term)
                writer.byte(entry.kind.rawValue)
                writer.data(entry.data)
            }
        case .appendResponse(.accepted(let match)):
            writer.varint(match)
        case .appendResponse(.rejected(let previous, let hintIndex, let hintTerm)):
            writer.varint(previous)
            writer.varint(hintIndex)
            writer.varint(hintTerm)
        case .heartbeat(let commit, let round):
            writer.varint(commit)
            writer.varint(round)
        case .heartbeatResponse(let round):
            writer.varint(round)
        case .committed(let index), .received(let index):
            writer.varint(index)
        case .snapshot(let metadata):
            writer.varint(metadata.index)
            writer.varint(metadata.term)
            let state = metadata.confState
            for ids in [state.voters, state.votersOutgoing, state.learners, state.learnersNext] {
                writer.varint(UInt64(ids.count))
                for id in ids { writer.fixed64(id.rawValue) }
            }
            writer.bool(state.autoLeave)
        case .newerTerm, .timeoutNow:
            break
        case .readRequest(let id):
            writer.varint(id)
        case .readResponse(let id, let index):
            writer.varint(id)
            writer.varint(index)
        case .commitOffer(let index):
            writer.varint(index)
        }
    }

    static func raftBody(
        _ kind: Kind, _ reader: inout PeerReader
    ) throws(PeerMessageError) -> Message.Body {
        switch kind {
        case .voteRequest:
            return .voteRequest(
                Message.VoteRequest(
                    isPreVote: try reader.bool(), isTransfer: try reader.bool(),
                    lastIndex: try reader.varint(), lastTerm: try reader.varint(),
                    known: .init(index: try reader.varint(), term: try reader.varint())))
        case .voteResponse:
            return .voteResponse(
                Message.VoteResponse(
                    isPreVote: try reader.bool(), isGranted: try reader.bool(),
                    known: .init(index: try reader.varint(), term: try reader.varint())))
        case .append:
            return .append(try append(&reader))
        case .appendAccepted:
            return .appendResponse(.accepted(match: try reader.varint()))
        case .appendRejected:
            return .appendResponse(
                .rejected(
                    previous: try reader.varint(), hintIndex: try reader.varint(),
                    hintTerm: try reader.varint()))
        case .heartbeat:
            return .heartbeat(commit: try reader.varint(), round: try reader.varint())
        case .heartbeatResponse:
            return .heartbeatResponse(round: try reader.varint())
        case .committed:
            return .committed(index: try reader.varint())
        case .received:
            return .received(index: try reader.varint())
        case .snapshot:
            return .snapshot(try snapshotMetadata(&reader))
        case .newerTerm:
            return .newerTerm
        case .timeoutNow:
            return .timeoutNow
        case .readRequest:
            return .readRequest(id: try reader.varint())
        case .readResponse:
            return .readResponse(id: try reader.varint(), index: try reader.varint())
        case .commitOffer:
            return .commitOffer(index: try reader.varint())
        default:
            throw .unknownKind(kind.rawValue)
        }
    }

    private static func append(
        _ reader: inout PeerReader
    ) throws(PeerMessageError) -> Message.AppendRequest {
        let previousIndex = try reader.varint()
        let previousTerm = try reader.varint()
        let commit = try reader.varint()
        // Index, term, kind and length take at least one byte each.
        let count = try reader.count(minimumBytes: 4)
        var entries: [Entry] = []
        entries.reserveCapacity(min(count, maxReserved))
        var expected = previousIndex
        for _ in 0..<count {
            expected &+= 1
            let index = expected &+ (try reader.varint())
            let term = try reader.varint()
            let byte = try reader.byte()
            guard let kind = EntryKind(rawValue: byte) else { throw .invalidValue(byte) }
            entries.append(Entry(index: index, term: term, kind: kind, data: try reader.data()))
        }
        return Message.AppendRequest(
            previousIndex: previousIndex, previousTerm: previousTerm, commit: commit,
            entries: entries)
    }

    private static func snapshotMetadata(
        _ reader: inout PeerReader
    ) throws(PeerMessageError) -> SnapshotMetadata {
        let index = try reader.varint()
        let term = try reader.varint()
        let state = ConfState(
            voters: try ids(&reader), votersOutgoing: try ids(&reader),
            learners: try ids(&reader), learnersNext: try ids(&reader),
            autoLeave: try reader.bool())
        guard state.isWellFormed else { throw .invalidMembership }
        return SnapshotMetadata(index: index, term: term, confState: state)
    }

    private static func ids(_ reader: inout PeerReader) throws(PeerMessageError) -> [MemberID] {
        let count = try reader.count(minimumBytes: 8)
        var ids: [MemberID] = []
        ids.reserveCapacity(count)
        for _ in 0..<count { ids.append(MemberID(try reader.fixed64())) }
        return ids
    }
}
