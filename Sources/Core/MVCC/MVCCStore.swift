// The multi-version store: the key index, records in memory, and the revisions.
//
// Only the replica's owner writes; it holds the write lock for one apply batch. Any thread reads under the read
// lock. The store uses no clocks, tasks or disks. It gets committed records through a `RecordReader` and hands out
// new records through `freezePending`.

import Glibc
import MoonraftKVCodec
import Synchronization

/// All keys with all their versions since the last compaction.
///
/// Files: +Reads (any thread), +History, +Hash, +Transaction, +Compaction, +Restore (the replica).
///
/// Unchecked: guarded by `lock`. The thread that runs the replica's turn is the only writer.
@usableFromInline package final class MVCCStore: @unchecked Sendable {
    package let configuration: MVCCConfiguration
    let lock = StoreLock()
    let pins = ReaderPins()
    /// Guarded by `lock`.
    var index: KeyIndex
    /// Guarded by `lock`.
    var records: RecordBuffer
    /// The bytes of the newest records of all live keys. Guarded by `lock`.
    var liveRecordBytes = 0
    /// Counts restores, so that a read in several chunks notices that the store was replaced. Guarded by `lock`.
    var epoch = 0

    /// Written under the write lock.
    @usableFromInline let publishedRevision = Atomic<Int64>(1)
    let publishedCompactRevision = Atomic<Int64>(-1)
    @usableFromInline let sealed = Atomic<Bool>(false)

    /// Written when the write lock is released.
    private let publishedIndexBytes = Atomic(0)
    private let publishedIndexQuotaUse = Atomic(0)
    private let publishedIndexUseWithoutTombstones = Atomic(0)
    /// Records that reads have found damaged since the last `takeDamage`.
    private let damage = Mutex<[Revision]>([])

    // Only the replica uses the following properties.
    var holdsWriteLock = false
    /// Lets the writer attend to urgent things during a long write. It must not use the store.
    package var onProgress: (() -> Void)?
    var progress: UInt64 = 0
    var transaction: TransactionState?
    /// Changes of the open transaction in order. Their records are in the record buffer.
    var changes: [Change] = []
    var authors = RevisionAuthors()
    /// The size of the records that these changes replace.
    var replacedBytes = 0
    var compaction = CompactionState()

    package init(configuration: MVCCConfiguration = MVCCConfiguration()) {
        self.configuration = configuration
        index = KeyIndex(chunkBytes: configuration.indexChunkBytes)
        records = RecordBuffer(configuration)
    }

    /// The main revision of the newest committed transaction; 1 for an empty store. Any thread.
    @inlinable package var currentRevision: Int64 {
        publishedRevision.load(ordering: .acquiring)
    }

    /// The revision of the last compaction; -1 when there was none, as etcd reports it. Reads at this revision and
    /// above are allowed. Any thread.
    @inline(__always) package var compactRevision: Int64 {
        publishedCompactRevision.load(ordering: .acquiring)
    }

    /// Whether reads of clients are rejected, because another cluster's data is being imported. Hashes and history can
    /// still be read. Any thread.
    @inlinable package var isSealed: Bool { sealed.load(ordering: .acquiring) }

    /// Takes effect for every read that begins afterwards.
    package func seal(_ isSealed: Bool) { writing { sealed.store(isSealed, ordering: .releasing) } }

    /// Takes the write lock for one apply batch. Replica thread only; not nested.
    package func beginBatch() {
        precondition(!holdsWriteLock, "a batch is open already")
        lock.lockForWriting()
        holdsWriteLock = true
    }

    /// Releases the write lock. Readers then see what the batch has committed.
    package func endBatch() {
        precondition(holdsWriteLock && transaction == nil, "no batch, or a transaction is open")
        holdsWriteLock = false
        endWriting()
    }

    private func endWriting() {
        let (arenaBytes, nodes) = index.usage
        let bytes = arenaBytes + nodes * IndexLeaf.size
        let deletedBytes = bytes / max(1, index.entryCount) * (index.entryCount - index.liveCount)
        let exemptBytes = min(deletedBytes + index.tombstoneBytes, configuration.indexQuotaBytes / 16, bytes)
        publishedIndexBytes.store(bytes, ordering: .relaxed)
        publishedIndexQuotaUse.store(bytes - exemptBytes, ordering: .relaxed)
        publishedIndexUseWithoutTombstones.store(bytes - max(exemptBytes, index.tombstoneBytes), ordering: .relaxed)
        lock.unlock()
    }

    /// The memory that the keys and their history need, without what the index keeps for reuse. Any thread.
    package var indexBytesInUse: Int { publishedIndexBytes.load(ordering: .relaxed) }

    /// The bytes that count towards the quota of the index. Any thread.
    ///
    /// A compaction keeps the tombstones of its own revision, so a delete and a compaction alone free nothing. They must still let
    /// writes resume, so deleted keys are exempt up to a sixteenth of the quota.
    package var indexQuotaUse: Int { publishedIndexQuotaUse.load(ordering: .relaxed) }

    /// ``indexQuotaUse`` without the memory that deletes have added. Any thread.
    ///
    /// Deletes are never rejected, and can double an index of short keys. That alone must not stop updates.
    package var indexUseWithoutTombstones: Int { publishedIndexUseWithoutTombstones.load(ordering: .relaxed) }

    /// Whether only deletes have taken the index beyond its quota. It must get no new keys then, which bounds the tombstones.
    package var isIndexFullOfTombstones: Bool {
        indexQuotaUse >= configuration.indexQuotaBytes && indexUseWithoutTombstones < configuration.indexQuotaBytes
    }

    /// Whether puts have filled the quota of the index. Any thread.
    ///
    /// It is false directly after a compaction of the current revision, because the next compaction needs a new revision.
    package var isIndexFull: Bool {
        indexUseWithoutTombstones >= configuration.indexQuotaBytes && currentRevision > compactRevision
    }

    /// Runs `body` under the write lock. Takes the lock unless a batch already holds it.
    func writing<R, E: Error>(_ body: () throws(E) -> R) throws(E) -> R {
        if holdsWriteLock { return try body() }
        lock.lockForWriting()
        defer { endWriting() }
        return try body()
    }

    /// Runs `body` under the read lock. Never call it inside a batch.
    @inline(__always) func reading<R>(_ body: () -> R) -> R {
        lock.lockForReading()
        defer { lock.unlock() }
        return body()
    }

    /// The record at `revision`, from memory or from the reader. Nil means that it is damaged or missing.
    @inline(__always) func record(
        _ revision: Revision, _ session: inout ReaderSession
    ) -> UnsafeRawBufferPointer? {
        if let record = records.find(revision) { return record }
        session.open()
        if let record = session.reader.get(revision) { return record }
        noteDamage(at: revision)
        return nil
    }

    /// The revision to read for a request that names `asked`.
    ///
    /// - Throws: `.futureRevision`, `.compacted`.
    func readRevision(_ asked: Int64, current: Int64) throws(MVCCError) -> Int64 {
        if asked > current { throw .futureRevision(current: current) }
        let revision = asked <= 0 ? current : asked
        let compacted = compactRevision
        if revision < compacted { throw .compacted(compactRevision: compacted) }
        return revision
    }
}

// MARK: - Damage

extension MVCCStore {
    /// The maximum number of damaged records that wait for `takeDamage`. A later read finds the others again.
    private static let maxNotedDamage = 128

    /// Records that a record of the backend is damaged or missing. Any thread.
    package func noteDamage(at revision: Revision) {
        damage.withLock { if $0.count < Self.maxNotedDamage, !$0.contains(revision) { $0.append(revision) } }
    }

    /// The records that were found damaged since the last call.
    package func takeDamage() -> [Revision] {
        damage.withLock { noted in
            defer { noted = [] }
            return noted
        }
    }

    /// The keys whose newest versions are these records. Reads the whole index. Not inside a batch.
    package func keys(at revisions: Set<Revision>) -> [Revision: [UInt8]] {
        var keys: [Revision: [UInt8]] = [:]
        let all: [UInt8] = [0]
        all.withUnsafeBytes { everything in
            reading {
                _ = index.walk(
                    UnsafeRawBufferPointer(start: nil, count: 0), everything, after: nil, revision: .max,
                    isCurrent: true, maxEntries: .max
                ) { place, revision in
                    if revisions.contains(revision) { keys[revision] = place.key }
                    return keys.count < revisions.count
                }
            }
        }
        return keys
    }

    /// A hash of all live keys with their values, revisions and leases. Each write updates it. Only the replica may read
    /// it.
    package var liveHash: UInt64 { index.liveHash }
}

// MARK: - Records for the backend (the replica)

extension MVCCStore {
    /// The records written since the last freeze; nil when there are none. They stay readable in memory until
    /// `release`. Replica thread, outside a transaction.
    package func freezePending() -> PendingRecords? {
        precondition(transaction == nil, "freeze inside a transaction")
        return writing { records.freeze() }
    }

    /// Call it when the backend has committed `pending` and new read transactions see it. Frozen records must be
    /// released in the order in which they were frozen. Not inside a transaction, because that may hold bytes of
    /// records.
    package func release(_ pending: PendingRecords) {
        precondition(transaction == nil, "release inside a transaction")
        writing { records.release(pending) }
    }
}

// MARK: - Statistics

/// The size of the store, for metrics.
package struct StoreStatistics: Equatable, Sendable {
    /// Number of live keys, and the bytes of their newest records.
    package var keys: Int
    package var recordBytes: Int
    /// Keys that only exist in history.
    package var tombstones: Int
    /// Number of versions that are not a key's newest.
    package var olderVersions: Int
    /// Bytes of records that are not committed to the backend.
    package var pendingBytes: Int
    /// Memory of the key index, and of the records in memory.
    package var indexMemoryBytes: Int
    package var recordMemoryBytes: Int
}

extension MVCCStore {
    /// Any thread.
    package var keyCount: Int { reading { index.liveCount } }

    /// Any thread.
    package var statistics: StoreStatistics {
        reading {
            StoreStatistics(
                keys: index.liveCount, recordBytes: liveRecordBytes,
                tombstones: index.entryCount - index.liveCount, olderVersions: index.olderCount,
                pendingBytes: records.pendingBytes, indexMemoryBytes: index.memoryBytes,
                recordMemoryBytes: records.memoryBytes)
        }
    }

    /// The total of the live keys in a range. Any thread; takes the same time for every range.
    package func total(key: UnsafeRawBufferPointer, rangeEnd: UnsafeRawBufferPointer) -> LiveTotal {
        reading { index.liveTotal(key, rangeEnd) }
    }
}

/// The limits of a store.
package struct MVCCConfiguration: Sendable {
    /// The maximum number of keys (or records, for history and hash) read per hold of the read lock.
    package var rangeChunkKeys = 1_000
    /// The maximum number of record bytes copied per hold of the read lock.
    package var rangeChunkBytes = 1 << 20
    /// The memory in which one range may sort or filter its keys.
    package var maxSortBytes = 256 << 20
    /// The quota of the key index. The store only reports its use; it accepts every write.
    package var indexQuotaBytes = Int.max
    /// Above this use of the index, a member begins to reject some writes.
    package var indexSoftQuotaBytes: Int { indexQuotaBytes - indexQuotaBytes / 4 }
    /// A compaction collects about this many revisions, of 16 bytes each, before it deletes their records.
    package var obsoleteRecords = 2_000_000
    /// First and largest size of a chunk in the record buffer. Larger records get their own chunk.
    package var recordChunkBytes = 16 << 10
    package var maxRecordChunkBytes = 256 << 10
    /// Memory for recent records that are already committed to the backend. 0 keeps none.
    package var recentRecordBytes = 8 << 20
    /// Largest chunk of index memory. Use a multiple of the huge page size for large stores.
    package var indexChunkBytes = 2 << 20

    package init() {}
}

/// Why the store rejected a call.
package enum MVCCError: Error, Equatable, Sendable {
    /// The revision is below the compaction revision, or a compaction requests a revision that has been compacted
    /// already.
    case compacted(compactRevision: Int64)
    /// The revision has not happened yet.
    case futureRevision(current: Int64)
    /// Data from another cluster is being imported and cannot be read yet.
    case sealed
    /// A range needs more memory to sort its keys than `MVCCConfiguration.maxSortBytes`.
    case sortTooLarge(limit: Int)
    /// A stored record fails its checksum, is missing, or cannot be decoded.
    case corruptRecord(Revision)
}

// The store's only lock: many readers or one writer. Writers have priority, so a stream of reads never blocks the
// replica.

/// A pthread reader-writer lock that prefers writers. Not recursive.
final class StoreLock: Sendable {
    // Unsafe: the pointer is set once, and pthread synchronizes its memory.
    private nonisolated(unsafe) let handle: UnsafeMutablePointer<pthread_rwlock_t>

    init() {
        handle = .allocate(capacity: 1)
        var attributes = pthread_rwlockattr_t()
        var status = pthread_rwlockattr_init(&attributes)
        precondition(status == 0, "pthread_rwlockattr_init: \(status)")
        status = pthread_rwlockattr_setkind_np(
            &attributes, Int32(PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP))
        precondition(status == 0, "pthread_rwlockattr_setkind_np: \(status)")
        status = pthread_rwlock_init(handle, &attributes)
        precondition(status == 0, "pthread_rwlock_init: \(status)")
        pthread_rwlockattr_destroy(&attributes)
    }

    deinit {
        pthread_rwlock_destroy(handle)
        handle.deallocate()
    }

    @inline(__always) func lockForReading() {
        let status = pthread_rwlock_rdlock(handle)
        precondition(status == 0, "pthread_rwlock_rdlock: \(status)")
    }

    @inline(__always) func lockForWriting() {
        let status = pthread_rwlock_wrlock(handle)
        precondition(status == 0, "pthread_rwlock_wrlock: \(status)")
    }

    @inline(__always) func unlock() {
        let status = pthread_rwlock_unlock(handle)
        precondition(status == 0, "pthread_rwlock_unlock: \(status)")
    }
}
