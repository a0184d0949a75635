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

    @inlinable package mutating func varint(_ value: UInt64) {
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

    @inlinable package mutating func bool(_ field: UInt32, _ value: Bool) {
        if value {
            tag(field, 0)
            bytes.append(1)
        }
    }

    @inlinable package mutating func raw(_ source: UnsafeRawBufferPointer) {
        bytes.append(contentsOf: source)
    }

    @inlinable package mutating func raw(_ source: [UInt8]) {
        bytes.append(contentsOf: source)
    }

    /// Writes a `bytes` or `string` field; omits it when empty.
    @inlinable package mutating func data(_ field: UInt32, _ source: UnsafeRawBufferPointer) {
        if source.isEmpty { return }
        message(field, source)
    }

    /// Writes a `bytes` or `string` field; omits it when empty.
    @inlinable package mutating func data(_ field: UInt32, _ source: [UInt8]) {
        source.withUnsafeBytes { data(field, $0) }
    }

    /// Writes a `string` field; omits it when empty.
    @inlinable package mutating func string(_ field: UInt32, _ source: String) {
        if source.isEmpty { return }
        tag(field, 2)
        varint(UInt64(source.utf8.count))
        bytes.append(contentsOf: source.utf8)
    }

    /// Writes a length-delimited field, even when empty (for messages and repeated bytes).
    @inlinable package mutating func message(_ field: UInt32, _ source: UnsafeRawBufferPointer) {
        tag(field, 2)
        varint(UInt64(source.count))
        bytes.append(contentsOf: source)
    }

    /// Writes a length-delimited field, even when empty.
    @inlinable package mutating func message(_ field: UInt32, _ source: [UInt8]) {
        source.withUnsafeBytes { message(field, $0) }
    }

    /// Writes a nested message of unknown size: first the body, then the length before it. This moves the body once
    /// more, so use `message` if the size is known.
    @inlinable package mutating func nested(
        _ field: UInt32, _ body: (inout ByteWriter) -> Void
    ) {
        tag(field, 2)
        let start = bytes.count
        body(&self)
        let length = bytes.count &- start
        let width = varintSize(UInt64(length))
        for _ in 0..<width { bytes.append(0) }
        bytes.withUnsafeMutableBytes { all in
            guard let base = all.baseAddress else { return }
            memmove(base + start + width, base + start, length)
            var rest = UInt64(length)
            var position = start
            while rest >= 0x80 {
                all[position] = UInt8(truncatingIfNeeded: rest) | 0x80
                rest &>>= 7
                position &+= 1
            }
            all[position] = UInt8(truncatingIfNeeded: rest)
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
