// The key index as a sequence of blocks. Reading it back is several times faster than indexing the records, because
// the keys arrive in ascending order and the values are not touched.
//
// A block holds whole items. There is one item for each record, in the order of keys and then of revisions:
//
//     shared, length of the tail, tail, main revision, sub revision, version, main − create revision, lease,
//     record size, checksum
//
// Numbers are varints. The key is the first `shared` bytes of the previous key, followed by the tail. Of an older
// version the index knows only the revision, the length of the value, and whether it is a tombstone. Its item describes
// a record with these and with the version 0 or 1.

import Glibc
import MoonraftKVCodec

extension KeyIndex {
    /// Nine varints of at most ten bytes.
    private static let itemOverhead = 90

    /// Passes the index to `write` in blocks of at most `blockBytes`, unless a key is longer. It begins at the
    /// key `first`, and pauses after about `maxItems` items.
    ///
    /// - Returns: the key at which to continue; nil at the end.
    func writeBlocks(from first: [UInt8], maxItems: Int, blockBytes: Int, _ write: (UnsafeRawBufferPointer) -> Void)
        -> [UInt8]?
    {
        var capacity = blockBytes
        var block = UnsafeMutableRawPointer.allocate(byteCount: capacity, alignment: 1)
        var cursor = RawCursor(block)
        defer { block.deallocate() }

        func flush() {
            if cursor.pointer > block { write(UnsafeRawBufferPointer(start: block, count: cursor.pointer - block)) }
            cursor = RawCursor(block)
        }

        defer { flush() }
        var start = first.withUnsafeBytes { lowerBound($0).place }
        var items = 0
        var whole = UnsafeMutableRawBufferPointer(start: nil, count: 0)
        defer { whole.deallocate() }
        while true {
            let leaf = start.leaf
            for position in start.position..<leaf.count {
                let place = LeafPlace(leaf: leaf, position: position)
                if items >= maxItems { return place.key }
                let newest = leaf.entry(position)
                var shared = leaf.shared(position)
                var tail = leaf.tail(position)
                if items == 0 {
                    // The key before this one may have changed since the last pause.
                    whole = .allocate(byteCount: leaf.keyLength(position), alignment: 1)
                    place.withKey { whole.copyMemory(from: $0) }
                    shared = 0
                    tail = UnsafeRawBufferPointer(whole)
                }
                items += newest.older.count + 1
                for age in 0...newest.older.count {
                    let room = tail.count + Self.itemOverhead
                    if cursor.pointer - block + room > blockBytes { flush() }
                    if room > capacity {
                        block.deallocate()
                        block = .allocate(byteCount: room, alignment: 1)
                        capacity = room
                        cursor = RawCursor(block)
                    }
                    let entry =
                        age < newest.older.count ? KeyEntry(newest.older[age], keyLength: shared + tail.count) : newest
                    cursor.item(shared, tail, entry)
                    shared = shared + tail.count
                    tail = tail.after(tail.count)
                }
            }
            guard let next = leaf.next else { return nil }
            start = LeafPlace(leaf: next, position: 0)
        }
    }
}

extension KeyEntry {
    fileprivate init(_ old: KeyVersion, keyLength: Int) {
        let main = old.revision.main
        let size =
            dataFieldSize(keyLength) + 2 * int64FieldSize(main) + int64FieldSize(1) + dataFieldSize(old.valueLength)
        self.init(revision: old.revision, create: main, version: old.isTombstone ? 0 : 1, lease: 0, recordSize: size)
    }
}

extension RawCursor {
    fileprivate mutating func item(_ shared: Int, _ tail: UnsafeRawBufferPointer, _ entry: KeyEntry) {
        varint(UInt64(shared))
        varint(UInt64(tail.count))
        raw(tail)
        varint(UInt64(bitPattern: entry.modMain))
        varint(UInt64(entry.modSub))
        varint(UInt64(bitPattern: entry.version))
        varint(UInt64(bitPattern: entry.modMain &- entry.createMain))
        varint(UInt64(bitPattern: entry.lease))
        varint(UInt64(entry.recordSize))
        varint(UInt64(entry.checksum))
    }
}

extension MVCCStore {
    /// The number of records that the index knows: all versions of all keys.
    package var recordCount: Int { reading { index.entryCount + index.olderCount } }

    /// Passes the index to `write` as blocks for ``IndexLoader``. No block is empty. Any thread; `write` runs without the lock.
    ///
    /// Writes may continue meanwhile. The blocks then have all earlier records and some of theirs, and
    /// ``StoreContents/catchUp(from:with:compactedTo:)`` adds the others. They are useless if a compaction has run.
    package func writeIndex(blockBytes: Int, _ write: (UnsafeRawBufferPointer) throws -> Void) rethrows {
        var next: [UInt8]? = []
        while let first = next {
            var blocks: [[UInt8]] = []
            next = reading {
                index.writeBlocks(from: first, maxItems: 4 * configuration.rangeChunkKeys, blockBytes: blockBytes) {
                    blocks.append([UInt8]($0))
                }
            }
            for block in blocks { try block.withUnsafeBytes(write) }
        }
    }
}

/// Builds an index from the blocks of ``MVCCStore/writeIndex(blockBytes:_:)``.
package struct IndexLoader {
    package private(set) var contents: StoreContents
    /// The last key is the first `keyLength` bytes.
    private var key: [UInt8] = []
    private var keyLength = 0
    private var lastRevision: Revision?

    package init(configuration: MVCCConfiguration) {
        contents = StoreContents(configuration: configuration)
    }

    /// Adds the next block. Returns false if it does not decode or is out of order; the contents are then incomplete.
    package mutating func add(_ block: UnsafeRawBufferPointer) -> Bool {
        var reader = ProtoReader(block)
        while !reader.isAtEnd {
            guard (try? addItem(&reader)) == true else { return false }
        }
        return true
    }

    @inline(__always) private mutating func addItem(_ reader: inout ProtoReader) throws(DecodeError) -> Bool {
        @inline(__always) func number() throws(DecodeError) -> Int64 { Int64(bitPattern: try reader.varint()) }
        let shared = Int(try number())
        let tail = try reader.slice(ProtoTag(field: 1, wireType: 2))
        let revision = Revision(main: try number(), sub: try number())
        let (version, create, lease, size) = try (number(), revision.main &- number(), number(), Int(number()))
        let checksum = UInt32(truncatingIfNeeded: try number())
        guard shared >= 0, shared <= keyLength, revision.main > 0, version >= 0 else { return false }

        let (order, common) = key.withUnsafeBytes { all in
            let last = UnsafeRawBufferPointer(rebasing: all[shared..<keyLength])
            return (KeyRange.compare(tail, last), shared &+ tail.commonPrefix(last))
        }
        if let lastRevision, order < 0 || (order == 0 && revision <= lastRevision) { return false }
        let isKnown = order == 0 && lastRevision != nil
        lastRevision = revision
        keyLength = shared &+ tail.count
        if key.count < keyLength { key.append(contentsOf: repeatElement(0, count: keyLength - key.count)) }

        let index = contents.index
        var replacedBytes = 0
        key.withUnsafeMutableBytes { [keyLength] all in
            UnsafeMutableRawBufferPointer(rebasing: all[shared...]).copyMemory(from: tail)
            let key = UnsafeRawBufferPointer(rebasing: all[..<keyLength])
            // The key belongs at the end of the last leaf, so only a split makes a search necessary.
            let end = index.lastLeafOnPath.map {
                LeafPlace(leaf: $0, position: $0.count &- (isKnown ? 1 : 0), shared: min(common, IndexLeaf.longKey))
            }
            let place = end ?? index.locate(key).place
            if isKnown {
                if place.entry.isLive { replacedBytes = Int(place.entry.recordSize) }
                index.replace(
                    place, revision: revision, create: create, version: version, lease: lease, recordSize: size,
                    checksum: checksum)
            } else {
                index.insert(
                    key, at: place, revision: revision, create: create, version: version, lease: lease,
                    recordSize: size, checksum: checksum
                )
            }
        }
        contents.note(revision, lease: lease, growth: (version == 0 ? 0 : size) &- replacedBytes)
        return true
    }
}

// Allocates the memory of the key index. Lookups access it randomly and would spend most of their time on address
// translation with small pages. The chunks are therefore sized and aligned for huge pages.

/// Allocates chunks that start small and double in size, so a small store uses little memory.
struct IndexChunks: ~Copyable {
    private static let hugePage = 2 << 20
    private static let firstSize = 64 << 10

    private var chunks: [UnsafeMutableRawPointer] = []
    private var nextSize = firstSize
    private let maxSize: Int
    /// Bytes allocated from the system.
    private(set) var reservedBytes = 0

    init(maxSize: Int) {
        self.maxSize = max(Self.firstSize, maxSize)
    }

    deinit {
        for chunk in chunks { free(chunk) }
    }

    /// Allocates a chunk. Large chunks are aligned to a huge page.
    mutating func make() -> (start: UnsafeMutableRawPointer, size: Int) {
        let size = nextSize
        nextSize = min(maxSize, nextSize &* 2)
        var chunk: UnsafeMutableRawPointer?
        let isHuge = size % Self.hugePage == 0
        let status = posix_memalign(&chunk, isHuge ? Self.hugePage : 4_096, size)
        guard status == 0, let chunk else {
            preconditionFailure("out of memory: \(size) bytes for the key index")
        }
        // This is only a hint. Without huge pages everything works, but slower.
        if isHuge { _ = madvise(chunk, size, MADV_HUGEPAGE) }
        chunks.append(chunk)
        reservedBytes &+= size
        return (chunk, size)
    }
}
