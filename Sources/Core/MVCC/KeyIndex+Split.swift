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
