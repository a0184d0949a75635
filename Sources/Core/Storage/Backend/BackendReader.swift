import CMoonraftLMDB
import CMoonraftSupport
import Glibc
import MoonraftBase
import MoonraftKVCodec
import Synchronization

/// A reusable read transaction for one thread at a time.
///
/// `renew` starts reading the last commit. Until `reset`, every read sees that state. Returned pointers stay
/// valid until then, except that a record of bucket `key` may be overwritten by the next one. Between `reset` and `renew` a reader is idle: it costs nothing and pins no pages.
///
/// When a backend's file is replaced, the writer's thread detaches idle readers from the old file. An active reader
/// leaves it at its next `reset`. Unchecked: `phase` says which thread may use the other properties.
package final class BackendReader: @unchecked Sendable {
    private let owner = ThreadOwner()
    /// Which thread may use the transaction.
    private enum Phase {
        /// No thread uses it. The reader's thread or the writer's thread may take it.
        static let idle: UInt8 = 0
        /// The reader's thread uses it, between `renew` and `reset`.
        static let active: UInt8 = 1
        /// One thread is closing it.
        static let closing: UInt8 = 2
        /// There is no transaction until the next `renew`.
        static let closed: UInt8 = 3
    }

    /// Nil for a reader of an environment that is never replaced.
    private let source: BackendEnvironments?
    private let phase: Atomic<UInt8>
    private var environment: BackendEnvironment?
    private var transaction: OpaquePointer?
    private let codec = RecordCodec()
    /// The record that a scan is passing to its body without its value.
    private var withheld: CompressedRecord?
    /// The author of the value that was read last; empty if it has none.
    package private(set) var author = AuthoredRecord.noAuthor
    private(set) lazy var residentPages = ResidentPages()
    /// A scan reads ahead once it has passed this many records.
    private static let recordsBeforeReadahead = 16
    /// True between `renew` and `reset`. Only the reader's thread uses it.
    package private(set) var isActive = false

    init(_ source: BackendEnvironments) throws(BackendError) {
        self.source = source
        phase = Atomic(Phase.idle)
        try open(source.current)
        source.register(self)
    }

    /// Makes a reader of this environment only.
    init(_ environment: BackendEnvironment) throws(BackendError) {
        source = nil
        phase = Atomic(Phase.idle)
        try open(environment)
    }

    deinit {
        source?.unregister(self)
        close()
    }

    private func open(_ environment: BackendEnvironment) throws(BackendError) {
        let transaction = try environment.begin(writing: false)
        mdb_txn_reset(transaction)
        self.environment = environment
        self.transaction = transaction
    }

    private func close() {
        if let transaction { mdb_txn_abort(transaction) }
        transaction = nil
        environment = nil
    }

    /// Starts reading the last commit. Ends an earlier read.
    package func renew() throws(BackendError) {
        owner.assertCurrent()
        defer { owner.release() }
        reset()
        take()
        do throws(BackendError) {
            if let source, environment == nil || source.isReplaced(since: environment) {
                close()
                try open(source.current)
            }
            guard let environment, let transaction else {
                preconditionFailure("a reader without a transaction")
            }
            try environment.check(mdb_txn_renew(transaction), "begin reading")
        } catch {
            phase.store(transaction == nil ? Phase.closed : Phase.idle, ordering: .releasing)
            throw error
        }
        isActive = true
    }

    /// Makes an idle reader active. Waits if the writer's thread is using it, which takes microseconds.
    private func take() {
        while true {
            let (taken, found) = phase.compareExchange(
                expected: Phase.idle, desired: Phase.active, ordering: .acquiringAndReleasing)
            if taken { return }
            if found == Phase.closed,
                phase.compareExchange(
                    expected: Phase.closed, desired: Phase.active, ordering: .acquiringAndReleasing
                ).exchanged
            {
                return
            }
            sched_yield()
        }
    }

    /// Ends the read. Pointers from this reader become invalid.
    package func reset() {
        owner.assertCurrent()
        defer { owner.release() }
        guard isActive else { return }
        isActive = false
        mdb_txn_reset(transaction)
        // Once the reader is idle, another thread may close its environment.
        let environment = environment
        phase.store(Phase.idle, ordering: .sequentiallyConsistent)
        // If the file was replaced meanwhile, the writer found this reader active and skipped it.
        if let source, source.isReplaced(since: environment) { leave(source.current) }
    }

    /// Closes the transaction if it is idle and belongs to another environment. Any thread.
    func leave(_ current: BackendEnvironment) {
        guard
            phase.compareExchange(
                expected: Phase.idle, desired: Phase.closing, ordering: .sequentiallyConsistent
            ).exchanged
        else { return }
        if environment !== current { close() }
        phase.store(transaction == nil ? Phase.closed : Phase.idle, ordering: .releasing)
    }

    /// The value of a key; nil when the key does not exist.
    ///
    /// - Throws: an error that `isDamage` when the record fails its checksum.
    package func get(
        _ bucket: BackendBucket, key: UnsafeRawBufferPointer
    ) throws(BackendError) -> UnsafeRawBufferPointer? {
        owner.assertCurrent()
        defer { owner.release() }
        let (environment, transaction) = used
        guard let stored = try environment.stored(transaction, bucket, key) else { return nil }
        guard environment.isInsideItsPages(stored) else { throw environment.damage(bucket, key) }
        // The lines of a short value are loaded together, instead of one after the other while it is verified.
        moonraft_prefetch(stored.baseAddress, min(stored.count, 2_048))
        let parts = environment.parts(try environment.verified(stored, bucket, key), bucket)
        author = parts.author
        return try environment.plain(parts.record, bucket, key, codec)
    }

    /// Calls `body` with keys and values in key order, starting at `start`, until it returns false or the bucket
    /// ends.
    ///
    /// - Parameter decompresses: false gives records as they are stored. ``plainLength(of:)`` tells their length.
    /// - Parameter valuesOf: selects the keys whose values `body` needs. The records of other keys may have any value.
    /// - Parameter salvaged: if it is set, a damaged record of bucket `key` does not end the scan, as long as it is known
    ///   to which key it belongs. This closure gets its revision. `body` gets it with a value that may be wrong, and
    ///   valid only during the call.
    /// - Throws: an error that `isDamage` at the first record that fails its checksum or follows a missing one, and at
    ///   the end of a whole bucket that does not match the summary.
    package func scan(
        _ bucket: BackendBucket, from start: UnsafeRawBufferPointer? = nil, decompresses: Bool = true,
        valuesOf isWanted: (UnsafeRawBufferPointer) -> Bool = { _ in true }, salvaged: ((RevisionKey) -> Void)? = nil,
        _ body: (_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Bool
    ) throws(BackendError) {
        let (environment, transaction) = used
        var readahead = (countdown: Self.recordsBeforeReadahead, end: RevisionKey?(RevisionKey(main: 0, sub: 0)))
        @inline(__always) func readAhead(from key: UnsafeRawBufferPointer) {
            readahead.countdown &-= 1
            guard bucket == .key, readahead.countdown < 0, environment.cache.isCold, let end = readahead.end,
                let revision = RevisionKey(key), !revision.precedes(end)
            else { return }
            readahead.end = prefetch(from: revision, .waiting).end
        }
        let stored = try environment.storedMeta(transaction, BackendSummary.key)
        guard let stored, environment.isInsideItsPages(stored), let summary = BackendSummary(stored: stored) else {
            throw .corrupt(path: environment.path, detail: BackendFormat.damage)
        }
        var sequence = RecordSequence(summary, from: bucket == .key ? start.flatMap(RevisionKey.init) : nil)
        var found = BucketTally()
        let hasEnded = try environment.scanStored(transaction, bucket, from: start) {
            key, stored throws(BackendError) in
            if BackendSummary.describesFile(bucket, key) {
                author = AuthoredRecord.noAuthor
                return key.elementsEqual(BackendSummary.key) || body(key, stored)
            }
            readAhead(from: key)
            let seed = RecordChecksum.seed(bucket, key)
            let revision = bucket == .key ? RevisionKey(key) : nil
            if let revision, let missing = sequence.missing(before: revision) {
                throw .damagedRecord(path: environment.path, missing)
            }
            found.add(BucketTally.weight(bucket, seed: seed, stored: stored))
            if let verified = RecordChecksum.verified(stored, bucket, seed: seed) {
                let parts = environment.parts(verified, bucket)
                let value = parts.record
                author = parts.author
                guard decompresses else { return body(key, value) }
                if bucket == .key, let record = CompressedRecord(value), !isWanted(record.fields.key) {
                    withheld = record
                    defer { withheld = nil }
                    return body(key, CompressedRecord.message(in: value))
                }
                return body(key, try environment.plain(value, bucket, key, codec))
            }
            guard let salvaged, let revision, let record = RecordChecksum.salvage(stored, seed: seed) else {
                throw environment.damage(bucket, key)
            }
            salvaged(revision)
            author = AuthoredRecord.noAuthor
            return record.withUnsafeBytes { body(key, $0) }
        }
        guard hasEnded else { return }
        if let missing = sequence.missingAtEnd { throw .damagedRecord(path: environment.path, missing) }
        if start?.isEmpty != false, let difference = summary[bucket].difference(from: found) {
            throw .corrupt(path: environment.path, detail: "bucket \(bucket.name) \(difference)")
        }
    }

    /// Continues a CRC32C with the plain form of the record that a scan is visiting, even if its value was not wanted.
    ///
    /// - Returns: also the length of that form.
    package func extend(_ checksum: UInt32, with record: UnsafeRawBufferPointer) -> (checksum: UInt32, bytes: Int) {
        guard let withheld else { return (moonraft_crc32c(checksum, record.baseAddress, record.count), record.count) }
        return (codec.extend(checksum, with: withheld), withheld.plainBytes)
    }

    /// The length that a record of a scan without decompression has as a plain one.
    package func plainLength(of record: UnsafeRawBufferPointer) -> Int {
        guard used.0.hasCompressedRecords.load(ordering: .acquiring) else { return record.count }
        return CompressedRecord(record)?.plainBytes ?? record.count
    }

    /// Verifies all buckets except `key`.
    package func verifyState() throws(BackendError) {
        for bucket in BackendBucket.allCases where bucket != .key { try scan(bucket) { _, _ in true } }
    }

    /// The number of keys in a bucket.
    package func count(_ bucket: BackendBucket) throws(BackendError) -> Int {
        owner.assertCurrent()
        defer { owner.release() }
        let (environment, transaction) = used
        var statistics = MDB_stat()
        try environment.check(mdb_stat(transaction, environment.handles[bucket.rawValue], &statistics), "inspect")
        return statistics.ms_entries
    }

    /// The transaction number of the commit that is being read.
    var transactionID: UInt64 { UInt64(mdb_txn_id(used.1)) }

    /// Whether records may have to come from the disk, so that ``prefetch(_:_:)`` is worth its cost. Also for an idle reader.
    package var isCold: Bool { source?.isCold ?? environment?.cache.isCold ?? false }

    /// The records above this revision were written so recently that they are in memory. Also for an idle reader.
    package var lastOldRevision: Int64 { source?.lastOldRevision.load(ordering: .relaxed) ?? .max }

    var used: (BackendEnvironment, OpaquePointer) {
        guard isActive, let environment, let transaction else {
            preconditionFailure("a reader was used without renew")
        }
        return (environment, transaction)
    }
}

/// How a reader loads the pages of records that are not in memory (``PageCache``).
package enum Prefetch: Sendable {
    /// Starts to load them. Ask again until all are there: one page may only lead to the next.
    case starting
    /// Waits for them, because a scan is about to read them.
    case waiting
}

extension BackendReader {
    /// The pages of one step of a scan.
    private static let readaheadPages = 512
    /// A scan has at most this many reads under way, so that the log does not wait behind it for long.
    private static let maxReadsUnderWay = 32
    /// Two levels of branches, the leaves and the long values.
    private static let maxRounds = 4

    /// Loads the pages of some records. Returns whether all were in memory.
    @discardableResult
    package func prefetch(_ revisions: [RevisionKey], _ mode: Prefetch) -> Bool {
        load(mode) { pages in
            for revision in revisions { pages.find(revision) }
        }
    }

    /// Loads about 2 MiB of the records from `start` on.
    ///
    /// - Returns: whether these were in memory, the bytes of their pages, and the first record that is not among them.
    package func prefetch(from start: RevisionKey, _ mode: Prefetch) -> (
        wasInMemory: Bool, bytes: Int, end: RevisionKey?
    ) {
        var end: RevisionKey?
        var bytes = 0
        let wasInMemory = load(mode) { pages in
            end = start.withBytes { pages.walk(from: $0, maxPages: Self.readaheadPages) }
            bytes = pages.walkedPages * PageCache.pageBytes
        }
        return (wasInMemory, bytes, end)
    }

    private func load(_ mode: Prefetch, find: (inout RecordPages) -> Void) -> Bool {
        let (environment, transaction) = used
        residentPages.forget(before: environment.cache.period)
        guard let tree = RecordPages(environment, transaction, resident: residentPages) else { return true }
        for round in 0..<Self.maxRounds {
            var pages = tree
            find(&pages)
            let missing = pages.missing
            if missing.isEmpty { return round == 0 }
            guard mode == .waiting else {
                missing.forEach(environment.cache.request)
                break
            }
            missing.prefix(Self.maxReadsUnderWay).forEach(environment.cache.request)
            for (position, extent) in missing.enumerated() {
                // Unlike a page fault, a read cannot crash the process if the file has been cut short.
                var byte: UInt8 = 0
                pread(environment.descriptor, &byte, 1, pages.offset(of: extent.upperBound - 1))
                let next = position + Self.maxReadsUnderWay
                if next < missing.count { environment.cache.request(missing[next]) }
            }
            environment.cache.noteScanned(missing)
        }
        return false
    }
}
