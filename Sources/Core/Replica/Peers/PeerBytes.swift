// The byte reader and writer for the messages of members. The writer uses the caller's memory, usually a socket
// buffer, so a payload is copied once. The reader trusts nothing.

import MoonraftBase
import MoonraftFormats
import MoonraftRaftCore
import MoonraftStateMachine

/// Why bytes are not a valid peer message.
package enum PeerMessageError: Error, Sendable, Equatable {
    case truncated
    /// Bytes follow the message.
    case trailingBytes(Int)
    case unknownKind(UInt8)
    /// A varint of more than 64 bits.
    case numberTooLarge
    /// A count or length that exceeds the rest of the message.
    case countTooLarge(UInt64)
    /// A byte with a value that is not allowed at its place.
    case invalidValue(UInt8)
    /// A snapshot's membership breaks the rules of `ConfState`.
    case invalidMembership
}

/// Writes into memory of a fixed size. Callers reserve `encodedSizeBound` bytes. Writing more is an error in that
/// bound and stops the process.
struct PeerWriter {
    private let bytes: UnsafeMutableRawBufferPointer
    private(set) var count = 0

    /// The maximum number of bytes of a varint.
    static let maxVarint = 10

    init(_ bytes: UnsafeMutableRawBufferPointer) { self.bytes = bytes }

    mutating func byte(_ value: UInt8) {
        precondition(count < bytes.count, "peer message is longer than its bound \(bytes.count)")
        bytes[count] = value
        count &+= 1
    }

    mutating func bool(_ value: Bool) { byte(value ? 1 : 0) }

    mutating func varint(_ value: UInt64) {
        var rest = value
        while rest >= 0x80 {
            byte(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest &>>= 7
        }
        byte(UInt8(truncatingIfNeeded: rest))
    }

    mutating func signed(_ value: Int64) { varint(UInt64(bitPattern: value)) }

    mutating func fixed64(_ value: UInt64) {
        precondition(
            bytes.count &- count >= 8, "peer message is longer than its bound \(bytes.count)")
        bytes.storeBytes(of: value.littleEndian, toByteOffset: count, as: UInt64.self)
        count &+= 8
    }

    /// Writes the length, then the bytes.
    mutating func data(_ value: [UInt8]) {
        varint(UInt64(value.count))
        value.withUnsafeBytes { source in
            guard let from = source.baseAddress, let to = bytes.baseAddress else { return }
            precondition(
                bytes.count &- count >= source.count,
                "peer message is longer than its bound \(bytes.count)")
            (to + count).copyMemory(from: from, byteCount: source.count)
            count &+= source.count
        }
    }
}

/// Reads one message from an untrusted sender.
struct PeerReader {
    private let bytes: UnsafeRawBufferPointer
    private var offset = 0

    init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

    /// Bytes not read yet.
    var remaining: Int { bytes.count &- offset }

    mutating func byte() throws(PeerMessageError) -> UInt8 {
        guard offset < bytes.count else { throw .truncated }
        defer { offset &+= 1 }
        return bytes[offset]
    }

    mutating func bool() throws(PeerMessageError) -> Bool {
        let value = try byte()
        guard value <= 1 else { throw .invalidValue(value) }
        return value == 1
    }

    mutating func varint() throws(PeerMessageError) -> UInt64 {
        var result: UInt64 = 0
        var shift: UInt64 = 0
        while offset < bytes.count {
            let byte = bytes[offset]
            offset &+= 1
            if shift == 63 && byte > 1 { throw .numberTooLarge }
            result |= UInt64(byte & 0x7F) &<< shift
            if byte < 0x80 { return result }
            shift &+= 7
        }
        throw .truncated
    }

    mutating func signed() throws(PeerMessageError) -> Int64 { Int64(bitPattern: try varint()) }

    mutating func fixed64() throws(PeerMessageError) -> UInt64 {
        guard remaining >= 8 else { throw .truncated }
        defer { offset &+= 8 }
        return UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
    }

    /// Reads a count of elements that take at least `minimumBytes` each. The caller may therefore reserve memory
    /// for them.
    mutating func count(minimumBytes: Int) throws(PeerMessageError) -> Int {
        let value = try varint()
        guard value <= UInt64(remaining / minimumBytes) else { throw .countTooLarge(value) }
        return Int(value)
    }

    mutating func data() throws(PeerMessageError) -> [UInt8] {
        let length = try count(minimumBytes: 1)
        defer { offset &+= length }
        return [UInt8](UnsafeRawBufferPointer(rebasing: bytes[offset..<offset &+ length]))
    }
}

// Raft's membership in bucket `meta`, key `confState`. It is stored together with the applied index.

extension ConfState: ProtobufRepresentable {
    package init(proto: Format_ConfState) throws(ApplyError) {
        self.init(
            voters: proto.voters.map { MemberID($0) }, votersOutgoing: proto.votersOutgoing.map { MemberID($0) },
            learners: proto.learners.map { MemberID($0) },
            learnersNext: proto.learnersNext.map { MemberID($0) }, autoLeave: proto.autoLeave)
        guard isWellFormed else { throw .malformed }
    }

    package var proto: Format_ConfState {
        .with {
            $0.voters = voters.map(\.rawValue)
            $0.votersOutgoing = votersOutgoing.map(\.rawValue)
            $0.learners = learners.map(\.rawValue)
            $0.learnersNext = learnersNext.map(\.rawValue)
            $0.autoLeave = autoLeave
        }
    }

    /// Decodes the stored form; nil when it is malformed.
    package init?(stored bytes: [UInt8]) {
        guard let state = bytes.withUnsafeBytes({ try? ConfState($0) }) else { return nil }
        self = state
    }
}
