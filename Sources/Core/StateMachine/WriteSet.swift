// Collects the keys that a branch of a transaction puts and deletes. A branch is refused if it puts a key twice, or
// puts a key that it also deletes.
//
// The rules are etcd's (server/etcdserver/api/v3rpc/key.go, checkIntervals), including their consequences:
// - The two branches of a nested transaction may put the same key, because only one of them runs.
// - The puts of a nested transaction are checked against the deletes of the same branch, of the enclosing branch
//   and of earlier nested transactions, but not against those of later ones.
// - Two deletes may overlap. Ranges are never checked.
// - A delete with an open end (range_end is one zero byte) overlaps nothing. etcd compares the zero byte as a key
//   here, so the interval is empty. Clients can therefore clear the store and put keys in one transaction.

import KVCodec

/// Bytes of a request as an element of a set. Must not outlive the request.
struct KeySlice: Hashable, Comparable {
    let bytes: UnsafeRawBufferPointer

    init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

    static func == (left: KeySlice, right: KeySlice) -> Bool {
        left.bytes.count == right.bytes.count && KeyRange.compare(left.bytes, right.bytes) == 0
    }

    static func < (left: KeySlice, right: KeySlice) -> Bool {
        KeyRange.compare(left.bytes, right.bytes) < 0
    }

    func hash(into hasher: inout Hasher) { hasher.combine(bytes: bytes) }
}

/// The puts and deletes of one branch, including everything nested in it.
struct WriteSet {
    private var puts: Set<KeySlice> = []
    private var deletedKeys: Set<KeySlice> = []
    private typealias Ranges = [(from: KeySlice, to: KeySlice)]
    /// Lists of half-open ranges. The ranges of a list are disjoint and ascending. Each list is more than twice as
    /// long as the next one, so many nested transactions cost no more than sorting their ranges once.
    private var deletedRanges: [Ranges] = []

    /// A branch with at most this many operations and no nested transaction is checked pair by pair, without sets.
    private static let pairwiseLimit = 16

    /// Checks one branch of the outermost transaction.
    ///
    /// - Throws: `duplicateKey`.
    static func checkTop(_ operations: [RequestOpView]) throws(ApplyError) {
        if operations.count < 2, !operations.contains(where: \.isTxn) { return }
        if operations.count <= pairwiseLimit, !operations.contains(where: \.isTxn) {
            return try checkPairs(operations)
        }
        _ = try WriteSet(operations)
    }

    private static func checkPairs(_ operations: [RequestOpView]) throws(ApplyError) {
        for (index, operation) in operations.enumerated() {
            guard case .put(let put) = operation else { continue }
            for (other, candidate) in operations.enumerated() {
                switch candidate {
                case .put(let second):
                    if other < index, KeySlice(second.key) == KeySlice(put.key) {
                        throw .duplicateKey
                    }
                case .deleteRange(let delete):
                    if !KeyRange.isOpenEnd(delete.rangeEnd),
                        KeyRange.contains(put.key, from: delete.key, rangeEnd: delete.rangeEnd)
                    {
                        throw .duplicateKey
                    }
                case .range, .txn, .none: break
                }
            }
        }
    }

    /// Collects the writes of a branch.
    ///
    /// - Throws: `duplicateKey`.
    private init(_ operations: [RequestOpView]) throws(ApplyError) {
        var ranges: Ranges = []
        for operation in operations {
            guard case .deleteRange(let delete) = operation else { continue }
            let from = KeySlice(delete.key)
            if delete.rangeEnd.isEmpty {
                deletedKeys.insert(from)
            } else if from < KeySlice(delete.rangeEnd) {
                ranges.append((from, KeySlice(delete.rangeEnd)))
            }
        }
        ranges.sort { $0.from < $1.from }
        add(Self.joined(ranges))

        for operation in operations {
            guard case .txn(let nested) = operation else { continue }
            let success = try WriteSet(nested.success)
            let failure = try WriteSet(nested.failure)
            for key in success.puts { try check(key) }
            for key in failure.puts { try check(key) }
            puts.formUnion(success.puts)
            puts.formUnion(failure.puts)
            addDeletes(of: success)
            addDeletes(of: failure)
        }

        // Hashing is most of the work, and a set that grows hashes its keys again.
        puts.reserveCapacity(puts.count + operations.count)
        for operation in operations {
            guard case .put(let put) = operation else { continue }
            if deletes(KeySlice(put.key)) || !puts.insert(KeySlice(put.key)).inserted { throw .duplicateKey }
        }
    }

    private func check(_ key: KeySlice) throws(ApplyError) {
        if puts.contains(key) || deletes(key) { throw .duplicateKey }
    }

    private func deletes(_ key: KeySlice) -> Bool {
        deletedKeys.contains(key) || deletedRanges.contains { Self.covers($0, key) }
    }

    private static func covers(_ ranges: Ranges, _ key: KeySlice) -> Bool {
        // Find the last range that starts at or before the key.
        var low = 0
        var high = ranges.count
        while low < high {
            let middle = (low + high) / 2
            if key < ranges[middle].from { high = middle } else { low = middle + 1 }
        }
        return low > 0 && key < ranges[low - 1].to
    }

    private mutating func addDeletes(of other: WriteSet) {
        deletedKeys.formUnion(other.deletedKeys)
        for ranges in other.deletedRanges { add(ranges) }
    }

    private mutating func add(_ ranges: Ranges) {
        if ranges.isEmpty { return }
        var added = ranges
        while let last = deletedRanges.last, last.count <= 2 * added.count {
            deletedRanges.removeLast()
            added = Self.merged(last, added)
        }
        deletedRanges.append(added)
    }

    private static func merged(_ one: Ranges, _ other: Ranges) -> Ranges {
        var merged: Ranges = []
        merged.reserveCapacity(one.count + other.count)
        var (left, right) = (0, 0)
        while left < one.count, right < other.count {
            if other[right].from < one[left].from {
                merged.append(other[right])
                right += 1
            } else {
                merged.append(one[left])
                left += 1
            }
        }
        merged.append(contentsOf: one[left...])
        merged.append(contentsOf: other[right...])
        return joined(merged)
    }

    /// Joins overlapping ranges. The input must be sorted by start.
    private static func joined(_ ranges: Ranges) -> Ranges {
        if ranges.count < 2 { return ranges }
        var joined: Ranges = []
        joined.reserveCapacity(ranges.count)
        for range in ranges {
            if let last = joined.last, range.from <= last.to {
                joined[joined.count - 1].to = Swift.max(last.to, range.to)
            } else {
                joined.append(range)
            }
        }
        return joined
    }
}

extension RequestOpView {
    /// True for a nested transaction.
    var isTxn: Bool {
        if case .txn = self { return true }
        return false
    }
}
