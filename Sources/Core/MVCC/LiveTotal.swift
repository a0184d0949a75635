import MoonraftKVCodec

/// The number of live keys in some part of the store, and the bytes of these keys and their values.
package struct LiveTotal: Equatable, Sendable {
    package var keys: Int
    package var bytes: Int

    @inline(__always) package init(keys: Int = 0, bytes: Int = 0) {
        self.keys = keys
        self.bytes = bytes
    }

    @inline(__always) package static func &+ (left: Self, right: Self) -> Self {
        Self(keys: left.keys &+ right.keys, bytes: left.bytes &+ right.bytes)
    }

    @inline(__always) package static func &- (left: Self, right: Self) -> Self {
        Self(keys: left.keys &- right.keys, bytes: left.bytes &- right.bytes)
    }

    @inline(__always) package static func &+= (left: inout Self, right: Self) { left = left &+ right }
    @inline(__always) package static func &-= (left: inout Self, right: Self) { left = left &- right }
}

extension KeyMetadata {
    /// The length of the value. It follows from the size of the record, whose other fields are known.
    @inline(__always) package func valueLength(keyLength: Int) -> Int {
        let field =
            recordSize &- dataFieldSize(keyLength) &- int64FieldSize(createRevision) &- int64FieldSize(modRevision)
            &- int64FieldSize(version) &- int64FieldSize(lease)
        if field <= 0 { return 0 }
        // The field is a tag, the length as a varint, and the value. An empty value has no field.
        let length = field &- 1 &- varintSize(UInt64(truncatingIfNeeded: field &- 1 &- varintSize(UInt64(field))))
        return max(0, length)
    }
}
