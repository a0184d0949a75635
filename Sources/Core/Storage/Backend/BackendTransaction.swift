import CMoonraftLMDB
import Glibc
import MoonraftKVCodec

/// A write transaction. It is valid inside the `Backend.update` call that provides it, on the same thread.
package final class BackendTransaction {
    private let environment: BackendEnvironment
    private var transaction: OpaquePointer?

    private var summary: BackendSummary
    /// Whether records are compressed where that saves space.
    private(set) var compresses: Bool

    /// Begins a transaction, runs `body` and commits. If `body` throws, nothing changes.
    static func run<Result>(
        on environment: BackendEnvironment,
        _ body: (BackendTransaction) throws(BackendError) -> Result
    ) throws(BackendError) -> Result {
        if let text = environment.poison.withLock({ $0 }) { throw .poisoned(text) }
        let transaction = try BackendTransaction(environment)
        let result: Result
        do throws(BackendError) {
            result = try body(transaction)
            try transaction.writeSummary()
        } catch {
            mdb_txn_abort(transaction.end())
            throw error
        }
        // The next writer may begin as soon as the commit ends, and must find the new summary.
        let previous = environment.summary.withLock { [summary = transaction.summary] in exchange(&$0, with: summary) }
        do throws(BackendError) {
            try environment.check(transaction.commit(), "commit to")
        } catch {
            // LMDB writes only to unused pages before it switches to them, so a later transaction can write them again.
            if error.isDiskFull {
                environment.summary.withLock { $0 = previous }
            } else {
                environment.poison.withLock { $0 = error.description }
            }
            throw error
        }
        return result
    }

    private init(_ environment: BackendEnvironment) throws(BackendError) {
        self.environment = environment
        transaction = try environment.begin(writing: true)
        summary = environment.summary.withLock { $0 }
        compresses = environment.wantsCompression
    }

    /// Leaves the further records of this transaction plain.
    package func endCompression() { compresses = false }

    /// Stores a value. With `append` the key must be greater than all keys of the bucket; this is cheaper and fills
    /// pages completely. Without it an existing value is replaced. The records that describe the file itself, such as
    /// its format version, are not changed.
    ///
    /// - Parameter author: of a record. The first one gives the file the format that has authors.
    /// - Throws: `.outOfOrder`, `.keySize`, `.mapFull`, `.transactionFull`. The body must then throw too, so that
    ///   the transaction is dropped.
    package func put(
        _ bucket: BackendBucket, key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer,
        author: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: nil, count: 0), append: Bool = false
    ) throws(BackendError) {
        if !author.isEmpty, !summary.hasAuthors {
            environment.hasAuthors.store(true, ordering: .releasing)
            summary.format = BackendFormat.withAuthors
            try writeFormat()
        }
        guard bucket == .key, compresses else {
            return try store(bucket, key, AuthoredRecord(author: author, record: value), append: append)
        }
        // A rebuild passes on records that are compressed already.
        let stored = environment.writersCodec.compress(value) ?? value
        if !summary.hasCompressedRecords, CompressedRecord(stored) != nil {
            summary.hasCompressedRecords = true
            environment.hasCompressedRecords.store(true, ordering: .releasing)
        }
        try store(bucket, key, AuthoredRecord(author: author, record: stored), append: append)
    }

    private func store(
        _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer, _ value: AuthoredRecord, append: Bool
    ) throws(BackendError) {
        try check(key)
        if BackendSummary.describesFile(bucket, key) { return }
        let seed = RecordChecksum.seed(bucket, key)
        if !append { try uncount(bucket, key, seed) }
        let stored = try environment.reserve(
            pointer, bucket, key, byteCount: value.storedBytes + RecordChecksum.trailerBytes(bucket), append: append)
        value.write(to: stored)
        RecordChecksum.seal(stored, bucket, seed: seed)
        environment.cache.noteWritten(bytes: stored.count)
        summary[bucket].add(BucketTally.weight(bucket, seed: seed, stored: UnsafeRawBufferPointer(stored)))
        if bucket == .key, let revision = RevisionKey(key) { summary.wrote(revision) }
    }

    /// Removes a key. Returns false when the key did not exist.
    @discardableResult
    package func delete(
        _ bucket: BackendBucket, key: UnsafeRawBufferPointer
    ) throws(BackendError) -> Bool {
        try check(key)
        if BackendSummary.describesFile(bucket, key) { return false }
        let seed = RecordChecksum.seed(bucket, key)
        if bucket != .key { try uncount(bucket, key, seed) }
        var removed = MDB_val(key)
        let code = mdb_del(pointer, handle(bucket), &removed, nil)
        if code == MDB_NOTFOUND {
            return false
        }
        try environment.check(code, "write bucket \(bucket.name) of")
        if bucket == .key {
            summary[.key].remove(seed)
            summary.deleted(RevisionKey(key))
        }
        return true
    }

    /// Removes all keys of a bucket other than `meta`.
    package func clear(_ bucket: BackendBucket) throws(BackendError) {
        precondition(bucket != .meta, "bucket meta describes the file")
        try environment.check(
            mdb_drop(pointer, handle(bucket), 0), "clear bucket \(bucket.name) of")
        summary[bucket] = BucketTally()
        if bucket == .key { summary.deleted(nil) }
    }

    /// The value as this transaction sees it, valid until its next use.
    package func get(
        _ bucket: BackendBucket, key: UnsafeRawBufferPointer
    ) throws(BackendError) -> UnsafeRawBufferPointer? {
        try environment.stored(pointer, bucket, key).map { stored throws(BackendError) in
            let record = environment.parts(try environment.verified(stored, bucket, key), bucket).record
            return try environment.plain(record, bucket, key, environment.writersCodec)
        }
    }

    // MARK: - Summary

    /// Takes the record that is about to be replaced or deleted out of the summary, if there is one.
    private func uncount(_ bucket: BackendBucket, _ key: UnsafeRawBufferPointer, _ seed: UInt32) throws(BackendError) {
        guard let old = try environment.stored(pointer, bucket, key) else { return }
        summary[bucket].remove(BucketTally.weight(bucket, seed: seed, stored: old))
    }

    func writeFormat() throws(BackendError) { try environment.writeFormat(summary, pointer) }

    private func writeSummary() throws(BackendError) {
        guard summary != environment.summary.withLock({ $0 }) else { return }
        try environment.write(summary, pointer)
    }

    // MARK: - End

    /// - Returns: LMDB's result code.
    private func commit() -> Int32 {
        errno = 0
        let code = mdb_txn_commit(end())
        // A write that takes the last free block is short. LMDB reports that as EIO, although no system call has failed.
        return code == EIO && errno != EIO ? ENOSPC : code
    }

    private func end() -> OpaquePointer {
        let ended = pointer
        transaction = nil
        return ended
    }

    // MARK: - Helpers

    private var pointer: OpaquePointer {
        guard let transaction else {
            preconditionFailure("a write transaction was used after its update returned")
        }
        return transaction
    }

    private func handle(_ bucket: BackendBucket) -> MDB_dbi {
        environment.handles[bucket.rawValue]
    }

    private func check(_ key: UnsafeRawBufferPointer) throws(BackendError) {
        guard key.count >= 1, key.count <= BackendBucket.maxKeyBytes else {
            throw .keySize(bytes: key.count)
        }
    }
}
