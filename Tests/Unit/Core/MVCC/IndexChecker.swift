// Walks a key index and checks everything that must hold of it.

import MoonraftKVCodec
import Testing

@testable import MoonraftMVCC

/// `#expect` without its cost for the many conditions that hold.
@inline(__always)
func must(
    _ condition: Bool, _ message: @autoclosure () -> String = "broken invariant",
    at location: SourceLocation = #_sourceLocation
) {
    if !condition { Issue.record(Comment(rawValue: message()), sourceLocation: location) }
}

extension KeyIndex {
    /// The places of all keys in order, after checking every node on the way.
    @discardableResult
    func checked() -> [LeafPlace] {
        var leaves: [IndexLeaf] = []
        var separatorBytes = 0
        var nodeCount = 0

        func check(
            _ node: IndexNode, level: Int, from: Bytes?, to: Bytes?
        ) -> LiveTotal {
            nodeCount += 1
            must(node.isLeaf == (level == depth))
            must(node.count <= IndexNode.capacity)
            must(node.count > 0 || depth == 0, "empty node")
            if node.isLeaf {
                leaves.append(IndexLeaf(node))
                return checkLeaf(IndexLeaf(node), from: from, to: to)
            }
            let prefix = Bytes(
                UnsafeRawBufferPointer(start: node.prefix, count: node.prefixLength))
            var last: Bytes?
            for position in 1..<max(1, node.count) {
                let key = Bytes(node.key(position))
                must(key.starts(with: prefix), "prefix of \(printable(key))")
                let head = key.withUnsafeBytes { IndexNode.head($0, node.prefixLength) }
                must(node.heads[position] == head, "head of \(printable(key))")
                if let last { must(last.lexicographicallyPrecedes(key)) }
                if let from { must(!key.lexicographicallyPrecedes(from)) }
                if let to { must(key.lexicographicallyPrecedes(to)) }
                last = key
            }
            for position in node.count..<IndexNode.capacity {
                must(node.heads[position] == .max)
                must(node.slots[position] == nil)
            }
            must(node.slots[0] == nil && node.heads[0] == 0)
            var sum = LiveTotal()
            for position in 0..<node.count {
                let begin = position == 0 ? from : Bytes(node.key(position))
                let end = position + 1 < node.count ? Bytes(node.key(position + 1)) : to
                let live = check(node.child(position), level: level + 1, from: begin, to: end)
                must(live == node.totals[position], "total below a child")
                sum &+= live
                if position > 0 { separatorBytes += KeyArena.rounded(4 + node.key(position).count) }
            }
            return sum
        }

        let live = check(root, level: 0, from: nil, to: nil)
        must(live == liveTotal)
        checkLinks(leaves)
        let entries = leaves.flatMap { leaf in (0..<leaf.count).map { LeafPlace(leaf: leaf, position: $0) } }
        must(entries.count == entryCount)
        must(entries.reduce(0) { $0 + $1.entry.older.count } == olderCount)
        must(entries.reduce(0) { $0 + $1.entry.tombstoneBytes } == tombstoneBytes)
        must(nodeCount == usage.nodes, "nodes leaked")
        let used = entries.reduce(separatorBytes) { $0 + memory($1) } + leaves.reduce(0) { $0 + $1.bodySize }
        must(used == usage.arenaBytes, "arena bytes leaked")
        return entries
    }

    private func checkLeaf(_ leaf: IndexLeaf, from: Bytes?, to: Bytes?) -> LiveTotal {
        var live = LiveTotal()
        var last: Bytes = []
        for position in 0..<leaf.count {
            let key = leaf.withKey(position) { Bytes($0) }
            if position > 0 { must(last.isBefore(key)) }
            if let from { must(!key.isBefore(from)) }
            if let to { must(key.isBefore(to)) }
            let shared = leaf.shared(position)
            must(shared <= last.count && !key.isBefore(Bytes(last[..<shared])) && !last.isBefore(Bytes(key[..<shared])))
            must(shared == min(IndexLeaf.longKey, last.count) || last[shared] != key[shared], "shares too little")
            must(leaf.codes[position] & 0xFF == (shared < key.count ? key[shared] : 0))
            let bit: UInt64 = 1 << UInt64(position)
            let entry = leaf.entry(position)
            must((leaf.live & bit != 0) == entry.isLive)
            must((leaf.dirty & bit != 0) == entry.isDirty)
            entry.withEncoded { must(leaf.itemSize(position) == leaf.entryOffset(position) + $0.count) }
            live &+= entry.total(keyLength: key.count)
            checkVersions(entry)
            last = key
        }
        must((leaf.live | leaf.dirty) & ~IndexLeaf.lowBits(leaf.count) == 0)
        must(leaf.count == 0 ? leaf.body == nil : leaf.usedBytes + KeyEntry.padding <= leaf.bodySize)
        return live
    }

    private func checkLinks(_ leaves: [IndexLeaf]) {
        for (position, leaf) in leaves.enumerated() {
            must(leaf.next == (position + 1 < leaves.count ? leaves[position + 1] : nil))
            must(leaf.previous == (position > 0 ? leaves[position - 1] : nil))
        }
    }

    private func checkVersions(_ entry: KeyEntry) {
        var last: Revision?
        for position in 0..<entry.older.count {
            let version = entry.older[position]
            if let last { must(last < version.revision) }
            last = version.revision
        }
        if let last { must(last < entry.revision) }
    }

    private func memory(_ place: LeafPlace) -> Int {
        let older = place.entry.older
        let key = place.leaf.storedKey(place.position).map { KeyArena.rounded(4 + $0.bytes.count) } ?? 0
        return key + (older.isEmpty ? 0 : KeyArena.rounded(older.bytes))
    }
}

extension Bytes {
    /// Much faster than `lexicographicallyPrecedes` in a debug build.
    func isBefore(_ other: Bytes) -> Bool {
        withUnsafeBytes { left in other.withUnsafeBytes { KeyRange.compare(left, $0) < 0 } }
    }
}
