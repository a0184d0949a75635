// The key index: a B+tree that maps keys to their newest version. Each inner node has the number and the bytes of the
// live keys below every child, so the total of any range takes one path for each of its ends.
//
// Why our own: the available collections need 150–180 bytes for a key of 42 bytes, and 1–2 µs per insert. Our leaves
// store only what distinguishes a key from its neighbour (IndexLeaf.swift). Readers hold the store's read lock and the
// writer its write lock; the index itself does not lock.
//
// Deleted keys stay in the tree until compaction removes them, because reads at older revisions still need them.
// The totals only include live keys.

import MoonraftKVCodec

/// The ordered index of all keys.
final class KeyIndex {
    static let maxDepth = 16
    /// Two neighbouring leaves are merged if they have at most this many entries in total.
    static let joinLimit = 48

    var root: IndexNode
    /// Number of inner levels above the leaves.
    var depth = 0
    var arena: KeyArena
    var nodes: NodePool
    /// The live keys.
    var liveTotal = LiveTotal()
    var liveCount: Int { liveTotal.keys }
    /// The sum of the checksums of the live keys' records.
    var liveHash: UInt64 = 0
    /// Number of keys, including deleted ones.
    var entryCount = 0
    /// Number of older versions of all keys.
    var olderCount = 0
    /// The sum of ``KeyEntry/tombstoneBytes``.
    var tombstoneBytes = 0
    /// The path of the last `locate`: the inner nodes from the root down, and the child taken in each.
    let pathNodes: UnsafeMutablePointer<IndexNode>
    let pathChildren: UnsafeMutablePointer<Int>
    /// The last leaf of the tree, if the path leads to it. Adding or removing a node must clear it.
    var lastLeafOnPath: IndexLeaf?

    init(chunkBytes: Int) {
        arena = KeyArena(chunkBytes: chunkBytes)
        nodes = NodePool(chunkBytes: chunkBytes)
        root = nodes.make(isLeaf: true)
        pathNodes = .allocate(capacity: Self.maxDepth)
        pathNodes.initialize(repeating: root, count: Self.maxDepth)
        pathChildren = .allocate(capacity: Self.maxDepth)
        pathChildren.initialize(repeating: 0, count: Self.maxDepth)
    }

    deinit {
        releaseBlocks(below: root)
        pathNodes.deallocate()
        pathChildren.deallocate()
    }

    /// Bytes allocated from the system.
    var memoryBytes: Int { arena.reservedBytes + nodes.reservedBytes }
    /// Bytes and nodes in use.
    var usage: (arenaBytes: Int, nodes: Int) { (arena.usedBytes + arena.bodyBytes, nodes.nodesInUse) }

    // MARK: Reading

    /// The entry of `key`, even if it is a tombstone.
    @inline(__always) func find(_ key: UnsafeRawBufferPointer) -> KeyEntry? {
        let place = lowerBound(key)
        return place.found ? place.place.entry : nil
    }

    /// The position of the first key >= `key`. It may be equal to the leaf's count.
    @inline(__always)
    func lowerBound(_ key: UnsafeRawBufferPointer) -> (place: LeafPlace, found: Bool) {
        var node = root
        var level = depth
        while level > 0 {
            node = node.child(node.childPosition(key))
            level &-= 1
        }
        return IndexLeaf(node).lowerBound(key)
    }

    /// The number of live keys < `key`.
    func liveRank(_ key: UnsafeRawBufferPointer) -> Int {
        var rank = 0
        var node = root
        var level = depth
        while level > 0 {
            let child = node.childPosition(key)
            let counts = node.totals
            for position in 0..<child { rank &+= counts[position].keys }
            node = node.child(child)
            level &-= 1
        }
        let place = IndexLeaf(node).lowerBound(key).place
        return rank &+ (place.leaf.live & IndexLeaf.lowBits(place.position)).nonzeroBitCount
    }

    /// The number of live keys that `key` and `rangeEnd` select (see `KeyRange`).
    func liveCount(_ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer) -> Int {
        if rangeEnd.isEmpty { return find(key)?.isLive == true ? 1 : 0 }
        let end = rangeEnd.count == 1 && rangeEnd[0] == 0 ? liveCount : liveRank(rangeEnd)
        return max(0, end &- liveRank(key))
    }

    /// The total of the live keys that `key` and `rangeEnd` select. Reads the entries of at most two leaves.
    func liveTotal(_ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer) -> LiveTotal {
        if rangeEnd.isEmpty { return find(key)?.total(keyLength: key.count) ?? LiveTotal() }
        let isOpen = rangeEnd.count == 1 && rangeEnd[0] == 0
        if !isOpen && KeyRange.compare(rangeEnd, key) <= 0 { return LiveTotal() }
        return (isOpen ? liveTotal : totalBelow(rangeEnd)) &- totalBelow(key)
    }

    /// The total of the live keys < `key`.
    private func totalBelow(_ key: UnsafeRawBufferPointer) -> LiveTotal {
        var total = LiveTotal()
        var node = root
        var level = depth
        while level > 0 {
            let child = node.childPosition(key)
            let totals = node.totals
            for position in 0..<child { total &+= totals[position] }
            node = node.child(child)
            level &-= 1
        }
        let place = IndexLeaf(node).lowerBound(key).place
        return total &+ place.leaf.total(0..<place.position)
    }

    // MARK: Writing

    /// Finds `key` and records the path for the write that follows.
    @inline(__always) func locate(_ key: UnsafeRawBufferPointer) -> (place: LeafPlace, found: Bool) {
        // Keys that arrive in ascending order all take the same path.
        if let result = lastLeafOnPath?.lowerBound(key), result.found || result.place.position > 0 { return result }
        var node = root
        var level = 0
        while level < depth {
            let child = node.childPosition(key)
            pathNodes[level] = node
            pathChildren[level] = child
            node = node.child(child)
            level &+= 1
        }
        let result = IndexLeaf(node).lowerBound(key)
        lastLeafOnPath = result.place.leaf.next == nil ? result.place.leaf : nil
        return result
    }

    /// Writes a new version to an existing entry. The current path must lead to it.
    func replace(
        _ place: LeafPlace, revision: Revision, create: Int64, version: Int64, lease: Int64,
        recordSize: Int, checksum: UInt32 = 0
    ) {
        let old = place.entry
        var entry = KeyEntry(
            revision: revision, create: create, version: version, lease: lease, recordSize: recordSize,
            checksum: checksum)
        liveHash &+= UInt64(checksum) &- UInt64(old.checksum)
        let keyLength = place.leaf.keyLength(place.position)
        let delta = entry.total(keyLength: keyLength) &- old.total(keyLength: keyLength)
        if !old.isLive { tombstoneBytes &-= old.tombstoneBytes }
        entry.older = old.older
        entry.older.append(old.newest(keyLength: keyLength), &arena)
        if !entry.isLive { tombstoneBytes &+= entry.tombstoneBytes }
        olderCount &+= 1
        place.leaf.setEntry(place.position, entry, &arena)
        if delta != LiveTotal() { addLive(delta) }
    }

    /// Adds a key that `locate` did not find, at the position that it returned.
    func insert(
        _ key: UnsafeRawBufferPointer, at place: LeafPlace, revision: Revision, create: Int64,
        version: Int64, lease: Int64, recordSize: Int, checksum: UInt32 = 0
    ) {
        let entry = KeyEntry(
            revision: revision, create: create, version: version, lease: lease, recordSize: recordSize,
            checksum: checksum)
        liveHash &+= UInt64(checksum)
        entryCount &+= 1
        if place.leaf.count == IndexLeaf.capacity { return splitAndInsert(key, entry, at: place) }
        place.leaf.insert(key, entry, at: place, &arena)
        addLive(entry.total(keyLength: key.count))
    }

    @inline(__always) private func addLive(_ delta: LiveTotal) {
        liveTotal &+= delta
        var level = 0
        while level < depth {
            pathNodes[level].totals[pathChildren[level]] &+= delta
            level &+= 1
        }
    }

    /// Releases the blocks that came from malloc. The arena frees all others itself.
    private func releaseBlocks(below node: IndexNode) {
        if node.isLeaf { return IndexLeaf(node).removeAll(&arena) }
        for position in 0..<node.count {
            node.slots[position]?.release(&arena)
            releaseBlocks(below: node.child(position))
        }
    }
}

// MARK: - Deleting ranges

extension KeyIndex {
    /// Turns every live key that `key` and `rangeEnd` select into a tombstone.
    ///
    /// - Parameter each: gets the key and its entry with the old version. Returns the tombstone's revision and
    ///   record size.
    func tombstoneRange(
        _ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer,
        _ each: (UnsafeRawBufferPointer, KeyEntry) -> (Revision, recordSize: Int)
    ) {
        var (place, found) = locate(key)
        if rangeEnd.isEmpty {
            guard found, place.entry.isLive else { return }
            let (revision, size) = each(key, place.entry)
            replace(place, revision: revision, create: 0, version: 0, lease: 0, recordSize: size)
            return
        }
        let isOpen = rangeEnd.count == 1 && rangeEnd[0] == 0
        if !isOpen && KeyRange.compare(rangeEnd, key) <= 0 { return }
        while true {
            let leaf = place.leaf
            var end = leaf.count
            var isLast = false
            if !isOpen {
                end = leaf.lowerBound(rangeEnd).place.position
                isLast = end < leaf.count
            }
            var bits = leaf.live & IndexLeaf.lowBits(end) & ~IndexLeaf.lowBits(place.position)
            while bits != 0 {
                place.position = bits.trailingZeroBitCount
                bits &= bits &- 1
                let (revision, size) = place.withKey { each($0, place.entry) }
                replace(place, revision: revision, create: 0, version: 0, lease: 0, recordSize: size)
            }
            guard !isLast, let next = advancePath() else { return }
            place = LeafPlace(leaf: next, position: 0)
        }
    }

    /// Moves the current path to the next leaf; nil at the end.
    private func advancePath() -> IndexLeaf? {
        var level = depth &- 1
        while level >= 0 && pathChildren[level] &+ 1 >= pathNodes[level].count { level &-= 1 }
        if level < 0 { return nil }
        pathChildren[level] &+= 1
        var node = pathNodes[level].child(pathChildren[level])
        level &+= 1
        while level < depth {
            pathNodes[level] = node
            pathChildren[level] = 0
            node = node.child(0)
            level &+= 1
        }
        return IndexLeaf(node)
    }
}
