import DequeModule
import Glibc
import MoonraftBase

/// All records in memory: released ones that are kept for a while, frozen ones that the backend is committing, and
/// the active run to which `put` and `delete` append. Guarded by the store's lock.
///
/// Together the runs contain every record from `oldestMain` on, in ascending order and without gaps.
final class RecordBuffer {
    /// Rare writes make a run each. Without this limit they would fill the memory for recent records over hours, and
    /// lookups would search hundreds of runs.
    private static let maxRecentRuns = 16

    private let configuration: MVCCConfiguration
    private(set) var active: PendingRecords
    /// Frozen runs that have not been released, oldest first.
    private var frozen: Deque<PendingRecords> = []
    /// Released runs, oldest first.
    private var recent: Deque<PendingRecords> = []
    private var recentBytes = 0
    /// All runs in ascending order without reference counting, for lookups.
    private var row: UnsafeMutablePointer<Unmanaged<PendingRecords>>
    private var rowCapacity = 16
    private var rowCount = 0
    /// The main revision of the first record in memory; `Int64.max` when there is none.
    private(set) var oldestMain = Int64.max

    init(_ configuration: MVCCConfiguration) {
        self.configuration = configuration
        active = Self.run(configuration)
        row = .allocate(capacity: rowCapacity)
        rebuildRow()
    }

    deinit { row.deallocate() }

    static func run(_ configuration: MVCCConfiguration) -> PendingRecords {
        PendingRecords(
            chunkBytes: configuration.recordChunkBytes,
            maxChunkBytes: configuration.maxRecordChunkBytes)
    }

    /// Bytes of records that are not committed to the backend.
    var pendingBytes: Int { frozen.reduce(active.recordBytes) { $0 + $1.recordBytes } }
    /// Memory used, including recent records.
    var memoryBytes: Int { frozen.reduce(active.reservedBytes + recentBytes) { $0 + $1.reservedBytes } }

    @inline(__always) func append(
        _ revision: Revision, isTombstone: Bool, length: Int, author: [UInt8] = []
    ) -> UnsafeMutableRawPointer {
        if oldestMain == .max { oldestMain = revision.main }
        return active.append(revision, isTombstone: isTombstone, length: length, author: author)
    }

    /// The first record in memory. Records of one revision can be in different runs if they came from another cluster, so
    /// the ones before it may have left memory.
    var oldest: Revision {
        for position in 0..<rowCount {
            let run = row[position].takeUnretainedValue()
            if run.count > 0 { return run.items[0].revision }
        }
        return Revision(main: .max, sub: 0)
    }

    /// The record at exactly this revision; nil when it is not in memory.
    @inline(__always) func find(_ revision: Revision) -> UnsafeRawBufferPointer? {
        if revision.main < oldestMain { return nil }
        var position = rowCount &- 1
        while position >= 0 {
            let hit: UnsafeRawBufferPointer?? = row[position]._withUnsafeGuaranteedRef { run in
                if run.count == 0 || revision < run.items[0].revision { return nil }
                return .some(run.find(revision))
            }
            if let hit { return hit }
            position &-= 1
        }
        return nil
    }

    /// Visits the records in memory with a revision >= `from` in ascending order, until `body` returns false.
    func scan(
        from: Revision, _ body: (Revision, _ isTombstone: Bool, UnsafeRawBufferPointer) -> Bool
    ) {
        for position in 0..<rowCount {
            let run = row[position].takeUnretainedValue()
            if run.count == 0 || run.items[run.count - 1].revision < from { continue }
            for item in run.lowerBound(from)..<run.count {
                let found = run.items[item]
                if !body(found.revision, found.isTombstone, found.record) { return }
            }
        }
    }

    /// Returns the records written since the last freeze; nil when there are none.
    func freeze() -> PendingRecords? {
        if active.count == 0 { return nil }
        let run = active
        frozen.append(run)
        active = Self.run(configuration)
        rebuildRow()
        return run
    }

    /// Call it when the backend has committed `run`, so that readers can find the records there.
    func release(_ run: PendingRecords) {
        guard let first = frozen.first, first === run else {
            preconditionFailure("released out of order: \(frozen.count) frozen runs")
        }
        frozen.removeFirst()
        recent.append(run)
        recentBytes += run.reservedBytes
        while recentBytes > configuration.recentRecordBytes || recent.count > Self.maxRecentRuns,
            let oldest = recent.first
        {
            recentBytes -= oldest.reservedBytes
            recent.removeFirst()
        }
        rebuildRow()
    }

    private func rebuildRow() {
        let runs = recent + frozen + [active]
        if runs.count > rowCapacity {
            row.deallocate()
            rowCapacity = runs.count * 2
            row = .allocate(capacity: rowCapacity)
        }
        for (position, run) in runs.enumerated() {
            (row + position).initialize(to: Unmanaged.passUnretained(run))
        }
        rowCount = runs.count
        oldestMain = runs.first { $0.count > 0 }.map { $0.items[0].main } ?? .max
    }
}

// Records in memory: those that are not committed to the backend yet, and a limited number of recently committed
// ones. Readers look here first. A read therefore never needs the backend's write transaction and never sees a
// state that did not exist (etcd issues 17158 and 17228).

/// A run of records in ascending revision order. The replica fills it, freezes it and hands it to the backend
/// thread. After that it is immutable, and it is freed with its last reference.
///
/// Unchecked: the holder of the store's write lock is the owner until then.
package final class PendingRecords: @unchecked Sendable {
    private let owner = ThreadOwner()
    /// The position of one record.
    struct Item {
        var main: Int64
        var bytes: UnsafeMutableRawPointer
        var sub: UInt32
        var length: UInt32
        var isTombstone: Bool

        @inline(__always) var revision: Revision { Revision(main: main, sub: Int64(sub)) }
        @inline(__always) var record: UnsafeRawBufferPointer {
            UnsafeRawBufferPointer(start: bytes, count: Int(length))
        }
    }

    private(set) var items: UnsafeMutablePointer<Item>
    private var capacity: Int
    /// Number of records.
    package private(set) var count = 0
    /// Total size of the records.
    package private(set) var recordBytes = 0
    /// Bytes allocated from the system for the records.
    private(set) var reservedBytes = 0
    private var chunks: [UnsafeMutableRawPointer] = []
    private var next: UnsafeMutableRawPointer
    private var left = 0
    private var chunkBytes: Int
    private let maxChunkBytes: Int

    init(chunkBytes: Int, maxChunkBytes: Int) {
        self.chunkBytes = max(256, chunkBytes)
        self.maxChunkBytes = max(256, maxChunkBytes)
        capacity = 64
        items = .allocate(capacity: capacity)
        next = UnsafeMutableRawPointer(items)
        reservedBytes = capacity * MemoryLayout<Item>.stride
    }

    deinit {
        for chunk in chunks { free(chunk) }
        items.deallocate()
    }

    /// The stored author of a record in any run. It precedes the record, with its length in between.
    package static func author(of record: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        guard let end = record.baseAddress?.advanced(by: -MemoryLayout<UInt16>.size) else { return record }
        let length = Int(end.loadUnaligned(as: UInt16.self))
        return UnsafeRawBufferPointer(start: end - length, count: length)
    }

    /// Reserves memory for the next record. The caller must write it at once.
    func append(
        _ revision: Revision, isTombstone: Bool, length: Int, author: [UInt8] = []
    ) -> UnsafeMutableRawPointer {
        owner.assertCurrent()
        defer { owner.release() }
        precondition(length >= 0 && length <= Int(Int32.max), "record of \(length) bytes")
        let head = author.count &+ MemoryLayout<UInt16>.size
        if left < head &+ length { newChunk(atLeast: head &+ length) }
        if count == capacity { widen() }
        author.withUnsafeBytes { UnsafeMutableRawBufferPointer(start: next, count: $0.count).copyMemory(from: $0) }
        next.storeBytes(of: UInt16(author.count), toByteOffset: author.count, as: UInt16.self)
        let bytes = next + head
        next = bytes + length
        left &-= head &+ length
        (items + count).initialize(
            to: Item(
                main: revision.main, bytes: bytes, sub: UInt32(truncatingIfNeeded: revision.sub),
                length: UInt32(length), isTombstone: isTombstone))
        count &+= 1
        recordBytes &+= author.count &+ length
        return bytes
    }

    /// The record at exactly this revision; nil when it is not here.
    @inline(__always) func find(_ revision: Revision) -> UnsafeRawBufferPointer? {
        if count == 0 { return nil }
        // Most revisions have one record. Its position is then the distance from the first revision.
        let guess = revision.main &- items[0].main
        if guess >= 0 && guess < count {
            let item = items[Int(guess)]
            if item.main == revision.main && Int64(item.sub) == revision.sub { return item.record }
        }
        let position = lowerBound(revision)
        if position == count || items[position].revision != revision { return nil }
        return items[position].record
    }

    /// The position of the first record with a revision >= `revision`.
    func lowerBound(_ revision: Revision) -> Int {
        var low = 0
        var high = count
        while low < high {
            let middle = (low &+ high) / 2
            if items[middle].revision < revision { low = middle &+ 1 } else { high = middle }
        }
        return low
    }

    /// Visits the records in ascending order. The bytes are valid as long as this object exists.
    package func forEach<Failure: Error>(
        _ body: (Revision, _ isTombstone: Bool, UnsafeRawBufferPointer) throws(Failure) -> Void
    ) throws(Failure) {
        for position in 0..<count {
            let item = items[position]
            try body(item.revision, item.isTombstone, item.record)
        }
    }

    private func widen() {
        let wider = UnsafeMutablePointer<Item>.allocate(capacity: capacity * 2)
        wider.moveInitialize(from: items, count: count)
        items.deallocate()
        items = wider
        reservedBytes += capacity * MemoryLayout<Item>.stride
        capacity *= 2
    }

    private func newChunk(atLeast length: Int) {
        let size = max(chunkBytes, length)
        guard let chunk = malloc(size) else {
            preconditionFailure("out of memory: \(size) bytes for records")
        }
        chunks.append(chunk)
        reservedBytes += size
        next = chunk
        left = size
        chunkBytes = min(maxChunkBytes, chunkBytes &* 2)
    }
}
