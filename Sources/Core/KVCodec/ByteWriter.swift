// Writes protocol-buffers fields into one growing array.

import Glibc

/// Appends protobuf fields to a byte array. Omits zero values, as proto3 encoders do.
@usableFromInline package struct ByteWriter: Sendable {
    @usableFromInline package var bytes: [UInt8]

    @inlinable package init(capacity: Int = 64) {
        bytes = []
        bytes.reserveCapacity(capacity)
    }

    @inlinable package init(reusing bytes: consuming [UInt8]) {
        self.bytes = bytes
    }

    @inlinable package var count: Int { bytes.count }

    // The functions that append are not inlined. Each copy of `Array.append` is long, and callers have hundreds.

    @usableFromInline @inline(never) package mutating func varint(_ value: UInt64) {
        var rest = value
        while rest >= 0x80 {
            bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest &>>= 7
        }
        bytes.append(UInt8(truncatingIfNeeded: rest))
    }

    @inlinable package mutating func tag(_ field: UInt32, _ wireType: UInt8) {
        varint(UInt64(field) &<< 3 | UInt64(wireType))
    }

    @inlinable package mutating func int64(_ field: UInt32, _ value: Int64) {
        uint64(field, UInt64(bitPattern: value))
    }

    @inlinable package mutating func uint64(_ field: UInt32, _ value: UInt64) {
        if value == 0 { return }
        tag(field, 0)
        varint(value)
    }

    @inlinable package mutating func bool(_ field: UInt32, _ value: Bool) { uint64(field, value ? 1 : 0) }

    @inline(never) package mutating func raw(_ source: UnsafeRawBufferPointer) { bytes.append(contentsOf: source) }

    @inline(never) package mutating func raw(_ source: [UInt8]) { bytes.append(contentsOf: source) }

    /// Writes a `bytes` or `string` field; omits it when empty.
    @inlinable package mutating func data(_ field: UInt32, _ source: UnsafeRawBufferPointer) {
        if !source.isEmpty { message(field, source) }
    }

    /// Writes a `bytes` or `string` field; omits it when empty.
    @inlinable package mutating func data(_ field: UInt32, _ source: [UInt8]) {
        if !source.isEmpty { message(field, source) }
    }

    /// Writes a `string` field; omits it when empty.
    @inline(never) package mutating func string(_ field: UInt32, _ source: String) {
        var source = source
        source.withUTF8 { data(field, UnsafeRawBufferPointer($0)) }
    }

    /// Writes a length-delimited field, even when empty (for messages and repeated bytes).
    @usableFromInline @inline(never) package mutating func message(_ field: UInt32, _ source: UnsafeRawBufferPointer) {
        tag(field, 2)
        varint(UInt64(source.count))
        raw(source)
    }

    /// Writes a length-delimited field, even when empty.
    @usableFromInline @inline(never) package mutating func message(_ field: UInt32, _ source: [UInt8]) {
        source.withUnsafeBytes { message(field, $0) }
    }

    /// Writes a nested message of unknown size: first the body, then the length before it. This moves the body once
    /// more, so use `message` if the size is known.
    @inlinable package mutating func nested(_ field: UInt32, _ body: (inout ByteWriter) -> Void) {
        tag(field, 2)
        let start = bytes.count
        body(&self)
        insertLength(at: start)
    }

    /// Inserts the number of bytes that follow `start`.
    @usableFromInline @inline(never) mutating func insertLength(at start: Int) {
        let length = bytes.count &- start
        let width = varintSize(UInt64(length))
        for _ in 0..<width { bytes.append(0) }
        bytes.withUnsafeMutableBytes { all in
            guard let base = all.baseAddress else { return }
            memmove(base + start + width, base + start, length)
            var cursor = RawCursor(base + start)
            cursor.varint(UInt64(length))
        }
    }
}

/// The size of `value` as a varint, in bytes.
@inlinable package func varintSize(_ value: UInt64) -> Int {
    // ceil(significantBits / 7), at least one byte.
    (Int(64 &- (value | 1).leadingZeroBitCount) &* 9 &+ 64) / 64
}

/// The size of an `int64` field with a one-byte tag, in bytes; 0 when it is omitted.
@inlinable package func int64FieldSize(_ value: Int64) -> Int {
    value == 0 ? 0 : 1 &+ varintSize(UInt64(bitPattern: value))
}

/// The size of a `bytes` field with a one-byte tag, in bytes; 0 when it is omitted.
@inlinable package func dataFieldSize(_ count: Int) -> Int {
    count == 0 ? 0 : 1 &+ varintSize(UInt64(count)) &+ count
}
