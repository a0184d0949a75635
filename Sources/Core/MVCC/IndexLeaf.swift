// A leaf of the key index: its memory layout and the search inside it.
//
//     0 count UInt16        2 isLeaf UInt8     4 size of the body UInt16
//     8 next leaf          16 previous leaf   24 live bits         32 dirty bits       40 the body
//    62 starts[65] UInt16: where each item begins in the body; the last one is the end
//   192 codes[64] UInt16
//
// The body is a block that grows with the leaf. It holds one item for each key, in key order: the length of the key as
// one byte, its tail, and its `KeyEntry`. The tail is what follows the bytes that the key shares with the key before
// it. The code has the number of these shared bytes, and the first byte of the tail:
//
//     key            shared   tail
//     /pods/db-1     0        /pods/db-1
//     /pods/web-1    6        web-1
//     /pods/web-2    10       2
//
// A long key is stored whole in the arena, and its item has the address instead of a tail. So a body stays below 20 KiB
// whatever clients write, and moving its items is cheap.
//
// Bit i of `live` is set if entry i is not a tombstone. Bit i of `dirty` is set if compaction may find work in entry i.
// Counting and compaction therefore need not read the entries.

import CMoonraftSupport

/// A view of a leaf. The index owns the memory.
struct IndexLeaf: Equatable {
    static let capacity = 64
    static let size = 320
    /// Keys of this length and more are long. No key counts more bytes than this as shared.
    static let longKey = 255

    let raw: UnsafeMutableRawPointer

    @inline(__always) init(_ node: IndexNode) { raw = node.raw }

    @inline(__always) var node: IndexNode { IndexNode(raw) }
    @inline(__always) var count: Int {
        get { node.count }
        nonmutating set { node.count = newValue }
    }
    @inline(__always) var bodySize: Int {
        get { Int(raw.load(fromByteOffset: 4, as: UInt16.self)) }
        nonmutating set { raw.storeBytes(of: UInt16(newValue), toByteOffset: 4, as: UInt16.self) }
    }
    @inline(__always) var next: IndexLeaf? {
        get { raw.load(fromByteOffset: 8, as: IndexLeaf?.self) }
        nonmutating set { raw.storeBytes(of: newValue, toByteOffset: 8, as: IndexLeaf?.self) }
    }
    @inline(__always) var previous: IndexLeaf? {
        get { raw.load(fromByteOffset: 16, as: IndexLeaf?.self) }
        nonmutating set { raw.storeBytes(of: newValue, toByteOffset: 16, as: IndexLeaf?.self) }
    }
    @inline(__always) var live: UInt64 {
        get { raw.load(fromByteOffset: 24, as: UInt64.self) }
        nonmutating set { raw.storeBytes(of: newValue, toByteOffset: 24, as: UInt64.self) }
    }
    @inline(__always) var dirty: UInt64 {
        get { raw.load(fromByteOffset: 32, as: UInt64.self) }
        nonmutating set { raw.storeBytes(of: newValue, toByteOffset: 32, as: UInt64.self) }
    }
    /// Nil in an empty leaf.
    @inline(__always) var body: UnsafeMutableRawPointer? {
        get { raw.load(fromByteOffset: 40, as: UnsafeMutableRawPointer?.self) }
        nonmutating set { raw.storeBytes(of: newValue, toByteOffset: 40, as: UnsafeMutableRawPointer?.self) }
    }
    @inline(__always) var starts: UnsafeMutablePointer<UInt16> { (raw + 62).assumingMemoryBound(to: UInt16.self) }
    @inline(__always) var codes: UnsafeMutablePointer<UInt16> { (raw + 192).assumingMemoryBound(to: UInt16.self) }
    @inline(__always) var usedBytes: Int { Int(starts[count]) }

    /// A number with the lowest `count` bits set.
    @inline(__always) static func lowBits(_ count: Int) -> UInt64 {
        count >= 64 ? .max : (1 &<< UInt64(count)) &- 1
    }

    // MARK: Items

    @inline(__always) func item(_ position: Int) -> UnsafeMutableRawPointer {
        guard let body, position < count else { preconditionFailure("no item at \(position) of \(count)") }
        return body + Int(starts[position])
    }

    @inline(__always) func itemSize(_ position: Int) -> Int { Int(starts[position &+ 1] &- starts[position]) }

    /// How many bytes the key shares with the one before it.
    @inline(__always) func shared(_ position: Int) -> Int { Self.longKey &- Int(codes[position] &>> 8) }

    /// The key in the arena; nil if it is not long.
    @inline(__always) func storedKey(_ position: Int) -> StoredKey? {
        let item = item(position)
        return item.load(as: UInt8.self) == Self.longKey ? (item + 1).loadUnaligned(as: StoredKey.self) : nil
    }

    @inline(__always) func keyLength(_ position: Int) -> Int {
        storedKey(position)?.bytes.count ?? Int(item(position).load(as: UInt8.self))
    }

    @inline(__always) func tail(_ position: Int) -> UnsafeRawBufferPointer {
        if let stored = storedKey(position) { return stored.bytes.after(shared(position)) }
        return UnsafeRawBufferPointer(start: item(position) + 1, count: keyLength(position) &- shared(position))
    }

    /// Where the entry begins in its item.
    @inline(__always) func entryOffset(_ position: Int) -> Int {
        let length = Int(item(position).load(as: UInt8.self))
        return 1 &+ (length == Self.longKey ? MemoryLayout<StoredKey>.size : length &- shared(position))
    }

    @inline(__always) func entry(_ position: Int) -> KeyEntry {
        KeyEntry(decoding: item(position) + entryOffset(position))
    }

    /// The total of the live entries at these positions.
    func total(_ positions: Range<Int>) -> LiveTotal {
        var total = LiveTotal()
        for position in positions { total &+= entry(position).total(keyLength: keyLength(position)) }
        return total
    }

    /// Calls `body` with the whole key. Its bytes are valid only during the call, and do not point into the leaf.
    @inline(__always) func withKey<R>(_ position: Int, _ body: (UnsafeRawBufferPointer) -> R) -> R {
        withUnsafeTemporaryAllocation(byteCount: Self.longKey, alignment: 1) { buffer in
            body(storedKey(position)?.bytes ?? assembleKey(position, in: buffer))
        }
    }

    /// Assembles a key from its end: each earlier key that shares less has the next part in its tail.
    private func assembleKey(_ position: Int, in buffer: UnsafeMutableRawBufferPointer) -> UnsafeRawBufferPointer {
        let length = keyLength(position)
        var missing = length
        var source = position
        while missing > 0 {
            while shared(source) >= missing { source &-= 1 }
            let start = shared(source)
            UnsafeMutableRawBufferPointer(rebasing: buffer[start..<missing])
                .copyMemory(from: UnsafeRawBufferPointer(start: tail(source).baseAddress, count: missing &- start))
            missing = start
        }
        return UnsafeRawBufferPointer(start: buffer.baseAddress, count: length)
    }

    // MARK: Search

    /// Of two keys above the same key, the one that shares more with it is smaller; if they share the same, the next
    /// byte decides. Codes sort in this way (offset-value coding). Equal codes decide nothing.
    @inline(__always) static func code(shared: Int, tail: UnsafeRawBufferPointer) -> UInt16 {
        UInt16(truncatingIfNeeded: longKey &- shared) &<< 8 | UInt16(tail.isEmpty ? 0 : tail[0])
    }

    /// The place of the first key >= `key`, and whether it is equal. The position may be the leaf's count.
    func lowerBound(_ key: UnsafeRawBufferPointer) -> (place: LeafPlace, found: Bool) {
        // The search jumps through the leaf. Without prefetching it would wait for each cache line in turn.
        moonraft_prefetch(raw, Self.size)
        moonraft_prefetch(body, bodySize)
        let count = count
        var place = LeafPlace(leaf: self, position: 0)
        while true {
            let rest = key.after(place.shared)
            let wanted = Self.code(shared: place.shared, tail: rest)
            // `key` shares as much with a key that is skipped here as with the one before, so its code stays.
            while place.position < count && codes[place.position] < wanted { place.position &+= 1 }
            if place.position == count || codes[place.position] > wanted { return (place, false) }
            let tail = tail(place.position)
            let same = tail.commonPrefix(rest)
            if same == rest.count { return (place, same == tail.count) }
            if same < tail.count && tail[same] > rest[same] { return (place, false) }
            place.shared = min(Self.longKey, place.shared &+ same)
            place.position &+= 1
        }
    }
}

/// A position in a leaf. Valid until the tree changes.
struct LeafPlace {
    var leaf: IndexLeaf
    var position: Int
    /// After a search: how many bytes the key that was sought shares with the key before this place.
    var shared = 0

    @inline(__always) var entry: KeyEntry { leaf.entry(position) }
    /// A copy of the key.
    var key: [UInt8] { withKey { [UInt8]($0) } }

    @inline(__always) func withKey<R>(_ body: (UnsafeRawBufferPointer) -> R) -> R { leaf.withKey(position, body) }
}

// Changes of a leaf. The search relies on every key sharing as much as it can with the key before it, so a key that
// gets a new neighbour gets a new tail.

extension IndexLeaf {
    /// Bodies grow in steps of this size. With few sizes, one leaf can use the block that another has freed.
    static let bodyStep = 256

    /// Replaces the entry of a key.
    @inline(__always) func setEntry(_ position: Int, _ entry: KeyEntry, _ arena: inout KeyArena) {
        let offset = entryOffset(position)
        entry.withEncoded { encoded in
            let old = itemSize(position) &- offset
            if encoded.count != old { resize(position, at: offset, from: old, to: encoded.count, &arena) }
            encoded.copy(to: item(position) + offset)
        }
        setBits(position, entry)
    }

    /// Adds a key at the place that `lowerBound` has returned for it.
    func insert(_ key: UnsafeRawBufferPointer, _ entry: KeyEntry, at place: LeafPlace, _ arena: inout KeyArena) {
        precondition(count < Self.capacity, "insert into a full leaf")
        let position = place.position
        if position < count { shortenTail(position, following: key, &arena) }
        let moved = count &- position
        (starts + position + 1).update(from: starts + position, count: moved &+ 1)
        (codes + position + 1).update(from: codes + position, count: moved)
        let low = Self.lowBits(position)
        live = live & low | (live & ~low) &<< 1
        dirty = dirty & low | (dirty & ~low) &<< 1
        count &+= 1

        let tail = key.after(place.shared)
        let isLong = key.count >= Self.longKey
        let offset = 1 &+ (isLong ? MemoryLayout<StoredKey>.size : tail.count)
        entry.withEncoded { encoded in
            resize(position, at: 0, from: 0, to: offset &+ encoded.count, &arena)
            encoded.copy(to: item(position) + offset)
        }
        item(position).storeBytes(of: UInt8(min(key.count, Self.longKey)), as: UInt8.self)
        if isLong {
            (item(position) + 1).storeBytes(of: StoredKey(key, &arena), as: StoredKey.self)
        } else {
            tail.copy(to: item(position) + 1)
        }
        codes[position] = Self.code(shared: place.shared, tail: tail)
        setBits(position, entry)
    }

    /// Removes a key that has no older versions. Call `trim` after the last one.
    func remove(_ position: Int, _ arena: inout KeyArena) {
        let moved = count &- position &- 1
        if moved > 0 { lengthenTail(position &+ 1, sharing: shared(position), &arena) }
        storedKey(position)?.release(&arena)
        resize(position, at: 0, from: itemSize(position), to: 0, &arena)
        (starts + position).update(from: starts + position + 1, count: moved &+ 1)
        (codes + position).update(from: codes + position + 1, count: moved)
        let low = Self.lowBits(position)
        live = live & low | (live &>> 1) & ~low
        dirty = dirty & low | (dirty &>> 1) & ~low
        count &-= 1
    }

    /// Moves the keys from `first` on to the end of `other`, whose own keys must be smaller.
    func move(from first: Int, to other: IndexLeaf, _ arena: inout KeyArena) {
        let moved = count &- first
        let seam = other.count
        precondition(moved > 0 && seam &+ moved <= Self.capacity, "move \(moved) keys to a leaf with \(seam)")
        lengthenTail(first, sharing: 0, &arena)
        for step in 0..<moved {
            other.codes[seam &+ step] = codes[first &+ step]
            other.starts[seam &+ step &+ 1] = other.starts[seam &+ step] + UInt16(itemSize(first &+ step))
        }
        other.count = seam &+ moved
        other.fitBody(other.usedBytes, &arena)
        other.item(seam).copyMemory(from: item(first), byteCount: usedBytes &- Int(starts[first]))
        other.live |= (live &>> UInt64(first)) &<< UInt64(seam)
        other.dirty |= (dirty &>> UInt64(first)) &<< UInt64(seam)
        if seam > 0 { other.withKey(seam &- 1) { other.shortenTail(seam, following: $0, &arena) } }
        live &= Self.lowBits(first)
        dirty &= Self.lowBits(first)
        count = first
        trim(&arena)
    }

    /// Releases the memory that the body does not need.
    func trim(_ arena: inout KeyArena) { fitBody(usedBytes, &arena) }

    /// Releases the body and all that it points to.
    func removeAll(_ arena: inout KeyArena) {
        // Small blocks go away with the arena, and reading every entry takes a while.
        for position in 0..<count where arena.largeBlocks > 0 {
            var older = entry(position).older
            older.dropOldest(older.count, &arena)
            storedKey(position)?.release(&arena)
        }
        count = 0
        trim(&arena)
    }

    @inline(__always) private func setBits(_ position: Int, _ entry: KeyEntry) {
        let bit: UInt64 = 1 &<< UInt64(position)
        live = entry.isLive ? live | bit : live & ~bit
        dirty = entry.isDirty ? dirty | bit : dirty & ~bit
    }

    /// Prepares a key for a closer neighbour before it, which has at least the bytes that the key shares now.
    private func shortenTail(_ position: Int, following neighbour: UnsafeRawBufferPointer, _ arena: inout KeyArena) {
        let old = shared(position)
        let tail = tail(position)
        let cut = min(Self.longKey &- old, tail.commonPrefix(neighbour.after(old)))
        if cut == 0 { return }
        codes[position] = Self.code(shared: old &+ cut, tail: tail.after(cut))
        if storedKey(position) == nil { resize(position, at: 1, from: cut, to: 0, &arena) }
    }

    /// Makes a key share at most `limit` bytes. The keys before it must still be there.
    private func lengthenTail(_ position: Int, sharing limit: Int, _ arena: inout KeyArena) {
        let added = shared(position) &- limit
        if added <= 0 { return }
        withKey(position) { key in
            codes[position] = Self.code(shared: limit, tail: key.after(limit))
            if storedKey(position) != nil { return }
            resize(position, at: 1, from: 0, to: added, &arena)
            key.after(limit).copy(to: item(position) + 1)
        }
    }

    /// Changes the length of a part of an item, and moves all that follows. The body may move too.
    private func resize(_ position: Int, at offset: Int, from old: Int, to new: Int, _ arena: inout KeyArena) {
        let needed = usedBytes &+ new &- old
        if needed &+ KeyEntry.padding > bodySize { fitBody(needed, &arena) }
        let part = item(position) + offset
        (part + new).copyMemory(from: part + old, byteCount: usedBytes &- Int(starts[position]) &- offset &- old)
        let growth = UInt16(truncatingIfNeeded: new &- old)
        let ends = starts + 1
        for later in position..<count { ends[later] &+= growth }
    }

    private func fitBody(_ bytes: Int, _ arena: inout KeyArena) {
        let size = bytes == 0 ? 0 : (bytes &+ KeyEntry.padding &+ Self.bodyStep &- 1) / Self.bodyStep &* Self.bodyStep
        if size == bodySize { return }
        body = arena.resizeBody(body, from: bodySize, to: size)
        bodySize = size
    }
}
