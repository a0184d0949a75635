// The bodies of a follower's requests and the leader's responses. PeerMessage+Codec.swift lists their bytes.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension PeerMessage {
    static func encode(_ request: PeerRequest, _ writer: inout PeerWriter) {
        writer.varint(request.term)
        writer.varint(request.run)
        writer.varint(request.number)
        switch request.body {
        case .propose(let entries): encode(entries, &writer)
        case .changeMembership(let change): writer.data(change)
        case .renewLease(let id): writer.signed(id)
        case .leaseTimeToLive(let id, let withKeys):
            writer.signed(id)
            writer.bool(withKeys)
        }
    }

    static func request(
        _ kind: Kind, _ from: MemberID, _ to: MemberID, _ reader: inout PeerReader
    ) throws(PeerMessageError) -> PeerRequest {
        let term = try reader.varint()
        let run = try reader.varint()
        let number = try reader.varint()
        let body: PeerRequest.Body
        switch kind {
        case .propose: body = .propose(try list(&reader))
        case .changeMembership: body = .changeMembership(try reader.data())
        case .renewLease: body = .renewLease(try reader.signed())
        case .leaseTimeToLive:
            body = .leaseTimeToLive(try reader.signed(), withKeys: try reader.bool())
        default: throw .unknownKind(kind.rawValue)
        }
        return PeerRequest(from: from, to: to, term: term, run: run, number: number, body: body)
    }

    static func encode(_ response: PeerResponse, _ writer: inout PeerWriter) {
        writer.varint(response.run)
        writer.varint(response.number)
        writer.varint(response.count)
        switch response.body {
        case .rejected(let error): writer.byte(error.rawValue)
        case .leaseRenewed(let seconds):
            writer.bool(seconds != nil)
            if let seconds { writer.signed(seconds) }
        case .leaseTimeToLive(let status):
            writer.bool(status != nil)
            guard let status else { return }
            writer.signed(status.grantedTTLSeconds)
            writer.bool(status.remainingSeconds != nil)
            if let seconds = status.remainingSeconds { writer.signed(seconds) }
            encode(status.keys, &writer)
        }
    }

    static func response(
        _ kind: Kind, _ from: MemberID, _ to: MemberID, _ reader: inout PeerReader
    ) throws(PeerMessageError) -> PeerResponse {
        let run = try reader.varint()
        let number = try reader.varint()
        let count = try reader.varint()
        let body: PeerResponse.Body
        switch kind {
        case .rejected:
            let byte = try reader.byte()
            guard let error = NodeError(rawValue: byte) else { throw .invalidValue(byte) }
            body = .rejected(error)
        case .leaseRenewed:
            let isKnown = try reader.bool()
            body = .leaseRenewed(timeToLiveSeconds: isKnown ? try reader.signed() : nil)
        case .leaseStatus:
            guard try reader.bool() else {
                body = .leaseTimeToLive(nil)
                break
            }
            let granted = try reader.signed()
            let remaining = try reader.bool() ? try reader.signed() : nil
            body = .leaseTimeToLive(
                LeaseStatus(
                    grantedTTLSeconds: granted, remainingSeconds: remaining,
                    keys: try list(&reader)))
        default: throw .unknownKind(kind.rawValue)
        }
        return PeerResponse(from: from, to: to, run: run, number: number, count: count, body: body)
    }

    private static func encode(_ list: [[UInt8]], _ writer: inout PeerWriter) {
        writer.varint(UInt64(list.count))
        for element in list { writer.data(element) }
    }

    /// Reserves memory for at most `maxReserved` elements at once, because an element takes more memory than the
    /// byte that announces it.
    private static func list(_ reader: inout PeerReader) throws(PeerMessageError) -> [[UInt8]] {
        let count = try reader.count(minimumBytes: 1)
        var list: [[UInt8]] = []
        list.reserveCapacity(min(count, maxReserved))
        for _ in 0..<count { list.append(try reader.data()) }
        return list
    }

    static let maxReserved = 4096
}
