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
