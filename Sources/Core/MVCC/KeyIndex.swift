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

// How the tree grows. A full node is split, and its parent gets one more child.

extension KeyIndex {
    /// Adds a key whose leaf is full. The current path must lead to it.
    func splitAndInsert(_ key: UnsafeRawBufferPointer, _ entry: KeyEntry, at place: LeafPlace) {
        lastLeafOnPath = nil
        let left = place.leaf
        let delta = entry.total(keyLength: key.count)
        let total = delta &+ (depth == 0 ? liveTotal : pathNodes[depth &- 1].totals[pathChildren[depth &- 1]])
        let right = IndexLeaf(nodes.make(isLeaf: true))
        right.next = left.next
        left.next?.previous = right
        right.previous = left
        left.next = right
        let half = IndexLeaf.capacity / 2
        // If keys arrive in ascending order, leave the full leaf full.
        if place.position < IndexLeaf.capacity { left.move(from: half, to: right, &arena) }
        let target = place.position <= half ? left : right
        target.insert(key, entry, at: target.lowerBound(key).place, &arena)
        liveTotal &+= delta
        let rightTotal = right.total(0..<right.count)
        insertChild(
            left: total &- rightTotal, separator: makeSeparator(left, right), right: right.node,
            rightTotal: rightTotal, delta: delta)
    }

    /// The shortest key that is greater than all keys of `left` and not greater than any of `right`.
    private func makeSeparator(_ left: IndexLeaf, _ right: IndexLeaf) -> StoredKey {
        right.withKey(0) { first in
            let shared = left.withKey(left.count &- 1) { $0.commonPrefix(first) }
            return StoredKey(UnsafeRawBufferPointer(rebasing: first.prefix(shared &+ 1)), &arena)
        }
    }

    /// Inserts a new child next to the one on the current path, and splits inner nodes as needed.
    private func insertChild(
        left: LiveTotal, separator: StoredKey, right: IndexNode, rightTotal: LiveTotal,
        delta: LiveTotal
    ) {
        var leftTotal = left
        var separator = separator
        var right = right
        var rightTotal = rightTotal
        var level = depth &- 1
        while level >= 0 {
            let node = pathNodes[level]
            let position = pathChildren[level] &+ 1
            node.totals[position &- 1] = leftTotal
            if node.count < IndexNode.capacity {
                insert(separator, right, rightTotal, into: node, at: position)
                while level > 0 {
                    level &-= 1
                    pathNodes[level].totals[pathChildren[level]] &+= delta
                }
                return
            }
            let newNode = nodes.make(isLeaf: false)
            if position == IndexNode.capacity {
                insert(nil, right, rightTotal, into: newNode, at: 0)
            } else {
                let half = IndexNode.capacity / 2
                let risen = moveInnerTail(of: node, from: half, to: newNode)
                if position <= half {
                    insert(separator, right, rightTotal, into: node, at: position)
                } else {
                    insert(separator, right, rightTotal, into: newNode, at: position &- half)
                }
                separator = risen
                node.growPrefix()
                newNode.growPrefix()
            }
            leftTotal = Self.sum(node)
            rightTotal = Self.sum(newNode)
            right = newNode
            level &-= 1
        }
        precondition(depth &+ 1 < Self.maxDepth, "index depth \(depth)")
        let oldRoot = root
        root = nodes.make(isLeaf: false)
        insert(nil, oldRoot, leftTotal, into: root, at: 0)
        insert(separator, right, rightTotal, into: root, at: 1)
        root.growPrefix()
        depth &+= 1
    }

    /// Moves the children from `start` on to `right`. Returns the separator for the level above.
    private func moveInnerTail(
        of left: IndexNode, from start: Int, to right: IndexNode
    ) -> StoredKey {
        guard let risen = left.slots[start] else {
            preconditionFailure("no separator at \(start)")
        }
        let moved = left.count &- start
        right.prefixLength = left.prefixLength
        right.prefix.copyMemory(from: left.prefix, byteCount: left.prefixLength)
        right.heads.update(from: left.heads + start, count: moved)
        right.slots.update(from: left.slots + start, count: moved)
        right.children.update(from: left.children + start, count: moved)
        right.totals.update(from: left.totals + start, count: moved)
        right.heads[0] = 0
        right.slots[0] = nil
        (left.heads + start).update(repeating: .max, count: moved)
        (left.slots + start).update(repeating: nil, count: moved)
        (left.children + start).update(repeating: nil, count: moved)
        (left.totals + start).update(repeating: LiveTotal(), count: moved)
        right.count = moved
        left.count = start
        return risen
    }

    private func insert(
        _ separator: StoredKey?, _ child: IndexNode, _ total: LiveTotal,
        into node: IndexNode, at position: Int
    ) {
        let count = node.count
        var head: UInt64 = 0
        if let separator {
            let key = separator.bytes
            if count >= 2 { node.shrinkPrefix(for: key) } else { node.prefixLength = 0 }
            head = IndexNode.head(key, node.prefixLength)
        }
        let moved = count &- position
        if moved > 0 {
            (node.heads + (position &+ 1)).update(from: node.heads + position, count: moved)
            (node.slots + (position &+ 1)).update(from: node.slots + position, count: moved)
            (node.children + (position &+ 1)).update(from: node.children + position, count: moved)
            (node.totals + (position &+ 1)).update(from: node.totals + position, count: moved)
        }
        node.heads[position] = head
        node.slots[position] = separator
        node.children[position] = child.raw
        node.totals[position] = total
        node.count = count &+ 1
        if count & (count &+ 1) == 0 { node.growPrefix() }
    }

    private static func sum(_ node: IndexNode) -> LiveTotal {
        var sum = LiveTotal()
        for position in 0..<node.count { sum &+= node.totals[position] }
        return sum
    }
}

extension KeyIndex {
    /// Visits the keys of a range that exist at `revision`, in key order.
    ///
    /// - Parameters:
    ///   - after: where an earlier walk paused. Only greater keys are visited.
    ///   - isCurrent: whether `revision` is the newest one. The live bits are then sufficient.
    ///   - maxEntries: pause after examining this many entries.
    ///   - expected: about how many entries the body will use before it pauses.
    ///   - upcoming: gets the total record size of the next entries before they are visited; only when
    ///     `isCurrent`.
    ///   - body: gets the place and the revision of the version that `revision` sees. Returning false pauses the
    ///     walk after this entry.
    /// - Returns: the place after which to resume; nil at the end of the range.
    @inline(__always)
    func walk(
        _ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer, after: [UInt8]?,
        revision: Int64, isCurrent: Bool, maxEntries: Int, expected: Int = 0,
        upcoming: (Int) -> Void = { _ in }, _ body: (LeafPlace, Revision) -> Bool
    ) -> LeafPlace? {
        if rangeEnd.isEmpty {
            let (place, found) = lowerBound(key)
            guard after == nil, found, let version = place.entry.version(at: revision), !version.isTombstone
            else { return nil }
            _ = body(place, version.revision)
            return nil
        }
        let isOpen = KeyRange.isOpenEnd(rangeEnd)
        if !isOpen && KeyRange.compare(rangeEnd, key) <= 0 { return nil }
        var place: LeafPlace
        if let after {
            let (next, found) = after.withUnsafeBytes { lowerBound($0) }
            place = next
            if found { place.position &+= 1 }
        } else {
            place = lowerBound(key).place
        }
        var budget = maxEntries
        var expected = isCurrent ? min(expected, maxEntries) : 0
        while true {
            let leaf = place.leaf
            let count = leaf.count
            let end = isOpen ? count : leaf.lowerBound(rangeEnd).place.position
            var bits = isCurrent ? leaf.live : IndexLeaf.lowBits(count)
            bits &= IndexLeaf.lowBits(end) & ~IndexLeaf.lowBits(place.position)
            if expected > 0 { upcoming(Self.recordBytes(leaf, bits, &expected)) }
            while bits != 0 {
                place.position = bits.trailingZeroBitCount
                bits &= bits &- 1
                budget &-= 1
                var goesOn = true
                if isCurrent {
                    goesOn = body(place, place.entry.revision)
                } else if let version = place.entry.version(at: revision), !version.isTombstone {
                    goesOn = body(place, version.revision)
                }
                if !goesOn || budget <= 0 { return place }
            }
            guard end == count, let next = leaf.next else { return nil }
            place = LeafPlace(leaf: next, position: 0)
        }
    }

    /// The total record size of the chosen entries of a leaf, for at most `limit` of them. Reduces `limit` by their
    /// number.
    private static func recordBytes(_ leaf: IndexLeaf, _ chosen: UInt64, _ limit: inout Int) -> Int {
        var bits = chosen
        var bytes = 0
        while bits != 0 && limit > 0 {
            bytes &+= Int(leaf.entry(bits.trailingZeroBitCount).recordSize)
            bits &= bits &- 1
            limit &-= 1
        }
        return bytes
    }
}
