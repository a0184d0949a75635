// Compaction of the index. It removes versions that no read can reach, then entries without versions, and merges
// leaves that have become small.

extension KeyIndex {
    /// The maximum number of older versions that one call of `compactLeaf` removes. A single key can have millions.
    static let versionsPerStep = 10_000

    /// Removes the versions that a compaction at `revision` makes unreachable from the leaf for `key`.
    ///
    /// For each key it keeps all versions after `revision`, and the newest one up to `revision` unless that is a
    /// tombstone. A tombstone at exactly `revision` is kept, because a watch that starts there must still see the
    /// delete (etcd issues 18089 and 19179). Appends the removed revisions to `removed`, oldest first for each key.
    /// Skips up to `maxLeaves` leaves that have nothing to remove.
    ///
    /// - Returns: the number of versions and leaves examined, and the key at which to continue.
    func compactLeaf(
        at key: [UInt8], revision: Int64, maxLeaves: Int = .max, removed: inout [Revision]
    ) -> (visited: Int, next: [UInt8]?) {
        let leaf = key.withUnsafeBytes { locate($0).place.leaf }
        var visited = leaf.dirty.nonzeroBitCount
        var bits = leaf.dirty
        var gone: UInt64 = 0
        var budget = Self.versionsPerStep
        while bits != 0 && budget > 0 {
            let position = bits.trailingZeroBitCount
            bits &= bits &- 1
            var entry = leaf.entry(position)
            let drops = min(budget, Self.unreachableOlder(entry, revision))
            if drops > 0 {
                for older in 0..<drops { removed.append(entry.older[older].revision) }
                tombstoneBytes &-= entry.tombstoneBytes
                entry.older.dropOldest(drops, &arena)
                tombstoneBytes &+= entry.tombstoneBytes
                leaf.setEntry(position, entry, &arena)
                olderCount &-= drops
                budget &-= drops
                visited &+= drops
            }
            if entry.older.isEmpty && !entry.isLive && entry.modMain < revision {
                removed.append(entry.revision)
                gone |= 1 &<< UInt64(position)
            }
        }
        var next = budget > 0 ? leaf.next : leaf
        var passed = 0
        while let candidate = next, candidate.dirty == 0, passed < maxLeaves {
            passed &+= 1
            next = candidate.next
        }
        visited &+= passed
        let nextKey = next.map { LeafPlace(leaf: $0, position: 0).key }
        if gone != 0 { remove(gone, from: leaf) }
        return (visited, nextKey)
    }

    /// How many of the older versions a compaction at `revision` removes.
    private static func unreachableOlder(_ entry: KeyEntry, _ revision: Int64) -> Int {
        if entry.modMain <= revision { return entry.older.count }
        let count = entry.older.count(upTo: revision)
        if count == 0 { return 0 }
        let newest = entry.older[count &- 1]
        return newest.isTombstone && newest.revision.main < revision ? count : count &- 1
    }

    /// Removes entries from the leaf at the end of the current path. All of them are tombstones, so the totals do
    /// not change.
    private func remove(_ gone: UInt64, from leaf: IndexLeaf) {
        for position in (0..<leaf.count).reversed() where gone & (1 &<< UInt64(position)) != 0 {
            leaf.remove(position, &arena)
            entryCount &-= 1
        }
        leaf.trim(&arena)
        lastLeafOnPath = nil
        if leaf.count == 0 {
            removeEmpty(leaf)
        } else {
            joinNeighbours(of: leaf)
        }
    }

    private func removeEmpty(_ leaf: IndexLeaf) {
        if depth == 0 { return }
        unlink(leaf)
        nodes.release(leaf.node)
        var level = depth &- 1
        while true {
            let node = pathNodes[level]
            removeChild(pathChildren[level], from: node)
            if node.count > 0 { break }
            nodes.release(node)
            if level == 0 {
                root = nodes.make(isLeaf: true)
                depth = 0
                return
            }
            level &-= 1
        }
        lowerRoot()
    }

    private func joinNeighbours(of leaf: IndexLeaf) {
        if depth == 0 { return }
        let parent = pathNodes[depth &- 1]
        let position = pathChildren[depth &- 1]
        if position &+ 1 < parent.count,
            leaf.count &+ parent.child(position &+ 1).count <= Self.joinLimit
        {
            join(parent, position)
        } else if position > 0,
            leaf.count &+ parent.child(position &- 1).count <= Self.joinLimit
        {
            join(parent, position &- 1)
        }
        lowerRoot()
    }

    /// Merges child `position + 1` into child `position`.
    private func join(_ parent: IndexNode, _ position: Int) {
        let right = IndexLeaf(parent.child(position &+ 1))
        right.move(from: 0, to: IndexLeaf(parent.child(position)), &arena)
        parent.totals[position] &+= parent.totals[position &+ 1]
        unlink(right)
        nodes.release(right.node)
        removeChild(position &+ 1, from: parent)
    }

    private func unlink(_ leaf: IndexLeaf) {
        leaf.previous?.next = leaf.next
        leaf.next?.previous = leaf.previous
    }

    private func removeChild(_ position: Int, from node: IndexNode) {
        let count = node.count
        node.slots[position == 0 && count > 1 ? 1 : position]?.release(&arena)
        let moved = count &- position &- 1
        (node.heads + position).update(from: node.heads + (position &+ 1), count: moved)
        (node.slots + position).update(from: node.slots + (position &+ 1), count: moved)
        (node.children + position).update(from: node.children + (position &+ 1), count: moved)
        (node.totals + position).update(from: node.totals + (position &+ 1), count: moved)
        node.heads[count &- 1] = .max
        node.slots[count &- 1] = nil
        node.children[count &- 1] = nil
        node.totals[count &- 1] = LiveTotal()
        node.count = count &- 1
        if node.count > 0 {
            node.heads[0] = 0
            node.slots[0] = nil
        }
        if node.count < 2 { node.prefixLength = 0 }
    }

    private func lowerRoot() {
        while depth > 0 && root.count == 1 {
            let only = root.child(0)
            nodes.release(root)
            root = only
            depth &-= 1
        }
    }
}
