// The stored record. It has the same encoding on disk and on the wire.
//
// A record is an encoded `mvccpb.KeyValue` (1 key, 2 create_revision, 3 mod_revision, 4 version, 5 value, 6 lease). The
// backend, range responses and watch events contain the same bytes, so reads copy them without decoding. A tombstone is
// a KeyValue with only the key; its revision is in the backend key. Watch events add mod_revision.

/// A decoded record. Its slices point into the record's bytes.
@usableFromInline package struct KeyValueView {
    @usableFromInline package var key = UnsafeRawBufferPointer(start: nil, count: 0)
    @usableFromInline package var createRevision: Int64 = 0
    @usableFromInline package var modRevision: Int64 = 0
    @usableFromInline package var version: Int64 = 0
    @usableFromInline package var value = UnsafeRawBufferPointer(start: nil, count: 0)
    @usableFromInline package var lease: Int64 = 0

    @inlinable package init() {}

    /// Decodes a record.
    ///
    /// - Throws: `DecodeError` when the bytes are not a KeyValue.
    @inlinable package init(_ bytes: UnsafeRawBufferPointer) throws(DecodeError) {
        var reader = ProtoReader(bytes)
        while let tag = try reader.next() {
            switch tag.field {
            case 1: key = try reader.slice(tag)
            case 2: createRevision = try reader.int64(tag)
            case 3: modRevision = try reader.int64(tag)
            case 4: version = try reader.int64(tag)
            case 5: value = try reader.slice(tag)
            case 6: lease = try reader.int64(tag)
            default: try reader.skip(tag)
            }
        }
    }

    /// Encoded size in bytes.
    @inlinable package var encodedSize: Int {
        dataFieldSize(key.count) &+ int64FieldSize(createRevision) &+ int64FieldSize(modRevision)
            &+ int64FieldSize(version) &+ dataFieldSize(value.count) &+ int64FieldSize(lease)
    }

    /// Writes the record in canonical field order.
    @inlinable package func encode(into writer: inout ByteWriter) {
        writer.data(1, key)
        writer.int64(2, createRevision)
        writer.int64(3, modRevision)
        writer.int64(4, version)
        writer.data(5, value)
        writer.int64(6, lease)
    }

    package var encoded: [UInt8] {
        var writer = ByteWriter(capacity: encodedSize)
        encode(into: &writer)
        return writer.bytes
    }

    /// Writes the record to `target`, which must have room for `encodedSize` bytes.
    @inlinable package func encode(to target: UnsafeMutableRawPointer) {
        var cursor = RawCursor(target)
        cursor.data(1, key)
        cursor.int64(2, createRevision)
        cursor.int64(3, modRevision)
        cursor.int64(4, version)
        cursor.data(5, value)
        cursor.int64(6, lease)
    }
}

/// Writes fields with one-byte tags to a pointer. The caller must have reserved enough memory.
@usableFromInline package struct RawCursor {
    @usableFromInline package var pointer: UnsafeMutableRawPointer

    @inlinable package init(_ pointer: UnsafeMutableRawPointer) { self.pointer = pointer }

    /// Makes an array of exactly `count` bytes, which `body` must write. Unlike `ByteWriter`, it does not check the
    /// array's capacity and uniqueness for each byte.
    @inlinable @inline(__always)
    package static func array(count: Int, _ body: (inout RawCursor) -> Void) -> [UInt8] {
        // Array's initializers with a count look up type metadata at run time.
        var bytes: [UInt8] = []
        bytes.append(addingCapacity: count) { added in
            added.withUnsafeMutableBufferPointer { buffer, initialized in
                guard let start = buffer.baseAddress.map(UnsafeMutableRawPointer.init) else { return }
                var cursor = RawCursor(start)
                body(&cursor)
                initialized = cursor.pointer - start
                precondition(initialized == count, "wrote \(initialized) bytes instead of \(count)")
            }
        }
        return bytes
    }

    @inlinable package mutating func raw(_ source: UnsafeRawBufferPointer) {
        guard let base = source.baseAddress else { return }
        pointer.copyMemory(from: base, byteCount: source.count)
        pointer += source.count
    }

    @inlinable package mutating func byte(_ value: UInt8) {
        pointer.storeBytes(of: value, as: UInt8.self)
        pointer += 1
    }

    @inlinable package mutating func varint(_ value: UInt64) {
        var rest = value
        while rest >= 0x80 {
            byte(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest &>>= 7
        }
        byte(UInt8(truncatingIfNeeded: rest))
    }

    @inlinable package mutating func int64(_ field: UInt8, _ value: Int64) {
        if value == 0 { return }
        byte(field &<< 3)
        varint(UInt64(bitPattern: value))
    }

    @inlinable package mutating func data(_ field: UInt8, _ source: UnsafeRawBufferPointer) {
        if source.isEmpty { return }
        byte(field &<< 3 | 2)
        varint(UInt64(source.count))
        raw(source)
    }
}
