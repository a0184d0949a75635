// Finds the watchers of a changed key with a hash table for single keys and an interval tree for ranges. Watchers
// of the same range share a group, so an event is encoded only once for all of them.

import MoonraftKVCodec

/// Identifies a watcher. It is not valid after its removal.
package struct WatcherToken: Hashable, Sendable {
    fileprivate var slot: UInt32
    fileprivate var generation: UInt32
}

/// The part of a group that the table and the tree need. They are not generic, because another module's generic code is
/// not specialized, and would look its types up at every node.
package class WatchedRange {
    /// The key and range end as the watchers gave them. This object owns the memory.
    package final var key: UnsafeRawBufferPointer { .init(start: memory, count: Int(keyLength)) }
    package final var rangeEnd: UnsafeRawBufferPointer { .init(start: memory + Int(keyLength), count: Int(endLength)) }
    private let keyLength: UInt32
    private let endLength: UInt32
    private let memory: UnsafeMutableRawPointer

    init(_ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer) {
        memory = .allocate(byteCount: max(1, key.count + rangeEnd.count), alignment: 1)
        if let base = key.baseAddress { memory.copyMemory(from: base, byteCount: key.count) }
        if let base = rangeEnd.baseAddress {
            (memory + key.count).copyMemory(from: base, byteCount: rangeEnd.count)
        }
        keyLength = UInt32(key.count)
        endLength = UInt32(rangeEnd.count)
    }

    deinit { memory.deallocate() }
}

/// All watchers of the same key or range.
package final class WatcherGroup<Watcher>: WatchedRange {
    package fileprivate(set) var watchers: [Watcher] = []
    /// Free for the user of the index, to find its own data about this group without a search.
    package var mark = 0
    fileprivate var slots: [UInt32] = []
}

/// Watchers by key and range. Used by one thread. The order of the results depends only on the order of the calls.
package final class WatcherIndex<Watcher> {
    package typealias Group = WatcherGroup<Watcher>

    private struct Slot {
        var group: Group?
        var position: UInt32 = 0
        var generation: UInt32 = 0
    }

    private var slots: [Slot] = []
    private var freeSlots: [Int] = []
    private var points: PointTable
    private var ranges: RangeTree
    /// Number of current watchers.
    package private(set) var watcherCount = 0
    /// Number of different keys and ranges that are watched.
    package var groupCount: Int { points.count + ranges.count }

    /// All watchers, in no particular order.
    package var watchers: [Watcher] { slots.compactMap { $0.group?.watchers[Int($0.position)] } }

    /// - Parameter seed: prevents clients from choosing keys with colliding hashes. Any value works.
    package init(seed: UInt64 = 0) {
        points = PointTable(seed: seed)
        ranges = RangeTree(seed: seed)
    }

    /// Adds a watcher for what `key` and `rangeEnd` select (see `KeyRange`). An empty range is accepted but never
    /// matches.
    package func add(
        key: UnsafeRawBufferPointer, rangeEnd: UnsafeRawBufferPointer, _ watcher: Watcher
    ) -> WatcherToken {
        func make() -> WatchedRange { Group(key, rangeEnd) }
        let range = rangeEnd.isEmpty ? points.findOrInsert(key, make) : ranges.findOrInsert(key, rangeEnd, make)
        let group = unsafeDowncast(range, to: Group.self)
        let slot = freeSlots.popLast() ?? slots.count
        if slot == slots.count { slots.append(Slot()) }
        slots[slot].group = group
        slots[slot].position = UInt32(group.watchers.count)
        group.watchers.append(watcher)
        group.slots.append(UInt32(slot))
        watcherCount += 1
        return WatcherToken(slot: UInt32(slot), generation: slots[slot].generation)
    }

    /// Removes a watcher; nil when it has been removed already.
    @discardableResult
    package func remove(_ token: WatcherToken) -> Watcher? {
        guard let group = group(of: token) else { return nil }
        let position = Int(slots[Int(token.slot)].position)
        let last = group.watchers.count - 1
        group.watchers.swapAt(position, last)
        group.slots.swapAt(position, last)
        slots[Int(group.slots[position])].position = UInt32(position)
        let watcher = group.watchers.removeLast()
        group.slots.removeLast()
        slots[Int(token.slot)].group = nil
        slots[Int(token.slot)].generation &+= 1
        freeSlots.append(Int(token.slot))
        watcherCount -= 1
        if group.watchers.isEmpty {
            if group.rangeEnd.isEmpty { points.remove(group.key) } else { ranges.remove(group) }
        }
        return watcher
    }

    /// The group of a watcher; nil when the watcher has been removed.
    package func group(of token: WatcherToken) -> Group? {
        guard slots.indices.contains(Int(token.slot)),
            slots[Int(token.slot)].generation == token.generation
        else { return nil }
        return slots[Int(token.slot)].group
    }

    /// Whether anybody watches `key`.
    package func matches(_ key: UnsafeRawBufferPointer) -> Bool {
        var isWatched = false
        forEachGroup(matching: key) { _ in isWatched = true }
        return isWatched
    }

    /// Visits the groups that match `key`: first the single key, then ranges by begin and end. `body` must not add
    /// or remove watchers.
    @inline(__always)
    package func forEachGroup(
        matching key: UnsafeRawBufferPointer, _ body: (Group) -> Void
    ) {
        if points.count > 0, let group = points.find(key) { body(unsafeDowncast(group, to: Group.self)) }
        if ranges.count > 0 { ranges.forEach(matching: key) { body(unsafeDowncast($0, to: Group.self)) } }
    }
}

/// A hash table with open addressing and linear probing. Removing an element closes the gap, so there are no
/// markers for deleted cells.
struct PointTable {
    private struct Cell {
        var hash: UInt64
        var group: WatchedRange?
    }

    private var cells: [Cell]
    private let seed: UInt64
    private(set) var count = 0

    init(seed: UInt64) {
        self.seed = seed
        cells = Array(repeating: Cell(hash: 0, group: nil), count: 16)
    }

    private func hash(_ key: UnsafeRawBufferPointer) -> UInt64 {
        var hash = seed ^ (UInt64(key.count) &* 0x9E37_79B9_7F4A_7C15)
        var position = 0
        while position &+ 8 <= key.count {
            mix(&hash, key.loadUnaligned(fromByteOffset: position, as: UInt64.self).littleEndian)
            position &+= 8
        }
        var tail: UInt64 = 0
        while position < key.count {
            tail = tail &<< 8 | UInt64(key[position])
            position &+= 1
        }
        mix(&hash, tail)
        return hash
    }

    @inline(__always) private func mix(_ hash: inout UInt64, _ word: UInt64) {
        let product = (hash ^ word).multipliedFullWidth(by: 0xD6E8_FEB8_6659_FD93 ^ seed | 1)
        hash = product.high ^ product.low ^ (word &>> 29)
    }

    /// The cell that contains the key, or the empty cell for it.
    private func cell(_ key: UnsafeRawBufferPointer, _ hash: UInt64) -> Int {
        let mask = cells.count - 1
        var position = Int(truncatingIfNeeded: hash) & mask
        while let group = cells[position].group {
            if cells[position].hash == hash, KeyRange.compare(group.key, key) == 0 { break }
            position = (position + 1) & mask
        }
        return position
    }

    func find(_ key: UnsafeRawBufferPointer) -> WatchedRange? {
        cells[cell(key, hash(key))].group
    }

    mutating func findOrInsert(_ key: UnsafeRawBufferPointer, _ makeGroup: () -> WatchedRange) -> WatchedRange {
        if (count + 1) * 4 > cells.count * 3 { widen() }
        let hash = hash(key)
        let position = cell(key, hash)
        if let group = cells[position].group { return group }
        let group = makeGroup()
        cells[position] = Cell(hash: hash, group: group)
        count += 1
        return group
    }

    mutating func remove(_ key: UnsafeRawBufferPointer) {
        let mask = cells.count - 1
        var gap = cell(key, hash(key))
        if cells[gap].group == nil { return }
        let removed = cells[gap].group
        cells[gap].group = nil
        count -= 1
        // Move up the cells after the gap, unless they are already at or after their home position.
        var position = (gap + 1) & mask
        while cells[position].group != nil {
            let home = Int(truncatingIfNeeded: cells[position].hash) & mask
            if (position - home) & mask >= (position - gap) & mask {
                cells.swapAt(gap, position)
                gap = position
            }
            position = (position + 1) & mask
        }
        // `key` may point into the group's memory.
        withExtendedLifetime(removed) {}
    }

    private mutating func widen() {
        let old = cells
        cells = Array(repeating: Cell(hash: 0, group: nil), count: old.count * 2)
        for moved in old {
            guard let group = moved.group else { continue }
            cells[cell(group.key, moved.hash)] = moved
        }
    }
}
