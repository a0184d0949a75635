// An inner node of the key index: its memory layout and the search inside it.
//
// Nodes are plain memory, 64-byte aligned:
//
//     0 count UInt16        2 isLeaf UInt8     4 prefixLength UInt16
//     8 the prefix that all separators of the node share, at most 120 bytes
//   128 heads[64]: the 8 bytes after the prefix, big-endian, zero-padded; unused ones all ones
//   640 slots[64]: the separators (slot 0 has none, because it is below everything)
//  1152 children[64]     1664 the LiveTotal below each child
//
// Two keys with equal heads may differ, so ties are resolved with the complete keys.

import Glibc

/// A view of a node. A leaf has only `count` and `isLeaf` in common with an inner node; `IndexLeaf` shows the rest.
struct IndexNode: Equatable {
    static let capacity = 64
    static let maxPrefix = 120
    static let innerSize = 2688
    private static let prefixOffset = 8
    private static let headsOffset = 128
    private static let slotsOffset = 640
    private static let childrenOffset = 1152
    private static let totalsOffset = 1664

    let raw: UnsafeMutableRawPointer

    @inline(__always) init(_ raw: UnsafeMutableRawPointer) { self.raw = raw }

    func initialize(isLeaf: Bool) {
        memset(raw, 0, isLeaf ? IndexLeaf.size : Self.innerSize)
        if !isLeaf { memset(raw + Self.headsOffset, 0xFF, Self.capacity &* 8) }
        raw.storeBytes(of: isLeaf ? 1 : 0, toByteOffset: 2, as: UInt8.self)
    }

    @inline(__always) var count: Int {
        get { Int(raw.load(as: UInt16.self)) }
        nonmutating set { raw.storeBytes(of: UInt16(truncatingIfNeeded: newValue), as: UInt16.self) }
    }
    @inline(__always) var isLeaf: Bool { raw.load(fromByteOffset: 2, as: UInt8.self) != 0 }
    @inline(__always) var prefixLength: Int {
        get { Int(raw.load(fromByteOffset: 4, as: UInt16.self)) }
        nonmutating set {
            raw.storeBytes(
                of: UInt16(truncatingIfNeeded: newValue), toByteOffset: 4, as: UInt16.self)
        }
    }
    @inline(__always) var prefix: UnsafeMutableRawPointer { raw + Self.prefixOffset }
    @inline(__always) var heads: UnsafeMutablePointer<UInt64> {
        (raw + Self.headsOffset).assumingMemoryBound(to: UInt64.self)
    }
    @inline(__always) var slots: UnsafeMutablePointer<StoredKey?> {
        (raw + Self.slotsOffset).assumingMemoryBound(to: StoredKey?.self)
    }
    @inline(__always) var children: UnsafeMutablePointer<UnsafeMutableRawPointer?> {
        (raw + Self.childrenOffset).assumingMemoryBound(to: UnsafeMutableRawPointer?.self)
    }
    @inline(__always) var totals: UnsafeMutablePointer<LiveTotal> {
        (raw + Self.totalsOffset).assumingMemoryBound(to: LiveTotal.self)
    }

    @inline(__always) func child(_ position: Int) -> IndexNode {
        guard let raw = children[position] else { preconditionFailure("no child at \(position)") }
        return IndexNode(raw)
    }

    /// The key at a slot. The slot must have one.
    @inline(__always) func key(_ position: Int) -> UnsafeRawBufferPointer {
        guard let slot = slots[position] else { preconditionFailure("no key at \(position)") }
        return slot.bytes
    }

    // MARK: Search

    /// The 8 bytes of `key` after the first `prefix` bytes, as a big-endian number padded with zeros.
    @inline(__always)
    static func head(_ key: UnsafeRawBufferPointer, _ prefix: Int) -> UInt64 {
        let left = key.count &- prefix
        guard left > 0, let base = key.baseAddress else { return 0 }
        let start = base + prefix
        if left >= 8 { return start.loadUnaligned(as: UInt64.self).bigEndian }
        var head: UInt64 = 0
        var position = 0
        while position < left {
            head |=
                UInt64(start.load(fromByteOffset: position, as: UInt8.self))
                &<< UInt64(56 &- position &* 8)
            position &+= 1
        }
        return head
    }

    /// The number of heads below `head`. It does two rounds of eight independent loads: there is no branch to
    /// predict, and the cache lines of a cold node are loaded in parallel.
    @inline(__always) func countBelow(_ head: UInt64) -> Int {
        let heads = UnsafePointer(heads)
        var line = heads[7] < head ? 1 : 0
        line &+= heads[15] < head ? 1 : 0
        line &+= heads[23] < head ? 1 : 0
        line &+= heads[31] < head ? 1 : 0
        line &+= heads[39] < head ? 1 : 0
        line &+= heads[47] < head ? 1 : 0
        line &+= heads[55] < head ? 1 : 0
        line &+= heads[63] < head ? 1 : 0
        if line == 8 { return 64 }
        let rest = heads + line &* 8
        var below = rest[0] < head ? 1 : 0
        below &+= rest[1] < head ? 1 : 0
        below &+= rest[2] < head ? 1 : 0
        below &+= rest[3] < head ? 1 : 0
        below &+= rest[4] < head ? 1 : 0
        below &+= rest[5] < head ? 1 : 0
        below &+= rest[6] < head ? 1 : 0
        return line &* 8 &+ below
    }

    /// Compares the key with the stored prefix. Negative when the key sorts before all keys with the prefix,
    /// positive when it sorts after them, zero when it starts with the prefix or is itself a part of it. Such a
    /// part has head 0 and sorts first by its length, so it needs no special case.
    @inline(__always) private func comparePrefix(_ key: UnsafeRawBufferPointer) -> Int {
        let length = prefixLength
        guard length > 0, let base = key.baseAddress else { return 0 }
        return Int(memcmp(base, prefix, min(length, key.count)))
    }

    /// The lower bound within the run of equal heads that starts at `from`.
    private func settleTie(
        _ key: UnsafeRawBufferPointer, _ head: UInt64, _ prefix: Int, from: Int
    ) -> (position: Int, found: Bool) {
        // The run nearly always has only one key.
        var order = Self.compareTail(self.key(from), key, prefix)
        if order >= 0 { return (from, order == 0) }
        var low = from &+ 1
        var high = head == .max ? count : min(count, countBelow(head &+ 1))
        while low < high {
            let middle = (low &+ high) / 2
            order = Self.compareTail(self.key(middle), key, prefix)
            if order == 0 { return (middle, true) }
            if order < 0 { low = middle &+ 1 } else { high = middle }
        }
        return (low, false)
    }

    /// The child whose range contains `key`.
    @inline(__always) func childPosition(_ key: UnsafeRawBufferPointer) -> Int {
        let order = comparePrefix(key)
        if order != 0 { return order < 0 ? 0 : count &- 1 }
        let prefix = prefixLength
        let head = Self.head(key, prefix)
        // The number of separators <= `key`. Slot 0 always counts as one.
        let low = max(1, countBelow(head))
        if low >= count || heads[low] != head { return min(low, count) &- 1 }
        let tie = settleTie(key, head, prefix, from: low)
        return tie.found ? tie.position : tie.position &- 1
    }

    /// Compares two keys that share their first `prefix` bytes.
    @inline(__always)
    private static func compareTail(
        _ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer, _ prefix: Int
    ) -> Int {
        guard let a = left.baseAddress, let b = right.baseAddress else {
            return left.count &- right.count
        }
        let shared = min(left.count, right.count)
        if shared > prefix {
            let order = memcmp(a + prefix, b + prefix, shared &- prefix)
            if order != 0 { return Int(order) }
        }
        return left.count &- right.count
    }

    // MARK: Prefix upkeep

    /// Shortens the node's prefix so that `key` has it too. The removed part of the prefix moves into the heads, so
    /// no keys are read.
    func shrinkPrefix(for key: UnsafeRawBufferPointer) {
        let length = prefixLength
        let stored = UnsafeRawBufferPointer(start: prefix, count: length)
        let shared = stored.commonPrefix(key)
        if shared == length { return }
        let cut = length &- shared
        var top: UInt64 = 0
        for position in 0..<min(8, cut) {
            top |= UInt64(stored[shared &+ position]) &<< UInt64(56 &- position &* 8)
        }
        for position in 1..<max(1, count) {
            heads[position] = cut >= 8 ? top : top | heads[position] &>> UInt64(cut &* 8)
        }
        prefixLength = shared
    }

    /// Sets the longest prefix that all current keys share, and recomputes the heads if it has grown.
    func growPrefix() {
        if count < 3 { return }
        let length = min(Self.maxPrefix, key(1).commonPrefix(key(count &- 1)))
        if length == prefixLength { return }
        if let base = key(1).baseAddress { prefix.copyMemory(from: base, byteCount: length) }
        prefixLength = length
        for position in 1..<count { heads[position] = Self.head(key(position), length) }
    }
}

// Memory for index nodes. They are aligned to cache lines, allocated from large chunks and reused through two free
// lists.

/// Allocates leaf and inner nodes. Chunks are freed only together with the pool.
struct NodePool: ~Copyable {
    private var leafChunks: IndexChunks
    private var innerChunks: IndexChunks
    private var freeLeaf: UnsafeMutableRawPointer?
    private var freeInner: UnsafeMutableRawPointer?
    /// Bytes allocated from the system, for metrics.
    var reservedBytes: Int { leafChunks.reservedBytes + innerChunks.reservedBytes }
    /// Allocated nodes that have not been released, for leak tests.
    private(set) var nodesInUse = 0

    init(chunkBytes: Int) {
        leafChunks = IndexChunks(maxSize: chunkBytes)
        innerChunks = IndexChunks(maxSize: chunkBytes)
    }

    mutating func make(isLeaf: Bool) -> IndexNode {
        if isLeaf && freeLeaf == nil {
            freeLeaf = Self.carve(IndexLeaf.size, leafChunks.make())
        } else if !isLeaf && freeInner == nil {
            freeInner = Self.carve(IndexNode.innerSize, innerChunks.make())
        }
        guard let raw = isLeaf ? freeLeaf : freeInner else {
            preconditionFailure("no free node after carving a chunk")
        }
        let rest = raw.load(as: UnsafeMutableRawPointer?.self)
        if isLeaf { freeLeaf = rest } else { freeInner = rest }
        nodesInUse &+= 1
        let node = IndexNode(raw)
        node.initialize(isLeaf: isLeaf)
        return node
    }

    mutating func release(_ node: IndexNode) {
        nodesInUse &-= 1
        if node.isLeaf {
            node.raw.storeBytes(of: freeLeaf, as: UnsafeMutableRawPointer?.self)
            freeLeaf = node.raw
        } else {
            node.raw.storeBytes(of: freeInner, as: UnsafeMutableRawPointer?.self)
            freeInner = node.raw
        }
    }

    /// Turns a new chunk into a free list.
    private static func carve(
        _ size: Int, _ chunk: (start: UnsafeMutableRawPointer, size: Int)
    ) -> UnsafeMutableRawPointer {
        var next: UnsafeMutableRawPointer?
        for position in stride(from: chunk.size / size &- 1, through: 0, by: -1) {
            let node = chunk.start + position &* size
            node.storeBytes(of: next, as: UnsafeMutableRawPointer?.self)
            next = node
        }
        return chunk.start
    }
}
