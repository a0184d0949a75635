// A set of keys, as the bounds of disjoint ranges that do not touch: start, end, start, end and so on, ascending. A key
// belongs to the set if the number of bounds at or before it is odd. The last range has no end if the number of bounds
// is odd. All bounds are in one block of memory, so a lookup allocates nothing.

import MoonraftKVCodec

/// A set of keys, made of ranges.
struct KeySpans: Equatable, Sendable {
    private var bytes: [UInt8] = []
    /// Where each bound ends in `bytes`.
    private var ends: [Int] = []

    /// The union of ranges that are valid permissions. They may overlap, and are joined where they touch.
    init(_ permissions: [AuthPermission]) {
        typealias Span = (from: [UInt8], end: [UInt8]?)
        let spans = permissions.map { permission -> Span in
            switch permission.rangeEnd {
            case []: (permission.key, permission.key + [0])
            case [0]: (permission.key, nil)
            default: (permission.key, permission.rangeEnd)
            }
        }.sorted { $0.from.precedes($1.from) }
        guard var open = spans.first else { return }
        for span in spans.dropFirst() {
            guard let end = open.end else { break }
            if end.precedes(span.from) {
                append(open.from)
                append(end)
                open = span
            } else if span.end.map({ end.precedes($0) }) ?? true {
                open.end = span.end
            }
        }
        append(open.from)
        if let end = open.end { append(end) }
    }

    private mutating func append(_ bound: [UInt8]) {
        bytes.append(contentsOf: bound)
        ends.append(bytes.count)
    }

    /// The ranges in ascending order, in the form of requests.
    var ranges: [(key: [UInt8], rangeEnd: [UInt8])] {
        let bounds = zip([0] + ends, ends).map { Array(bytes[$0..<$1]) } + [[0]]
        return stride(from: 0, to: ends.count, by: 2).map { (bounds[$0], bounds[$0 + 1]) }
    }

    /// Whether every key of a range belongs to the set. A range that selects nothing because its end is not after its
    /// start counts like its start alone, as in etcd.
    func covers(_ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer) -> Bool {
        bytes.withUnsafeBytes { bytes in
            ends.withUnsafeBufferPointer { ends in
                func bound(_ index: Int) -> UnsafeRawBufferPointer {
                    UnsafeRawBufferPointer(rebasing: bytes[(index == 0 ? 0 : ends[index - 1])..<ends[index]])
                }
                // Count the bounds at or before the first key of the range.
                var low = 0
                var high = ends.count
                while low < high {
                    let middle = (low + high) / 2
                    if Self.isAtOrBefore(bound(middle), key) { low = middle + 1 } else { high = middle }
                }
                if low % 2 == 0 { return false }
                if low == ends.count || rangeEnd.isEmpty { return true }
                return !KeyRange.isOpenEnd(rangeEnd) && KeyRange.compare(rangeEnd, bound(low)) <= 0
            }
        }
    }

    /// No key is empty, so a range that starts with the empty key starts with the first possible key: one zero byte.
    private static func isAtOrBefore(_ bound: UnsafeRawBufferPointer, _ key: UnsafeRawBufferPointer) -> Bool {
        key.isEmpty ? KeyRange.isOpenEnd(bound) : KeyRange.compare(bound, key) <= 0
    }
}
