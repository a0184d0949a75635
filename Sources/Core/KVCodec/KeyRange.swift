// Keys and key ranges of requests (`key` and `range_end` in etcd api/etcdserverpb/rpc.proto).

import Glibc

/// The keys that `key` and `range_end` of a request select.
///
/// If `range_end` is empty: the single key. If it is one zero byte: every key from `key` on. Otherwise: the
/// half-open interval, which is empty when `range_end <= key`.
@usableFromInline package enum KeyRange {
    /// Compares keys as unsigned bytes. A prefix sorts before the longer key.
    @inlinable package static func compare(
        _ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer
    ) -> Int {
        let shared = Swift.min(left.count, right.count)
        if shared > 0, let a = left.baseAddress, let b = right.baseAddress {
            let order = memcmp(a, b, shared)
            if order != 0 { return Int(order) }
        }
        return left.count &- right.count
    }

    /// Whether `rangeEnd` means "every key from `key` on".
    @inlinable package static func isOpenEnd(_ rangeEnd: UnsafeRawBufferPointer) -> Bool {
        rangeEnd.count == 1 && rangeEnd[0] == 0
    }

    /// Whether the range selects `key`, by the rules above.
    @inlinable package static func contains(
        _ key: UnsafeRawBufferPointer, from: UnsafeRawBufferPointer,
        rangeEnd: UnsafeRawBufferPointer
    ) -> Bool {
        if rangeEnd.isEmpty { return compare(key, from) == 0 }
        if compare(key, from) < 0 { return false }
        return isOpenEnd(rangeEnd) || compare(key, rangeEnd) < 0
    }

    /// The range end that selects every key with this prefix: the prefix up to its last byte below 0xFF, with that
    /// byte increased by one. A single zero byte if there is no such byte.
    package static func prefixEnd(_ prefix: [UInt8]) -> [UInt8] {
        var end = prefix
        while let last = end.popLast() {
            if last < 0xFF {
                end.append(last &+ 1)
                return end
            }
        }
        return [0]
    }
}

extension [UInt8] {
    /// The order of keys. It is several times faster than `lexicographicallyPrecedes`.
    @inlinable package func precedes(_ other: [UInt8]) -> Bool {
        withUnsafeBytes { left in other.withUnsafeBytes { KeyRange.compare(left, $0) < 0 } }
    }
}

extension Array {
    /// The position of the first element that fails a test, by binary search. All that pass it must come first.
    @inlinable package func partitionPoint(_ isBefore: (Element) -> Bool) -> Int {
        var rest = indices
        while !rest.isEmpty {
            let middle = rest.lowerBound + rest.count / 2
            rest = isBefore(self[middle]) ? middle + 1..<rest.upperBound : rest.lowerBound..<middle
        }
        return rest.lowerBound
    }
}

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

/// A key in a set or dictionary. It hashes all its bytes at once, which is several times faster than an array's hash.
package struct HashedKey: Hashable, Sendable {
    package let bytes: [UInt8]

    @inlinable package init(_ bytes: UnsafeRawBufferPointer) { self.bytes = [UInt8](bytes) }

    @inlinable package init(bytes: [UInt8]) { self.bytes = bytes }

    @inlinable package func hash(into hasher: inout Hasher) { bytes.withUnsafeBytes { hasher.combine(bytes: $0) } }
}
