#if canImport(Glibc)
    import Glibc
#endif

/// Compares prefixes with keys and ranges, like `range_touches` in CLua.
package enum KeyMatch {
    package static func touches(_ key: [UInt8], _ rangeEnd: [UInt8], _ prefix: [UInt8]) -> Bool {
        if hasPrefix(key, prefix) { return true }
        if rangeEnd.isEmpty || prefix.lexicographicallyPrecedes(key) { return false }
        return rangeEnd == [0] || prefix.lexicographicallyPrecedes(rangeEnd)
    }

    /// Whether every key of the range is below the prefix, like `range_within` in CLua.
    static func within(_ key: [UInt8], _ rangeEnd: [UInt8], _ prefix: [UInt8]) -> Bool {
        guard hasPrefix(key, prefix) else { return false }
        if rangeEnd.isEmpty || prefix.isEmpty { return true }
        if rangeEnd == [0] { return prefix.allSatisfy { $0 == 0xFF } }
        let bound = successor(prefix)
        return bound == [0] || !bound.lexicographicallyPrecedes(rangeEnd)
    }

    package static func hasPrefix(_ key: [UInt8], _ prefix: [UInt8]) -> Bool {
        key.withUnsafeBytes { hasPrefix($0, prefix) }
    }

    package static func hasPrefix(_ key: UnsafeRawBufferPointer, _ prefix: [UInt8]) -> Bool {
        guard key.count >= prefix.count else { return false }
        return prefix.withUnsafeBytes { prefix in
            guard let a = key.baseAddress, let b = prefix.baseAddress else { return prefix.isEmpty }
            return memcmp(a, b, prefix.count) == 0
        }
    }

    /// The end of the range of all keys with a prefix, which can be empty.
    package static func end(ofPrefix prefix: [UInt8]) -> [UInt8] { prefix.isEmpty ? [0] : successor(prefix) }

    /// The end of the range of all keys with a prefix, which is not empty.
    static func successor(_ prefix: [UInt8]) -> [UInt8] {
        var end = prefix
        while let last = end.popLast() {
            if last < 0xFF {
                end.append(last + 1)
                return end
            }
        }
        return [0]
    }
}
