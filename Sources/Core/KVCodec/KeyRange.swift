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
