import MoonraftKVCodec

/// What a script has read from a key or a range. It must still be true when the script's command is applied.
package struct TrackedRead: Hashable, Sendable {
    package enum Expectation: Hashable, Sendable {
        /// The range has this many keys, and none was written after the revision. So it is what it was then.
        case unchanged(keys: Int, since: Int64)
        case keys(Int)
        case keysAtLeast(Int)
        /// The range has this many keys, and this many bytes of keys and values.
        case size(keys: Int, bytes: Int)
        /// The key has this value. The script has read it from a write that was not applied yet.
        case value([UInt8])
        /// The lease has this many keys in the range, and none of them was written after the revision.
        case leased(Int64, keys: Int, since: Int64)
    }

    package var key: [UInt8]
    /// As in requests (`KeyRange`).
    package var rangeEnd: [UInt8]
    package var expectation: Expectation

    package init(_ key: [UInt8], _ rangeEnd: [UInt8] = [], _ expectation: Expectation) {
        self.key = key
        self.rangeEnd = rangeEnd
        self.expectation = expectation
    }

    package func hash(into hasher: inout Hasher) {
        hasher.combine(HashedKey(bytes: key))
        // A single key has few different reads.
        if rangeEnd.isEmpty { return }
        hasher.combine(HashedKey(bytes: rangeEnd))
        hasher.combine(expectation)
    }

    /// The writes that can cause a conflict, for reservations.
    package var interval: KeyInterval {
        if case .leased(let lease, _, _) = expectation { KeyInterval(lease: lease) } else { KeyInterval(key, rangeEnd) }
    }

    func encode(into writer: inout ByteWriter) {
        let (kind, keys, number): (Int64, Int, Int64) =
            switch expectation {
            case .unchanged(let keys, let revision): (1, keys, revision)
            case .keys(let keys): (2, keys, 0)
            case .keysAtLeast(let keys): (3, keys, 0)
            case .size(let keys, let bytes): (4, keys, Int64(bytes))
            case .value: (5, 0, 0)
            case .leased(_, let keys, let revision): (6, keys, revision)
            }
        writer.int64(1, kind)
        writer.data(2, key)
        writer.data(3, rangeEnd)
        writer.int64(4, Int64(keys))
        writer.int64(5, number)
        if case .value(let value) = expectation { writer.data(6, value) }
        if case .leased(let lease, _, _) = expectation { writer.int64(7, lease) }
    }
}
