// What the index knows about a key: its newest version, and where the older ones are.
//
// Most of these numbers are small or zero, so a leaf stores each without its leading zero bytes, little-endian. A
// UInt32 before them has four bits for the length of each. Unlike varints, this form is read without a branch. A key
// that was written once takes about 14 bytes.

/// A copy of one entry of a leaf. Its history is valid until the index changes.
struct KeyEntry {
    /// Numbers are read and written as whole words, so this many bytes must exist after an encoded entry.
    static let padding = 8
    static let maxEncodedSize = 4 + 8 * 8
    /// About what an encoded entry grows by when it gets a history.
    static let historyAddressBytes = 8

    var modMain: Int64
    var modSub: UInt32
    var createMain: Int64
    /// 0 means that the newest version is a tombstone.
    var version: Int64
    var lease: Int64
    var recordSize: UInt32
    /// CRC32C of the newest record; 0 for a tombstone. It is this key's share of `KeyIndex.liveHash`.
    var checksum: UInt32
    var older = KeyHistory()

    @inline(__always) init(
        revision: Revision, create: Int64, version: Int64, lease: Int64, recordSize: Int, checksum: UInt32 = 0
    ) {
        self.checksum = checksum
        modMain = revision.main
        modSub = UInt32(truncatingIfNeeded: revision.sub)
        createMain = create
        self.version = version
        self.lease = lease
        self.recordSize = UInt32(clamping: recordSize)
    }

    @inline(__always) var isLive: Bool { version != 0 }
    @inline(__always) var revision: Revision { Revision(main: modMain, sub: Int64(modSub)) }
    @inline(__always) var metadata: KeyMetadata {
        KeyMetadata(
            createRevision: createMain, modRevision: modMain, modSub: Int64(modSub),
            version: version, lease: lease, recordSize: Int(recordSize))
    }

    /// Whether compaction may find versions to remove here.
    @inline(__always) var isDirty: Bool { !older.isEmpty || !isLive }

    /// The most memory that the deletion of this key has added; 0 if it is live or its history is compacted.
    @inline(__always) var tombstoneBytes: Int {
        isLive || older.isEmpty ? 0 : older.tailBytes &+ Self.historyAddressBytes
    }

    /// What the key adds to a total: nothing if it is deleted.
    @inline(__always) func total(keyLength: Int) -> LiveTotal {
        isLive ? LiveTotal(keys: 1, bytes: keyLength &+ metadata.valueLength(keyLength: keyLength)) : LiveTotal()
    }

    @inline(__always) func newest(keyLength: Int) -> KeyVersion {
        KeyVersion(
            revision: revision, isTombstone: !isLive,
            valueLength: isLive ? metadata.valueLength(keyLength: keyLength) : 0)
    }

    /// The version that a read at main revision `main` sees; it may be a tombstone.
    @inline(__always) func version(at main: Int64) -> (revision: Revision, isTombstone: Bool)? {
        if modMain <= main { return (revision, !isLive) }
        let count = older.count(upTo: main)
        if count == 0 { return nil }
        let version = older[count &- 1]
        return (version.revision, version.isTombstone)
    }

    // MARK: The form in a leaf

    @inline(__always) init(decoding source: UnsafeRawPointer) {
        var lengths = source.loadUnaligned(as: UInt32.self)
        var cursor = source + 4
        @inline(__always) func next() -> Int64 {
            let length = Int(lengths & 15)
            let word = Int64(littleEndian: cursor.loadUnaligned(as: Int64.self))
            lengths &>>= 4
            cursor += length
            // Two shifts, because one by all 64 bits would do nothing.
            let half = Int64(length &* 4)
            return word & ~((-1 &<< half) &<< half)
        }
        modMain = next()
        modSub = UInt32(truncatingIfNeeded: next())
        version = next()
        recordSize = UInt32(truncatingIfNeeded: next())
        createMain = modMain &- next()
        lease = next()
        older = KeyHistory(address: Int(next()))
        checksum = UInt32(truncatingIfNeeded: next())
    }

    /// Calls `body` with the encoded entry.
    @inline(__always) func withEncoded(_ body: (UnsafeRawBufferPointer) -> Void) {
        withUnsafeTemporaryAllocation(byteCount: Self.maxEncodedSize, alignment: 8) { buffer in
            var lengths: UInt32 = 0
            var shift: UInt32 = 0
            var size = 4
            @inline(__always) func add(_ number: Int64) {
                let length = (71 &- number.leadingZeroBitCount) &>> 3
                buffer.storeBytes(of: number.littleEndian, toByteOffset: size, as: Int64.self)
                lengths |= UInt32(truncatingIfNeeded: length) &<< shift
                shift &+= 4
                size &+= length
            }
            add(modMain)
            add(Int64(modSub))
            add(version)
            add(Int64(recordSize))
            add(modMain &- createMain)
            add(lease)
            add(Int64(older.address))
            add(Int64(checksum))
            buffer.storeBytes(of: lengths, as: UInt32.self)
            body(UnsafeRawBufferPointer(start: buffer.baseAddress, count: size))
        }
    }
}

/// What the index knows about a live key without reading its record.
package struct KeyMetadata: Equatable, Sendable {
    package var createRevision: Int64
    package var modRevision: Int64
    package var modSub: Int64
    package var version: Int64
    package var lease: Int64
    /// The size of the encoded record in bytes.
    package var recordSize: Int

    /// The revision of this version's record.
    package var revision: Revision { Revision(main: modRevision, sub: modSub) }
}

/// A whole key in the arena, as length UInt32 and bytes: a separator of an inner node, or a long key of a leaf.
struct StoredKey {
    private let raw: UnsafeMutableRawPointer

    init(_ key: UnsafeRawBufferPointer, _ arena: inout KeyArena) {
        precondition(key.count <= Int(Int32.max), "key of \(key.count) bytes")
        raw = arena.allocate(4 &+ key.count)
        raw.storeBytes(of: UInt32(key.count), as: UInt32.self)
        key.copy(to: raw + 4)
    }

    @inline(__always) var bytes: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: raw + 4, count: Int(raw.load(as: UInt32.self)))
    }

    func release(_ arena: inout KeyArena) { arena.release(raw, 4 &+ bytes.count) }
}

extension UnsafeRawBufferPointer {
    /// All but the first `length` bytes, which must exist.
    @inline(__always) func after(_ length: Int) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: baseAddress?.advanced(by: length), count: count &- length)
    }

    @inline(__always) func copy(to target: UnsafeMutableRawPointer) {
        if let baseAddress { target.copyMemory(from: baseAddress, byteCount: count) }
    }

    /// The number of bytes with which both begin.
    @inline(__always) func commonPrefix(_ other: UnsafeRawBufferPointer) -> Int {
        guard let left = baseAddress, let right = other.baseAddress else { return 0 }
        let limit = Swift.min(count, other.count)
        var length = 0
        while length &+ 8 <= limit {
            let difference =
                (left + length).loadUnaligned(as: UInt64.self) ^ (right + length).loadUnaligned(as: UInt64.self)
            if difference != 0 { return length &+ difference.littleEndian.trailingZeroBitCount / 8 }
            length &+= 8
        }
        while length < limit && self[length] == other[length] { length &+= 1 }
        return length
    }
}
