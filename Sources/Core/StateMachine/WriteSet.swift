// Collects the keys that a branch of a transaction puts and deletes. A branch is rejected if it puts a key twice, or
// puts a key that it also deletes.
//
// The rules are etcd's (server/etcdserver/api/v3rpc/key.go, checkIntervals), including their consequences:
// - The two branches of a nested transaction may put the same key, because only one of them runs.
// - The puts of a nested transaction are checked against the deletes of the same branch, of the enclosing branch
//   and of earlier nested transactions, but not against those of later ones.
// - Two deletes may overlap. Ranges are never checked.
// - A delete with an open end (range_end is one zero byte) overlaps nothing. etcd compares the zero byte as a key
//   here, so the interval is empty. Clients can therefore clear the store and put keys in one transaction.

import MoonraftKVCodec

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

/// Finds overlapping writes in a branch of a transaction, including everything nested in it.
///
/// It sorts the keys of all puts once. Each write then covers an interval of their positions. A walk through the branch
/// adds these intervals to a counter for each position, and a put must find its own counter at zero.
struct WriteSet {
    /// The writes of a branch, in the order in which they are checked.
    private struct Branch {
        var deletes: [DeleteRangeRequestView] = []
        /// The two branches of each nested transaction. The one with fewer writes is first.
        var nested: [(smaller: Branch, larger: Branch)] = []
        var puts: [KeySlice] = []
        /// Includes the writes of nested transactions.
        var count = 0

        /// Also appends the keys of all puts to `keys`.
        init(_ operations: [RequestOpView], _ keys: inout [KeySlice]) {
            for operation in operations {
                switch operation {
                case .put(let put): puts.append(KeySlice(put.key))
                case .deleteRange(let delete): deletes.append(delete)
                case .txn(let txn):
                    let success = Branch(txn.success, &keys)
                    let failure = Branch(txn.failure, &keys)
                    nested.append(success.count <= failure.count ? (success, failure) : (failure, success))
                    count += success.count + failure.count
                case .range, .none: break
                }
            }
            count += puts.count + deletes.count
            keys += puts
        }
    }

    /// The keys of all puts, ascending. Of equal keys, only the first position is used.
    private var keys: [KeySlice] = []
    /// A Fenwick tree. The sum up to a position is the number of writes that cover its key.
    private var tree: [Int32] = []
    /// The intervals of all writes so far.
    private var writes: [Range<Int>] = []
    /// How often an interval was added or removed. Each time takes a logarithmic number of steps.
    private(set) var updates = 0

    /// Checks one branch of the outermost transaction.
    ///
    /// - Throws: `duplicateKey`.
    static func checkTop(_ operations: [RequestOpView]) throws(ApplyError) {
        if operations.count < 2, !operations.contains(where: \.isTxn) { return }
        _ = try WriteSet(operations)
    }

    /// Checks a branch.
    ///
    /// - Throws: `duplicateKey`.
    init(_ operations: [RequestOpView]) throws(ApplyError) {
        let branch = Branch(operations, &keys)
        if keys.isEmpty { return }
        keys.sort()
        tree = [Int32](repeating: 0, count: keys.count + 1)
        try check(branch)
    }

    private mutating func check(_ branch: Branch) throws(ApplyError) {
        for delete in branch.deletes {
            let first = position(KeySlice(delete.key))
            if !delete.rangeEnd.isEmpty {
                record(first..<max(first, position(KeySlice(delete.rangeEnd))))
            } else if first < keys.count, keys[first] == KeySlice(delete.key) {
                record(first..<first + 1)
            }
        }
        for (smaller, larger) in branch.nested {
            // Only one of the two runs, so the first is hidden while the second is checked. A write is hidden at most
            // log n times, because it is in the smaller half each time.
            let start = writes.count
            try check(smaller)
            let hidden = start..<writes.count
            for index in hidden { cover(writes[index], -1) }
            try check(larger)
            for index in hidden { cover(writes[index], 1) }
        }
        for key in branch.puts {
            let position = position(key)
            if isCovered(position) { throw .duplicateKey }
            record(position..<position + 1)
        }
    }

    /// The position of the first key that is not before `key`.
    private func position(_ key: KeySlice) -> Int {
        var low = 0
        var high = keys.count
        while low < high {
            let middle = (low + high) / 2
            if keys[middle] < key { low = middle + 1 } else { high = middle }
        }
        return low
    }

    private mutating func record(_ interval: Range<Int>) {
        writes.append(interval)
        cover(interval, 1)
    }

    private mutating func cover(_ interval: Range<Int>, _ change: Int32) {
        updates += 1
        add(change, from: interval.lowerBound)
        add(-change, from: interval.upperBound)
    }

    private mutating func add(_ change: Int32, from position: Int) {
        var node = position + 1
        while node < tree.count {
            tree[node] += change
            node += node & -node
        }
    }

    private func isCovered(_ position: Int) -> Bool {
        var node = position + 1
        var sum = Int32(0)
        while node > 0 {
            sum += tree[node]
            node -= node & -node
        }
        return sum > 0
    }
}

extension RequestOpView {
    /// True for a nested transaction.
    var isTxn: Bool {
        if case .txn = self { return true }
        return false
    }
}
