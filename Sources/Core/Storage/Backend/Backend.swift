import CMoonraftLMDB
import CMoonraftSupport
import Glibc
import MoonraftBase
import MoonraftDisk
import MoonraftKVCodec

/// Space statistics of a backend.
package struct BackendSizes: Equatable, Sendable {
    /// Size of the file: all pages ever allocated. Never 0.
    package let allocatedBytes: UInt64
    /// `allocatedBytes` without the free pages.
    package let inUseBytes: UInt64
    package let freePages: UInt64
    package let pageBytes: UInt64
}

/// The state machine's durable store: LMDB with one named database per bucket.
///
/// One thread writes with `update`. Any number of threads read, each with its own `BackendReader`. A reader sees
/// the last commit before its `renew`, and the pages of that state cannot be reused until `reset`. Callers must
/// therefore limit the time between `renew` and `reset`, or use a ``LongRead``.
package final class Backend: Sendable {
    /// The format version of a new or migrated file, stored in `meta` under `formatKey`.
    package static let formatVersion = BackendFormat.version
    /// The formats that need no migration.
    package static let formatVersions = BackendFormat.readable
    /// The value is the version as a big-endian u32.
    package static let formatKey = BackendFormat.key

    let environments: BackendEnvironments
    let longReads = LongReadTable()
    /// The directory of the current environment.
    package let path: String
    package let configuration: BackendConfiguration

    var environment: BackendEnvironment { environments.current }

    /// Differs for each file that this process has opened.
    package var fileNumber: UInt64 { environment.number }

    /// The writer's thread calls this about once a second or more often (``PageCache``).
    package func watchPageFaults(now: Instant) { environments.watchPageFaults(now: now) }

    /// Opens the backend in a directory, and creates that directory with mode 0700 if it is missing. Rejects a
    /// directory that any user can write to.
    ///
    /// - Parameter checksRecords: false leaves the pages of the records to a ``BackendCheck``.
    /// - Throws: `.unsupportedFormat` for another format or for a file with content but no version; `.corrupt` for
    ///   a file with a damaged structure.
    package init(
        path: String, configuration: BackendConfiguration = BackendConfiguration(), checksRecords: Bool = true
    ) throws(BackendError) {
        try onBackendDisk { () throws(DiskError) in try PosixDisk().createDirectory(path) }
        try Self.checkFile(BackendFiles.data(path), includesRecords: checksRecords)
        BackendFiles.removeRebuild(path)
        self.path = path
        self.configuration = configuration
        environments = BackendEnvironments(try BackendEnvironment(path: path, configuration: configuration))
        // LMDB does not sync its directory. After a power failure a new data file could therefore be gone, although
        // the log has already deleted the entries that it held.
        try onBackendDisk { () throws(DiskError) in try PosixDisk().synchronizeDirectory(path) }
    }

    /// Checks the structure of a data file. LMDB maps the file and trusts it, so a page number beyond the end would
    /// crash the process instead of giving an error. The check reads every page except long values once. If the
    /// file fits into the page cache, loading the records then finds them there.
    static func checkFile(_ path: String, includesRecords: Bool = true) throws(BackendError) {
        let disk = PosixDisk()
        let file: DiskFile
        do throws(DiskError) {
            file = try disk.open(path, .read)
        } catch {
            if error.reason == .system(ENOENT) { return }
            throw .disk(error)
        }
        defer { try? disk.close(file) }
        let size = try onBackendDisk { () throws(DiskError) in try disk.size(file) }
        // A crash right after the creation leaves an empty file, which LMDB treats as new.
        if size == 0 { return }
        do throws(BackendFileError) {
            try BackendFile(disk: disk, file: file, byteCount: size, isLive: true).checkStructure { includesRecords }
        } catch {
            throw .corrupt(path: path, detail: error.description)
        }
    }

    // MARK: - Writing

    /// Runs one write transaction and makes it durable before returning. If `body` throws, nothing changes.
    ///
    /// One caller at a time; a second one waits. After a failed commit the backend is unusable, and the caller must
    /// stop the process, unless the error `isDiskFull`.
    package func update<Result>(
        _ body: (BackendTransaction) throws(BackendError) -> Result
    ) throws(BackendError) -> Result {
        try BackendTransaction.run(on: environment, body)
    }

    /// Gives a file of an earlier format the present one, in the same transaction as the changes that this takes.
    ///
    /// - Parameter summary: describes the file before `body`. The caller must have checked its structure.
    package static func adopt(
        _ path: String, as summary: BackendSummary, _ configuration: BackendConfiguration,
        _ body: (BackendTransaction) throws(BackendError) -> Void
    ) throws(BackendError) {
        let environment = try BackendEnvironment(path: path, configuration: configuration, adopted: summary)
        try BackendTransaction.run(on: environment) { transaction throws(BackendError) in
            try body(transaction)
            try transaction.writeFormat()
        }
    }

    // MARK: - Reading

    /// Makes a reader for one thread. It occupies one of `maxReaders` slots until it is released.
    package func makeReader() throws(BackendError) -> BackendReader {
        try BackendReader(environments)
    }

    /// The sizes as of the last commit. The time this takes grows with the free list.
    package func sizes() throws(BackendError) -> BackendSizes {
        var information = MDB_envinfo()
        var statistics = MDB_stat()
        let environment = environment
        let transaction = try environment.begin(writing: false)
        defer { mdb_txn_abort(transaction) }
        try environment.check(mdb_env_info(environment.pointer, &information), "inspect")
        try environment.check(mdb_env_stat(environment.pointer, &statistics), "inspect")
        let page = UInt64(statistics.ms_psize)
        let allocated = UInt64(information.me_last_pgno) + 1
        let free = min(try Self.freePages(environment, transaction), allocated)
        return BackendSizes(
            allocatedBytes: allocated * page, inUseBytes: (allocated - free) * page,
            freePages: free, pageBytes: page)
    }

    /// LMDB keeps its free pages in database 0. The key is a transaction number; the value is a list of pages that
    /// starts with its length.
    private static func freePages(
        _ environment: BackendEnvironment, _ transaction: OpaquePointer
    ) throws(BackendError) -> UInt64 {
        var cursor: OpaquePointer?
        try environment.check(mdb_cursor_open(transaction, 0, &cursor), "inspect")
        defer { mdb_cursor_close(cursor) }
        var key = MDB_val()
        var value = MDB_val()
        var pages: UInt64 = 0
        while true {
            let code = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)
            if code == MDB_NOTFOUND {
                return pages
            }
            try environment.check(code, "inspect")
            if value.mv_size >= MemoryLayout<UInt>.size {
                pages += UInt64(value.bytes.loadUnaligned(as: UInt.self))
            }
        }
    }

    /// CRC32C over all buckets in the order of their names, like etcd's backend hash: for each bucket its name,
    /// then every key and value in key order.
    ///
    /// - Parameter comparing: returns the part of a value that is the same on all members, or nil to skip the pair.
    package func hash(
        comparing: (BackendBucket, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer)
            -> UnsafeRawBufferPointer? = { _, _, value in value }
    ) throws(BackendError) -> UInt32 {
        let reader = try makeReader()
        try reader.renew()
        var hash: UInt32 = 0
        for bucket in BackendBucket.allCases {
            let name = Array(bucket.name.utf8)
            hash = moonraft_crc32c(hash, name, name.count)
            try reader.scan(bucket) { key, value in
                if let shared = comparing(bucket, key, value) {
                    hash = moonraft_crc32c(hash, key.baseAddress, key.count)
                    hash = moonraft_crc32c(hash, shared.baseAddress, shared.count)
                }
                return true
            }
        }
        return hash
    }

    // MARK: - Copies

    /// Writes a consistent copy of the file while writes continue. `compacting` omits free pages and takes more CPU
    /// time. The caller owns the descriptor and must sync it if it is a file.
    package func copy(toDescriptor descriptor: Int32, compacting: Bool) throws(BackendError) {
        let flags = compacting ? UInt32(MDB_CP_COMPACT) : 0
        let environment = environment
        try environment.check(
            mdb_env_copyfd2(environment.pointer, descriptor, flags), "copy")
    }

    /// Writes a consistent copy to a new file with mode 0600. A directory that contains this file as `data.mdb` can
    /// be opened as a backend. The file is not synced.
    package func copy(toFile path: String, compacting: Bool) throws(BackendError) {
        let disk = PosixDisk()
        let file = try onBackendDisk { () throws(DiskError) in try disk.open(path, .createNew) }
        do throws(BackendError) {
            try copy(toDescriptor: file.descriptor, compacting: compacting)
        } catch {
            try? disk.close(file)
            try? disk.remove(path)
            throw error
        }
        try onBackendDisk { () throws(DiskError) in try disk.close(file) }
    }
}

extension Backend {
    package typealias AddPair = (BackendBucket, UnsafeRawBufferPointer, UnsafeRawBufferPointer)
        throws(BackendFileError) -> Void

    /// The size of the buffer for pairs. Each time it is full, one durable transaction follows.
    private static let batchBytes = 32 << 20

    /// Fills a new backend with the pairs of another file. Its records must ascend.
    ///
    /// - Parameter author: gives that of each record, in their order.
    package func fill(
        author: @escaping (RevisionKey) -> [UInt8] = { _ in [] },
        _ read: (@escaping AddPair) throws(BackendFileError) -> Void
    ) throws {
        var batch = PairBatch()
        var failure: BackendError?
        do throws(BackendFileError) {
            try read { [self] bucket, key, value throws(BackendFileError) in
                batch.add(bucket, key, value, author: bucket == .key ? RevisionKey(key).map(author) ?? [] : [])
                guard batch.bytes.count >= Self.batchBytes else { return }
                do throws(BackendError) { try batch.write(to: self) } catch {
                    failure = error
                    throw BackendFileError("bucket \(bucket.name)", "\(error)")
                }
            }
        } catch {
            if let failure { throw failure }
            throw error
        }
        try batch.write(to: self)
    }
}

/// Pairs in one contiguous buffer.
private struct PairBatch {
    private(set) var bytes: [UInt8] = []
    private var pairs: [(bucket: BackendBucket, keyBytes: Int, valueBytes: Int, authorBytes: Int)] = []

    mutating func add(
        _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, author: [UInt8]
    ) {
        bytes.append(contentsOf: key)
        bytes.append(contentsOf: value)
        bytes += author
        pairs.append((bucket, key.count, value.count, author.count))
    }

    /// Writes and removes all pairs.
    mutating func write(to backend: Backend) throws(BackendError) {
        try bytes.withRawBytes { bytes throws(BackendError) in
            try backend.update { transaction throws(BackendError) in
                var start = 0
                for pair in pairs {
                    let middle = start + pair.keyBytes
                    let end = middle + pair.valueBytes
                    // Only the records sort after everything that the backend already has.
                    try transaction.put(
                        pair.bucket, key: UnsafeRawBufferPointer(rebasing: bytes[start..<middle]),
                        value: UnsafeRawBufferPointer(rebasing: bytes[middle..<end]),
                        author: UnsafeRawBufferPointer(rebasing: bytes[end..<end + pair.authorBytes]),
                        append: pair.bucket == .key)
                    start = end + pair.authorBytes
                }
            }
        }
        bytes.removeAll(keepingCapacity: true)
        pairs.removeAll(keepingCapacity: true)
    }
}

/// The limits of a backend.
package struct BackendConfiguration: Sendable {
    /// The largest size of the file in bytes, rounded up to whole pages. This only reserves address space; the file
    /// grows as it is used. The size is fixed while the backend is open, because LMDB would move the mapping while
    /// readers use it. Choose the quota plus room for pinned pages.
    package var mapBytes: UInt64
    /// The maximum number of readers that can exist at the same time.
    package var maxReaders: UInt32
    /// How much the file may grow during a ``LongRead``, in bytes. Nil: to twice its content or by 64 MiB, whichever is more,
    /// but at most by a quarter of the map. In any case the read ends before the map or the disk is full.
    package var maxGrowthUnderSnapshot: UInt64?
    /// Whether new records are compressed where that saves space.
    package var compression = true
    /// The memory of the process, in which the system also caches the file (``PageCache``).
    package var memoryBytes = Int.max
    /// A ``LongRead`` without progress for this long is ended (`storage.reader-timeout`).
    package var readerTimeout: Duration = .seconds(30)

    package init(mapBytes: UInt64 = 64 << 30, maxReaders: UInt32 = 126) {
        self.mapBytes = mapBytes
        self.maxReaders = maxReaders
    }
}

/// The named databases: one for each bucket of etcd's backend (etcd server/storage/schema/bucket.go).
///
/// The raw value is the index in all arrays that have one element per bucket. The cases are sorted by name, which
/// is also the order of `Backend.hash`.
package enum BackendBucket: Int, CaseIterable, Sendable {
    /// LMDB's limit on the length of keys in Debian's build.
    static let maxKeyBytes = 511

    case alarm
    case auth
    case authRoles
    case authUsers
    case cluster
    /// Maps a revision (`RevisionKey`) to an encoded `mvccpb.KeyValue`.
    case key
    case lease
    case members
    case membersRemoved
    /// Applied index, term, compaction revisions, and the format version of this backend.
    case meta
    case plugins

    /// The name of the database in the file.
    package var name: String {
        switch self {
        case .alarm: "alarm"
        case .auth: "auth"
        case .authRoles: "authRoles"
        case .authUsers: "authUsers"
        case .cluster: "cluster"
        case .key: "key"
        case .lease: "lease"
        case .members: "members"
        case .membersRemoved: "members_removed"
        case .meta: "meta"
        case .plugins: "plugins"
        }
    }
}
