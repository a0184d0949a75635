// The older versions of a key, oldest first, in a block of the arena:
//
//    0 first UInt32     4 count UInt32     8 capacity UInt32     12 items of 16 bytes
//
// An item is {main UInt64, sub UInt32, value length UInt32}; everything else is in the record. The highest bit of `main`
// marks a tombstone.
// Example: put at 5, put at 7, delete at 9, put at 12. The entry is {mod 12, create 12, version 1}, and the items are
// 5, 7, 9 (tombstone).
//
// The items begin at `first`, so compaction can remove a long history in small steps without moving the rest.
//
// The value's length is here so that a report of usage need not read the database, which may not be in memory.

/// A version of a key, without its value.
package struct KeyVersion: Equatable, Sendable {
    package var revision: Revision
    package var isTombstone: Bool
    /// 0 for a tombstone.
    package var valueLength: Int
}

/// A view of a history. A change may move the block, so the caller must write the entry back to its leaf.
struct KeyHistory {
    private struct Header {
        var first: UInt32
        var count: UInt32
        var capacity: UInt32

        @inline(__always) var isFull: Bool { first &+ count == capacity }
        /// Moving all items for a little room would make every append slow.
        @inline(__always) var hasRoomAtStart: Bool { first > capacity / 4 }
    }

    private static let itemsOffset = 12
    private static let itemSize = 16

    /// Nil when there are no older versions.
    private var header: UnsafeMutablePointer<Header>?

    @inline(__always) init(address: Int = 0) { header = UnsafeMutablePointer(bitPattern: address) }

    @inline(__always) var address: Int { Int(bitPattern: header) }
    @inline(__always) var isEmpty: Bool { header == nil }
    @inline(__always) var count: Int { Int(header?.pointee.count ?? 0) }
    /// The size of the block.
    var bytes: Int { header.map { Self.blockSize(Int($0.pointee.capacity)) } ?? 0 }
    /// The bytes that hold the last item or no item at all. They include whatever the last append has allocated.
    var tailBytes: Int { isEmpty ? 0 : KeyArena.rounded(bytes) - (count - 1) * Self.itemSize }

    /// The bytes that the next append allocates, but at least those of its item.
    var appendCost: Int {
        guard let block = header?.pointee else { return KeyArena.rounded(Self.blockSize(1)) }
        guard block.isFull, !block.hasRoomAtStart else { return Self.itemSize }
        return Self.blockSize(Self.capacity(after: Int(block.capacity))) - bytes
    }

    @inline(__always) subscript(position: Int) -> KeyVersion {
        guard let header, position >= 0, position < count else {
            preconditionFailure("older version \(position) of \(count)")
        }
        let item = Self.item(header, position)
        let main = item.loadUnaligned(as: Int64.self)
        let sub = item.load(fromByteOffset: 8, as: UInt32.self)
        return KeyVersion(
            revision: Revision(main: main & .max, sub: Int64(sub)), isTombstone: main < 0,
            valueLength: Int(item.load(fromByteOffset: 12, as: UInt32.self)))
    }

    /// The number of versions with a main revision <= `main`.
    func count(upTo main: Int64) -> Int {
        var low = 0
        var high = count
        while low < high {
            let middle = (low &+ high) / 2
            if self[middle].revision.main <= main { low = middle &+ 1 } else { high = middle }
        }
        return low
    }

    @inline(__always) mutating func append(_ version: KeyVersion, _ arena: inout KeyArena) {
        let revision = version.revision
        precondition(revision.main >= 0, "a version at revision \(revision)")
        var block = header ?? Self.make(capacity: 1, &arena)
        if block.pointee.isFull { block = Self.makeRoom(block, &arena) }
        let item = Self.item(block, Int(block.pointee.count))
        item.storeBytes(of: version.isTombstone ? revision.main | .min : revision.main, as: Int64.self)
        item.storeBytes(of: UInt32(truncatingIfNeeded: revision.sub), toByteOffset: 8, as: UInt32.self)
        item.storeBytes(of: UInt32(truncatingIfNeeded: version.valueLength), toByteOffset: 12, as: UInt32.self)
        block.pointee.count &+= 1
        header = block
    }

    mutating func dropOldest(_ dropped: Int, _ arena: inout KeyArena) {
        precondition(dropped <= count, "drop \(dropped) of \(count) older versions")
        guard let block = header, dropped > 0 else { return }
        block.pointee.first += UInt32(dropped)
        block.pointee.count -= UInt32(dropped)
        let left = count
        if left > block.pointee.capacity / 4 { return }
        let size = bytes
        header = left == 0 ? nil : Self.make(capacity: left, &arena)
        if let header {
            Self.item(header, 0).copyMemory(from: Self.item(block, 0), byteCount: left &* Self.itemSize)
            header.pointee.count = UInt32(left)
        }
        arena.release(block, size)
    }

    private static func make(capacity: Int, _ arena: inout KeyArena) -> UnsafeMutablePointer<Header> {
        arena.allocate(blockSize(capacity))
            .initializeMemory(as: Header.self, to: Header(first: 0, count: 0, capacity: UInt32(capacity)))
    }

    /// Uses the room that compaction has left at the start, or else enlarges the block.
    private static func makeRoom(
        _ block: UnsafeMutablePointer<Header>, _ arena: inout KeyArena
    ) -> UnsafeMutablePointer<Header> {
        let capacity = Int(block.pointee.capacity)
        if block.pointee.hasRoomAtStart {
            let items = item(block, 0)
            block.pointee.first = 0
            item(block, 0).copyMemory(from: items, byteCount: Int(block.pointee.count) &* itemSize)
            return block
        }
        let newCapacity = Self.capacity(after: capacity)
        block.pointee.capacity = UInt32(newCapacity)
        return arena.grow(block, from: blockSize(capacity), to: blockSize(newCapacity))
            .bindMemory(to: Header.self, capacity: 1)
    }

    /// Large blocks grow in small steps, so that a few writes cannot double the index. Small ones double, because each step leaves
    /// a block in a free list of the arena.
    private static func capacity(after capacity: Int) -> Int {
        capacity &+ (blockSize(capacity) > KeyArena.largestClass ? capacity / 16 : capacity)
    }

    @inline(__always)
    private static func item(_ block: UnsafeMutablePointer<Header>, _ position: Int) -> UnsafeMutableRawPointer {
        UnsafeMutableRawPointer(block) + blockSize(Int(block.pointee.first) &+ position)
    }

    @inline(__always) private static func blockSize(_ capacity: Int) -> Int { itemsOffset &+ capacity &* itemSize }
}
