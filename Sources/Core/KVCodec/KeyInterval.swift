/// A half-open interval of keys that owns its bytes.
package struct KeyInterval: Hashable, Sendable {
    package var from: [UInt8]
    /// Nil for every key from `from` on.
    package var to: [UInt8]?

    /// The keys that a request selects (``KeyRange``).
    package init(_ key: [UInt8], _ rangeEnd: [UInt8] = []) {
        from = key
        to = rangeEnd == [0] ? nil : rangeEnd.isEmpty ? key + [0] : rangeEnd
    }

    package var isEmpty: Bool { !endsAfter(from) }

    package func contains(_ key: [UInt8]) -> Bool { !Self.precedes(key, from) && endsAfter(key) }

    package func overlaps(_ other: KeyInterval) -> Bool {
        endsAfter(other.from) && other.endsAfter(from) && !isEmpty && !other.isEmpty
    }

    private func endsAfter(_ key: [UInt8]) -> Bool { to.map { Self.precedes(key, $0) } ?? true }

    private static func precedes(_ left: [UInt8], _ right: [UInt8]) -> Bool {
        left.withUnsafeBytes { left in right.withUnsafeBytes { KeyRange.compare(left, $0) < 0 } }
    }
}
