import MoonraftKVCodec

/// Compares prefixes with keys and ranges, like `range_touches` in CLua.
package enum KeyMatch {
    package static func touches(_ key: [UInt8], _ rangeEnd: [UInt8], _ prefix: [UInt8]) -> Bool {
        if key.starts(with: prefix) { return true }
        if rangeEnd.isEmpty || prefix.precedes(key) { return false }
        return rangeEnd == [0] || prefix.precedes(rangeEnd)
    }

    /// Whether every key of the range is below the prefix, like `range_within` in CLua.
    static func within(_ key: [UInt8], _ rangeEnd: [UInt8], _ prefix: [UInt8]) -> Bool {
        guard key.starts(with: prefix) else { return false }
        if rangeEnd.isEmpty || prefix.isEmpty { return true }
        if rangeEnd == [0] { return prefix.allSatisfy { $0 == 0xFF } }
        let bound = KeyRange.prefixEnd(prefix)
        return bound == [0] || !bound.precedes(rangeEnd)
    }

    /// The first of these prefixes that has keys in common with one of the others.
    static func firstPrefix(of prefixes: [[UInt8]], overlapping others: [[UInt8]]) -> [UInt8]? {
        prefixes.first { prefix in others.contains { $0.starts(with: prefix) || prefix.starts(with: $0) } }
    }
}
