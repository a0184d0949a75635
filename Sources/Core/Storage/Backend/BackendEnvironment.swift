import CMoonraftLMDB
import CMoonraftSupport
import Glibc
import MoonraftBase
import MoonraftDisk
import MoonraftKVCodec
import Synchronization

/// An open LMDB environment with its buckets. It closes when the backend and all readers have been released.
///
/// Unchecked: guarded by LMDB, which lets any thread use an environment and its database handles. Two threads must not use one
/// transaction at the same time; `Backend` and `BackendReader` ensure that.
final class BackendEnvironment: @unchecked Sendable {
    private static let numbers = Atomic<UInt64>(0)

    /// The approximate size of what precedes a record's value in its page: LMDB's header and the revision.
    private static let nodeHeadBytes = 32

    /// Differs for each environment of this process.
    let number = numbers.add(1, ordering: .relaxed).newValue
    let path: String
    let mapBytes: UInt64
    let maxReaders: UInt32
    let pointer: OpaquePointer
    /// Database handles by bucket. Written once, before the environment is shared.
    private(set) var handles: [MDB_dbi] = []
    /// `BackendSummary.hasCompressedRecords`. It is set before the commit of the first such record.
    let hasCompressedRecords = Atomic(false)
    /// The same for the format that has authors.
    let hasAuthors = Atomic(false)
    /// `storage.compression`
    let wantsCompression: Bool
    /// For the write transaction, of which there is one at a time.
    let writersCodec = RecordCodec()
    let cache: PageCache
    /// The summary of the last commit. The writer trusts this copy, not the one in the file.
    let summary = Mutex(BackendSummary())
    /// The error of a failed commit; nil while all commits have succeeded.
    let poison = Mutex<String?>(nil)
    /// The size of a page if pages are aligned to it in memory, otherwise 0.
    private(set) var alignedPageBytes = 0

    /// - Parameter adopted: the summary of a file whose first transaction will give it the present format.
    init(path: String, configuration: BackendConfiguration, adopted: BackendSummary? = nil) throws(BackendError) {
        try checkLibraryVersion(toOpen: path)
        try onBackendDisk { () throws(DiskError) in
            try BackendFiles.allocateLock(BackendFiles.lock(path), readers: configuration.maxReaders, on: PosixDisk())
        }
        self.path = path
        mapBytes = configuration.mapBytes
        maxReaders = configuration.maxReaders
        wantsCompression = configuration.compression
        cache = PageCache(memoryBytes: configuration.memoryBytes)
        var created: OpaquePointer?
        let code = mdb_env_create(&created)
        guard code == 0, let created else {
            throw .failed(
                operation: "create environment for", path: path, code: code,
                text: String(cString: mdb_strerror(code)))
        }
        pointer = created
        try check(mdb_env_set_mapsize(pointer, Int(clamping: mapBytes)), "set map size of")
        try check(
            mdb_env_set_maxdbs(pointer, UInt32(BackendBucket.allCases.count)), "set buckets of")
        try check(mdb_env_set_maxreaders(pointer, maxReaders), "set readers of")
        // The system would read about 100 pages around each one that is missing. Readers ask for what they need (``PageCache``).
        try check(mdb_env_open(pointer, path, UInt32(MDB_NOTLS | MDB_NORDAHEAD), 0o600), "open")
        // Free the slots of killed processes; they would pin their pages forever.
        var stale: Int32 = 0
        try check(mdb_reader_check(pointer, &stale), "check readers of")
        var statistics = MDB_stat()
        try check(mdb_env_stat(pointer, &statistics), "inspect")
        if statistics.ms_psize <= getpagesize() { alignedPageBytes = Int(statistics.ms_psize) }
        try openBuckets(adopted: adopted)
        cache.opened(fileBytes: try usedBytes())
    }

    deinit {
        mdb_env_close(pointer)
    }

    func check(_ code: Int32, _ operation: @autoclosure () -> String) throws(BackendError) {
        if code != 0 {
            throw BackendError(code, operation(), self)
        }
    }

    /// The size of the part of the file that has ever been used, in bytes.
    func usedBytes() throws(BackendError) -> UInt64 {
        var information = MDB_envinfo()
        var statistics = MDB_stat()
        try check(mdb_env_info(pointer, &information), "inspect")
        try check(mdb_env_stat(pointer, &statistics), "inspect")
        return (UInt64(information.me_last_pgno) + 1) * UInt64(statistics.ms_psize)
    }

    /// The descriptor of the data file.
    var descriptor: Int32 {
        var descriptor: mdb_filehandle_t = -1
        // It fails only for a null pointer.
        mdb_env_get_fd(pointer, &descriptor)
        return descriptor
    }

    func begin(writing: Bool) throws(BackendError) -> OpaquePointer {
        var transaction: OpaquePointer?
        let flags = writing ? 0 : UInt32(MDB_RDONLY)
        try check(mdb_txn_begin(pointer, nil, flags, &transaction), "begin a transaction on")
        guard let transaction else {
            preconditionFailure("LMDB began a transaction without giving it")
        }
        return transaction
    }

    /// Opens or creates all buckets, and reads the format.
    private func openBuckets(adopted: BackendSummary?) throws(BackendError) {
        let transaction = try begin(writing: true)
        do throws(BackendError) {
            for bucket in BackendBucket.allCases {
                var handle: MDB_dbi = 0
                try check(
                    mdb_dbi_open(transaction, bucket.name, UInt32(MDB_CREATE), &handle),
                    "open bucket \(bucket.name) of")
                handles.append(handle)
            }
            if try isEmpty(transaction) { try writeFormat(BackendSummary(), transaction) }
            let stored: BackendFormat = if let adopted { .current(adopted) } else { try format(transaction) }
            switch stored {
            case .current(let found):
                hasCompressedRecords.store(found.hasCompressedRecords, ordering: .releasing)
                hasAuthors.store(found.hasAuthors, ordering: .releasing)
                summary.withLock { $0 = found }
            case .damaged: throw .corrupt(path: path, detail: BackendFormat.damage)
            case .unsupported(let found):
                throw .unsupportedFormat(path: path, found: found)
            }
        } catch {
            mdb_txn_abort(transaction)
            throw error
        }
        try check(mdb_txn_commit(transaction), "commit to")
    }

    private func isEmpty(_ transaction: OpaquePointer) throws(BackendError) -> Bool {
        for handle in handles {
            var statistics = MDB_stat()
            try check(mdb_stat(transaction, handle, &statistics), "inspect")
            if statistics.ms_entries > 0 { return false }
        }
        return true
    }

    private func format(_ transaction: OpaquePointer) throws(BackendError) -> BackendFormat {
        BackendFormat(
            version: try storedMeta(transaction, Array(BackendFormat.key.utf8)),
            summary: try storedMeta(transaction, BackendSummary.key))
    }

    func writeFormat(_ summary: BackendSummary, _ transaction: OpaquePointer) throws(BackendError) {
        try write(summary, transaction)
        try Array(BackendFormat.key.utf8).withUnsafeBufferPointer { key throws(BackendError) in
            try reserve(transaction, .meta, UnsafeRawBufferPointer(key), byteCount: 4)
                .storeBytes(of: summary.format.bigEndian, as: UInt32.self)
        }
    }
}

// MARK: - Values as they are stored

extension BackendEnvironment {
    /// A value with its trailer, not verified.
    @inline(__always) func stored(
        _ transaction: OpaquePointer, _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer
    ) throws(BackendError) -> UnsafeRawBufferPointer? {
        guard key.count >= 1, key.count <= BackendBucket.maxKeyBytes else {
            // Such a key cannot have been stored.
            return nil
        }
        var key = MDB_val(key)
        var value = MDB_val()
        let code = mdb_get(transaction, handles[bucket.rawValue], &key, &value)
        if code == MDB_NOTFOUND {
            return nil
        }
        try check(code, "read bucket \(bucket.name) of")
        return value.bytes
    }

    func storedMeta(_ transaction: OpaquePointer, _ key: [UInt8]) throws(BackendError) -> UnsafeRawBufferPointer? {
        try key.withUnsafeBufferPointer { key throws(BackendError) in
            try stored(transaction, .meta, UnsafeRawBufferPointer(key))
        }
    }

    /// Visits keys and stored values in key order until `body` returns false.
    ///
    /// - Returns: whether the scan has reached the end of the bucket.
    @inline(__always) func scanStored(
        _ transaction: OpaquePointer, _ bucket: BackendBucket, from start: UnsafeRawBufferPointer?,
        _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) throws(BackendError) -> Bool
    ) throws(BackendError) -> Bool {
        var cursor: OpaquePointer?
        try check(mdb_cursor_open(transaction, handles[bucket.rawValue], &cursor), "read bucket \(bucket.name) of")
        defer { mdb_cursor_close(cursor) }
        var key = MDB_val()
        var value = MDB_val()
        var operation = MDB_FIRST
        if let start, start.count > 0 {
            key = MDB_val(start)
            operation = MDB_SET_RANGE
        }
        while true {
            let code = mdb_cursor_get(cursor, &key, &value, operation)
            if code == MDB_NOTFOUND {
                return true
            }
            try check(code, "read bucket \(bucket.name) of")
            guard key.mv_size <= BackendBucket.maxKeyBytes, isInsideItsPages(value.bytes) else {
                throw .corrupt(path: path, detail: "bucket \(bucket.name): a record runs over the end of its page")
            }
            prefetch(after: value.bytes)
            guard try body(key.bytes, value.bytes) else {
                return false
            }
            operation = MDB_NEXT
        }
    }

    /// Appended pages mostly follow each other in the file, but each is filled from its end. The processor does not
    /// predict that order. A wrong guess does no harm: a prefetch never faults.
    @inline(__always) private func prefetch(after value: UnsafeRawBufferPointer) {
        guard value.count < alignedPageBytes, let start = value.baseAddress else { return }
        let nextPage = UnsafeRawPointer(bitPattern: (Int(bitPattern: start) | (alignedPageBytes &- 1)) &+ 1)
        moonraft_prefetch(nextPage, 1)
        moonraft_prefetch(start + alignedPageBytes - Self.nodeHeadBytes, value.count &+ Self.nodeHeadBytes)
    }

    /// Makes room for a value, which the caller must write before the transaction's next change.
    func reserve(
        _ transaction: OpaquePointer, _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer, byteCount: Int,
        append: Bool = false
    ) throws(BackendError) -> UnsafeMutableRawBufferPointer {
        var key = MDB_val(key)
        var value = MDB_val(mv_size: byteCount, mv_data: nil)
        let flags = UInt32(MDB_RESERVE) | (append ? UInt32(MDB_APPEND) : 0)
        let code = mdb_put(transaction, handles[bucket.rawValue], &key, &value, flags)
        if code == MDB_KEYEXIST { throw .outOfOrder(bucket: bucket) }
        try check(code, "write bucket \(bucket.name) of")
        return UnsafeMutableRawBufferPointer(start: value.mv_data, count: byteCount)
    }

    func write(_ summary: BackendSummary, _ transaction: OpaquePointer) throws(BackendError) {
        let value = summary.encoded
        try BackendSummary.key.withUnsafeBufferPointer { key throws(BackendError) in
            let key = UnsafeRawBufferPointer(key)
            let stored = try reserve(
                transaction, .meta, key, byteCount: value.count + RecordChecksum.trailerBytes(.meta))
            stored.copyBytes(from: value)
            RecordChecksum.seal(stored, .meta, seed: RecordChecksum.seed(.meta, key))
        }
    }

    /// Whether a value in the mapped file ends where its pages end. LMDB trusts the stored length, and reading beyond
    /// the end of the file would crash the process. See BackendFile.swift for the format.
    @inline(__always) func isInsideItsPages(_ value: UnsafeRawBufferPointer) -> Bool {
        guard alignedPageBytes > 0, let start = value.baseAddress else { return true }
        let offset = Int(bitPattern: start) & (alignedPageBytes &- 1)
        if offset &+ value.count <= alignedPageBytes { return true }
        // A long value follows the header of its first overflow page, which ends with the number of pages.
        return offset == 16 && (start - 6).loadUnaligned(as: UInt16.self) == 4
            && offset &+ value.count <= Int((start - 4).loadUnaligned(as: UInt32.self)) &* alignedPageBytes
    }

    /// A stored value without its trailer.
    ///
    /// - Throws: `.damagedRecord` or `.corrupt` when it fails its checksum.
    @inline(__always) func verified(
        _ stored: UnsafeRawBufferPointer, _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer
    ) throws(BackendError) -> UnsafeRawBufferPointer {
        if BackendSummary.describesFile(bucket, key) { return stored }
        guard let value = RecordChecksum.verified(stored, bucket, seed: RecordChecksum.seed(bucket, key)) else {
            throw damage(bucket, key)
        }
        return value
    }

    /// Takes the author off a verified value.
    @inline(__always) func parts(_ value: UnsafeRawBufferPointer, _ bucket: BackendBucket) -> AuthoredRecord {
        bucket == .key && hasAuthors.load(ordering: .acquiring) ? AuthoredRecord(value) : AuthoredRecord(record: value)
    }

    /// Such a value as its writer gave it. It is valid until `codec` is used again.
    @inline(__always) func plain(
        _ value: UnsafeRawBufferPointer, _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer, _ codec: RecordCodec
    ) throws(BackendError) -> UnsafeRawBufferPointer {
        guard bucket == .key, hasCompressedRecords.load(ordering: .acquiring) else { return value }
        guard let plain = codec.plain(value) else { throw damage(bucket, key) }
        return plain
    }

    /// The error for a record that fails its checksum.
    func damage(_ bucket: BackendBucket, _ key: UnsafeRawBufferPointer) -> BackendError {
        if bucket == .key, let revision = RevisionKey(key) { return .damagedRecord(path: path, revision) }
        return .corrupt(path: path, detail: BackendFileError(damaged: bucket, key).description)
    }
}

extension BackendError {
    /// The error for a result code of LMDB.
    init(_ code: Int32, _ operation: String, _ environment: BackendEnvironment) {
        let text = String(cString: mdb_strerror(code))
        switch code {
        case MDB_MAP_FULL: self = .mapFull(limit: environment.mapBytes)
        case MDB_TXN_FULL: self = .transactionFull
        case MDB_READERS_FULL: self = .readersFull(limit: environment.maxReaders)
        case MDB_CORRUPTED, MDB_PAGE_NOTFOUND, MDB_INVALID, MDB_VERSION_MISMATCH, MDB_PANIC, MDB_CURSOR_FULL,
            MDB_PAGE_FULL, MDB_INCOMPATIBLE, MDB_BAD_TXN, MDB_BAD_DBI:
            self = .corrupt(path: environment.path, detail: "\(operation): \(text)")
        default:
            self = .failed(
                operation: operation, path: environment.path, code: code, text: text)
        }
    }
}

extension MDB_val {
    init(_ bytes: UnsafeRawBufferPointer) {
        self.init(
            mv_size: bytes.count, mv_data: UnsafeMutableRawPointer(mutating: bytes.baseAddress))
    }

    /// The bytes that LMDB points to. They are valid as long as the transaction allows.
    var bytes: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: mv_data, count: mv_size)
    }
}

/// LMDB 1.0 has another file format. It would call our files invalid, and our checks of pages would call its files damaged.
private func checkLibraryVersion(toOpen path: String) throws(BackendError) {
    var major: Int32 = 0
    var minor: Int32 = 0
    var patch: Int32 = 0
    mdb_version(&major, &minor, &patch)
    if major == MDB_VERSION_MAJOR, minor == MDB_VERSION_MINOR { return }
    throw .failed(
        operation: "open", path: path, code: MDB_VERSION_MISMATCH,
        text: "this system has LMDB \(major).\(minor).\(patch), which has another file format; install LMDB 0.9")
}

// Tracks which environment a backend uses and who reads it.
//
// To replace a backend's file, another environment is opened next to the old one. A process must not open one LMDB
// lock file twice, because closing either one releases the locks of both. The old lock file is therefore removed
// first: its readers keep the open file, and the new environment creates its own.

/// The current environment, its predecessors and the readers. Any thread.
final class BackendEnvironments: Sendable {
    private struct State: Sendable {
        var current: BackendEnvironment
        /// Replaced environments. The writer's thread closes them.
        var retired: [BackendEnvironment] = []
        var readers: [ObjectIdentifier: WeakReader] = [:]
    }

    private struct WeakReader: Sendable {
        weak let reader: BackendReader?
    }

    private let state: Mutex<State>
    /// Identifies the current environment. Readers compare it without the lock.
    private let identity: Atomic<UInt>

    /// ``PageCache/isCold`` of the current environment, for readers that have none at the moment.
    private let wasCold: Atomic<Bool>
    /// The same for ``PageCache/lastOldRevision(newest:now:)``.
    let lastOldRevision = Atomic(Int64.max)

    init(_ environment: BackendEnvironment) {
        wasCold = Atomic(environment.cache.isCold)
        state = Mutex(State(current: environment))
        identity = Atomic(Self.identity(environment))
    }

    var current: BackendEnvironment { state.withLock { $0.current } }

    var isCold: Bool { wasCold.load(ordering: .relaxed) }

    func watchPageFaults(now: Instant) {
        let environment = current
        environment.cache.update(now: now, fileBytes: (try? environment.usedBytes()) ?? 0)
        wasCold.store(environment.cache.isCold, ordering: .relaxed)
        let newest = environment.summary.withLock { $0.newest.main }
        lastOldRevision.store(environment.cache.lastOldRevision(newest: newest, now: now), ordering: .relaxed)
    }

    func isReplaced(since environment: BackendEnvironment?) -> Bool {
        guard let environment else { return false }
        return identity.load(ordering: .sequentiallyConsistent) != Self.identity(environment)
    }

    /// Makes `environment` the current one. Readers see it from their next `renew` on.
    func replace(by environment: BackendEnvironment) {
        state.withLock { state in
            state.retired.append(state.current)
            state.current = environment
            identity.store(Self.identity(environment), ordering: .sequentiallyConsistent)
            wasCold.store(environment.cache.isCold, ordering: .relaxed)
        }
    }

    /// Detaches idle readers from replaced environments and returns those that have no reader left. An
    /// environment with an active reader waits for the next call.
    func letGo() -> [BackendEnvironment] {
        let (current, readers) = state.withLock { state in
            (state.current, state.retired.isEmpty ? [] : state.readers.values.compactMap(\.reader))
        }
        if readers.isEmpty && isEverythingClosed { return [] }
        for reader in readers { reader.leave(current) }
        return state.withLock { state in
            var unread: [BackendEnvironment] = []
            for position in state.retired.indices.reversed()
            where isKnownUniquelyReferenced(&state.retired[position]) {
                unread.append(state.retired.remove(at: position))
            }
            return unread
        }
    }

    private var isEverythingClosed: Bool { state.withLock { $0.retired.isEmpty } }

    func register(_ reader: BackendReader) {
        state.withLock { $0.readers[ObjectIdentifier(reader)] = WeakReader(reader: reader) }
    }

    func unregister(_ reader: BackendReader) {
        state.withLock { _ = $0.readers.removeValue(forKey: ObjectIdentifier(reader)) }
    }

    private static func identity(_ environment: BackendEnvironment) -> UInt {
        UInt(bitPattern: ObjectIdentifier(environment))
    }
}
