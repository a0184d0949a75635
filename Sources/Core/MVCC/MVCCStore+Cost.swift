// Predicts from the index what an operation would cost, without reading a record.

import MoonraftKVCodec

/// The work of operations on the store.
package struct OperationCost: Equatable, Sendable {
    /// One step is the visit of one key in the index, about 20 ns.
    package var steps = 0
    /// The size of the keys and values that they return.
    package var responseBytes = 0

    /// The steps of a search in the index, of reading a record, and of a write.
    package static let searchSteps = 16
    package static let recordSteps = 16
    package static let writeSteps = 32
    /// The bytes that are copied and verified in one step.
    package static let bytesPerStep = 64
    static let leafSteps = 4
    static let sortSteps = 4

    package init(steps: Int = 0, responseBytes: Int = 0) {
        self.steps = steps
        self.responseBytes = responseBytes
    }

    package static func += (left: inout Self, right: Self) {
        left.steps += right.steps
        left.responseBytes += right.responseBytes
    }
}

/// What a walk through a range meets.
private struct Extent {
    /// What is added up for each key.
    enum Size { case nothing, keyLength, key, record }

    var leaves = 0
    /// The keys that the walk examines. At an old revision these include the deleted ones.
    var entries = 0
    var keys = 0
    var bytes = 0
    var largestBytes = 0

    var walkSteps: Int { OperationCost.searchSteps + leaves * OperationCost.leafSteps + entries }

    /// The fields of a record besides its key and value.
    private static let overheadBytes = 32

    mutating func add(_ place: LeafPlace, at revision: Int64?, _ size: Size) {
        if size == .keyLength {
            keys += 1
            bytes += place.leaf.keyLength(place.position)
            return
        }
        let entry = place.entry
        var count = Int(entry.recordSize)
        if let revision, entry.modMain > revision {
            let position = entry.older.count(upTo: revision)
            guard position > 0, !entry.older[position - 1].isTombstone else { return }
            count = place.leaf.keyLength(place.position) + Self.overheadBytes + entry.older[position - 1].valueLength
        } else if !entry.isLive {
            return
        }
        if size == .key { count = place.leaf.keyLength(place.position) + Self.overheadBytes }
        keys += 1
        bytes += count
        largestBytes = max(largestBytes, count)
    }
}

extension MVCCStore {
    /// The cost of a range. Like the other estimates, it stops counting soon after `maxSteps`, and takes the read lock.
    package func cost(of query: RangeQuery, maxSteps: Int) -> OperationCost {
        // A named revision is an old one after the next write.
        let revision = query.revision > 0 ? query.revision : nil
        if query.countOnly && revision == nil { return OperationCost(steps: 2 * OperationCost.searchSteps) }
        // Only at the current revision does the index know the count without a walk.
        let maxKeys = revision == nil ? query.fetchLimit ?? .max : .max
        let readsAllRecords = query.sortTarget == SortTarget.value || (!query.isPlain && revision != nil)
        let size: Extent.Size = query.keysOnly && revision == nil && !readsAllRecords ? .key : .record
        let extent = extent(query.key, query.rangeEnd, at: revision, size, maxKeys: maxKeys, maxSteps: maxSteps)
        if query.countOnly { return OperationCost(steps: extent.walkSteps) }

        let returned = query.limit > 0 ? min(extent.keys, Int(clamping: query.limit)) : extent.keys
        let returnedBytes = min(extent.bytes, returned * extent.largestBytes)
        var steps = extent.walkSteps + (query.isPlain ? 0 : extent.keys * OperationCost.sortSteps)
        steps += (readsAllRecords ? extent.keys : size == .key ? 0 : returned) * OperationCost.recordSteps
        steps += (readsAllRecords ? extent.bytes : returnedBytes) / OperationCost.bytesPerStep
        return OperationCost(steps: steps, responseBytes: returnedBytes)
    }

    /// The steps of a comparison of a transaction that holds for all its keys.
    package func steps(of compare: CompareView, maxSteps: Int) -> Int {
        guard compare.target == CompareTarget.value else {
            if compare.rangeEnd.isEmpty { return OperationCost.searchSteps }
            return extent(compare.key, compare.rangeEnd, .nothing, maxSteps: maxSteps).walkSteps
        }
        let extent = extent(compare.key, compare.rangeEnd, .record, maxSteps: maxSteps)
        return extent.walkSteps + extent.keys * OperationCost.recordSteps + extent.bytes / OperationCost.bytesPerStep
    }

    /// The bytes that a put adds to the index, and whether it creates its key.
    package func indexGrowth(ofPut key: UnsafeRawBufferPointer) -> (bytes: Int, createsKey: Bool) {
        let keyOverheadBytes = 48
        return reading {
            let keyBytes = keyOverheadBytes + key.count
            guard let entry = index.find(key) else { return (keyBytes, true) }
            let versionBytes = entry.older.appendCost + (entry.older.isEmpty ? KeyEntry.historyAddressBytes : 0)
            // A deleted key that is created again keeps the memory that the next compaction would have freed.
            return entry.isLive ? (versionBytes, false) : (max(versionBytes, keyBytes), true)
        }
    }

    /// The steps in which a delete finds its keys, and the number and length of these keys. Deleted keys cost steps until
    /// they are compacted.
    package func search(for delete: DeleteRangeRequestView) -> (steps: Int, keys: Int, keyBytes: Int) {
        if delete.rangeEnd.isEmpty { return (OperationCost.searchSteps, 1, delete.key.count) }
        let extent = extent(delete.key, delete.rangeEnd, .keyLength, maxSteps: .max)
        return (extent.walkSteps - extent.entries, extent.keys, extent.bytes)
    }

    /// - Parameter revision: nil for the current one.
    private func extent(
        _ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer, at revision: Int64? = nil,
        _ size: Extent.Size, maxKeys: Int = .max, maxSteps: Int
    ) -> Extent {
        reading {
            var extent = Extent()
            var (place, found) = index.lowerBound(key)
            if rangeEnd.isEmpty {
                if found { extent.add(place, at: revision, size) }
                return extent
            }
            let isOpen = KeyRange.isOpenEnd(rangeEnd)
            if !isOpen && KeyRange.compare(rangeEnd, key) <= 0 { return extent }
            while extent.keys < maxKeys, extent.walkSteps <= maxSteps {
                let leaf = place.leaf
                let end = isOpen ? leaf.count : leaf.lowerBound(rangeEnd).place.position
                var bits = revision == nil ? leaf.live : IndexLeaf.lowBits(leaf.count)
                bits &= IndexLeaf.lowBits(end) & ~IndexLeaf.lowBits(place.position)
                extent.leaves += 1
                extent.entries += bits.nonzeroBitCount
                if size == .nothing { extent.keys += bits.nonzeroBitCount }
                while size != .nothing, bits != 0, extent.keys < maxKeys {
                    place.position = bits.trailingZeroBitCount
                    bits &= bits - 1
                    extent.add(place, at: revision, size)
                }
                guard end == leaf.count, let next = leaf.next else { break }
                place = LeafPlace(leaf: next, position: 0)
            }
            return extent
        }
    }
}
