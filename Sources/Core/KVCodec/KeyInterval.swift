/// A half-open interval of keys that owns its bytes.
package struct KeyInterval: Hashable, Sendable {
    package var from: [UInt8]
    /// Nil for every key from `from` on.
    package var to: [UInt8]?

    /// The keys that a request selects (``KeyRange``).
    package init(_ key: [UInt8], _ rangeEnd: [UInt8] = []) {
        from = key
        to = rangeEnd.isEmpty ? Self.successor(of: key) : rangeEnd == [0] ? nil : rangeEnd
    }

    private static func successor(of key: [UInt8]) -> [UInt8] {
        var next: [UInt8] = []
        next.reserveCapacity(key.count + 1)
        next.append(contentsOf: key)
        next.append(0)
        return next
    }

    /// The keys that begin with a prefix.
    package init(prefix: [UInt8]) { self.init(prefix.isEmpty ? [0] : prefix, KeyRange.prefixEnd(prefix)) }

    /// The end in the form of a request.
    package var rangeEnd: [UInt8] { to ?? [0] }

    /// The keys that are in both; nil if there are none.
    package func intersection(_ other: KeyInterval) -> KeyInterval? {
        guard overlaps(other) else { return nil }
        var common = self
        if from.precedes(other.from) { common.from = other.from }
        if let end = other.to, endsAfter(end) { common.to = end }
        return common
    }

    package var isEmpty: Bool { !endsAfter(from) }

    package func contains(_ key: [UInt8]) -> Bool { !key.precedes(from) && endsAfter(key) }

    package func overlaps(_ other: KeyInterval) -> Bool {
        endsAfter(other.from) && other.endsAfter(from) && !isEmpty && !other.isEmpty
    }

    /// The smallest interval that contains both.
    package func joined(with other: KeyInterval) -> KeyInterval {
        var joined = self
        if other.from.precedes(from) { joined.from = other.from }
        if let to, other.endsAfter(to) { joined.to = other.to }
        return joined
    }

    private func endsAfter(_ key: [UInt8]) -> Bool { to.map(key.precedes) ?? true }
}
