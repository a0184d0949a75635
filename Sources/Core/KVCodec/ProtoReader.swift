// Reads protocol-buffers messages on the hot path (Put, Range, DeleteRange, Txn, watch events).
//
// The bytes come from a socket, a log or a file and are untrusted. Lengths are checked before use, arithmetic
// cannot trap, and a malformed message gives an error. Wire format: protobuf encoding guide. Field numbers: etcd's
// rpc.proto and kv.proto.

/// Why a message could not be decoded.
@usableFromInline package enum DecodeError: Error, Equatable, Sendable {
    case truncated
    case varintTooLong
    case wrongWireType(field: UInt32, wireType: UInt8)
    case illegalTag(UInt64)
    case nestingTooDeep

    /// The message that follows `grpc: error while unmarshalling request:` in a response.
    package var message: String {
        switch self {
        case .truncated: "unexpected EOF"
        case .varintTooLong: "proto: integer overflow"
        case .wrongWireType(let field, let wireType):
            "proto: wrong wireType = \(wireType) for field \(field)"
        case .illegalTag(let tag): "proto: illegal tag \(tag >> 3) (wire type \(tag & 7))"
        case .nestingTooDeep: "proto: message nested too deeply"
        }
    }
}

/// A protobuf field key: number and wire type.
@usableFromInline package struct ProtoTag: Equatable, Sendable {
    @usableFromInline package var field: UInt32
    @usableFromInline package var wireType: UInt8
    @inlinable package init(field: UInt32, wireType: UInt8) {
        self.field = field
        self.wireType = wireType
    }
}

/// Deepest nesting of unknown groups that is skipped. It limits the decoder's stack.
let maxGroupNesting = 64

/// Reads one encoded message. The returned slices point into the input and must not outlive it.
@usableFromInline package struct ProtoReader {
    @usableFromInline var position: UnsafeRawPointer
    @usableFromInline var left: Int

    @inlinable package init(_ bytes: UnsafeRawBufferPointer) {
        // Nothing is read through the pointer of an empty message.
        position = bytes.baseAddress ?? UnsafeRawPointer(("" as StaticString).utf8Start)
        left = bytes.count
    }

    /// Whether everything has been read.
    @inlinable package var isAtEnd: Bool { left == 0 }
    /// The bytes that have not been read.
    @inlinable package var remainingCount: Int { left }

    /// The next field key; nil at the end of the message.
    @inlinable package mutating func next() throws(DecodeError) -> ProtoTag? {
        if isAtEnd { return nil }
        let raw = try varint()
        let field = raw >> 3
        if field == 0 || field > 0x1FFF_FFFF { throw .illegalTag(raw) }
        return ProtoTag(field: UInt32(truncatingIfNeeded: field), wireType: UInt8(raw & 7))
    }

    /// Reads one varint of at most ten bytes.
    @inlinable @inline(__always) package mutating func varint() throws(DecodeError) -> UInt64 {
        var result: UInt64 = 0
        var shift: UInt64 = 0
        while left > 0 {
            let byte = take(1).load(as: UInt8.self)
            if shift == 63 && byte > 1 { throw .varintTooLong }
            result |= UInt64(byte & 0x7F) &<< shift
            if byte < 0x80 { return result }
            shift &+= 7
        }
        throw .truncated
    }

    /// An `int64` field.
    @inlinable package mutating func int64(_ tag: ProtoTag) throws(DecodeError) -> Int64 {
        guard tag.wireType == 0 else {
            throw .wrongWireType(field: tag.field, wireType: tag.wireType)
        }
        return Int64(bitPattern: try varint())
    }

    /// A `uint64` field.
    @inlinable package mutating func uint64(_ tag: ProtoTag) throws(DecodeError) -> UInt64 {
        UInt64(bitPattern: try int64(tag))
    }

    /// An `enum` or `int32` field. Only the low 32 bits count, as in generated decoders.
    @inlinable package mutating func int32(_ tag: ProtoTag) throws(DecodeError) -> Int32 {
        Int32(truncatingIfNeeded: try int64(tag))
    }

    /// A `bool` field.
    @inlinable package mutating func bool(_ tag: ProtoTag) throws(DecodeError) -> Bool {
        try int64(tag) != 0
    }

    /// A `bytes`, `string` or message field, as a slice of the input.
    @inlinable package mutating func slice(_ tag: ProtoTag) throws(DecodeError)
        -> UnsafeRawBufferPointer
    {
        guard tag.wireType == 2 else {
            throw .wrongWireType(field: tag.field, wireType: tag.wireType)
        }
        let length = try varint()
        guard length <= UInt64(truncatingIfNeeded: left) else { throw .truncated }
        let count = Int(truncatingIfNeeded: length)
        return UnsafeRawBufferPointer(start: take(count), count: count)
    }

    /// A length and that many bytes, without a tag.
    @inlinable package mutating func block() throws(DecodeError) -> UnsafeRawBufferPointer {
        try slice(ProtoTag(field: 0, wireType: 2))
    }

    /// Skips an unknown field. This includes groups: no etcd message has them, but a message with a group is still
    /// valid.
    @inlinable package mutating func skip(_ tag: ProtoTag) throws(DecodeError) {
        switch tag.wireType {
        case 0: _ = try varint()
        case 1: try advance(8)
        case 2: _ = try slice(tag)
        case 3: try skipGroup(tag, depth: 1)
        case 5: try advance(4)
        default: throw .wrongWireType(field: tag.field, wireType: tag.wireType)
        }
    }

    /// Skips the fields of a group up to its end tag.
    @usableFromInline mutating func skipGroup(_ group: ProtoTag, depth: Int) throws(DecodeError) {
        if depth > maxGroupNesting { throw .nestingTooDeep }
        while let tag = try next() {
            switch tag.wireType {
            case 3: try skipGroup(tag, depth: depth &+ 1)
            case 4:
                if tag.field == group.field { return }
                throw .wrongWireType(field: tag.field, wireType: tag.wireType)
            default: try skip(tag)
            }
        }
        throw .truncated
    }

    @inlinable mutating func advance(_ count: Int) throws(DecodeError) {
        guard left >= count else { throw .truncated }
        _ = take(count)
    }

    /// Skips bytes that are known to be there, and returns their start.
    @inlinable @inline(__always)
    mutating func take(_ count: Int) -> UnsafeRawPointer {
        defer {
            position += count
            left &-= count
        }
        return position
    }
}

extension UnsafeRawBufferPointer {
    /// The bytes as an owned array.
    @inlinable package var array: [UInt8] { [UInt8](self) }
}
