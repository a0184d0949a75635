// Writes. The replica makes them between `beginBatch` and `endBatch`. A transaction has one main revision.

import CMoonraftSupport
import MoonraftKVCodec

extension MVCCStore {
    /// Opens a transaction at `currentRevision + 1`. `reader` provides the records that are not in memory; its read
    /// transaction only starts when one of them is needed.
    package func begin(reader: RecordReader) {
        precondition(holdsWriteLock && transaction == nil, "begin outside a batch or nested")
        transaction = TransactionState(
            main: currentRevision &+ 1, session: ReaderSession(reader))
    }

    /// The newest revision that this transaction sees: `currentRevision`, plus one after its first write. etcd puts
    /// this into the headers of inner responses.
    package var transactionRevision: Int64 {
        guard let transaction else { return currentRevision }
        return transaction.nextSub == 0 ? transaction.main &- 1 : transaction.main
    }

    /// Names the author of the next transaction, or of the further changes of the open one.
    ///
    /// - Parameter isKept: false tells only the events, and leaves the records without an author.
    package func attribute(to author: [UInt8], isKept: Bool) {
        if transaction == nil { authors = RevisionAuthors(author) } else { authors.append(author, from: changes.count) }
        authors.areKept = isKept
    }

    /// Writes a new version of `key`.
    ///
    /// - Returns: the version that it replaces; nil when the key did not exist.
    @discardableResult
    package func put(
        key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer, lease: Int64
    ) -> KeyMetadata? {
        let revision = nextRevision()
        let (place, found) = index.locate(key)
        var previous: KeyMetadata?
        var versionBefore: Revision?
        var view = KeyValueView()
        view.key = key
        view.createRevision = revision.main
        view.modRevision = revision.main
        view.version = 1
        view.value = value
        view.lease = lease
        if found {
            let entry = place.leaf.entry(place.position)
            versionBefore = Self.versionBefore(revision.main, entry)
            if entry.isLive {
                previous = entry.metadata
                replacedBytes &+= Int(entry.recordSize)
                view.createRevision = entry.createMain
                view.version = entry.version &+ 1
            }
        }
        let size = view.encodedSize
        let target = records.append(revision, isTombstone: false, length: size, author: authors.kept)
        view.encode(to: target)
        let checksum = moonraft_crc32c(0, target, size)
        if found {
            index.replace(
                place, revision: revision, create: view.createRevision, version: view.version,
                lease: lease, recordSize: size, checksum: checksum)
        } else {
            index.insert(
                key, at: place, revision: revision, create: view.createRevision,
                version: view.version, lease: lease, recordSize: size, checksum: checksum)
        }
        liveRecordBytes &+= size &- (previous?.recordSize ?? 0)
        changes.append(
            Change(
                record: target, length: size, keyLength: key.count, isDelete: false,
                created: view.createRevision == revision.main, lease: lease, previous: versionBefore))
        return previous
    }

    /// Deletes every key that `key` and `rangeEnd` select, in key order.
    ///
    /// - Parameter each: gets the key and the deleted version. It may read records of the transaction but not
    ///   write. The bytes of the key are valid only during the call.
    /// - Returns: the number of deleted keys.
    @discardableResult
    package func deleteRange(
        key: UnsafeRawBufferPointer, rangeEnd: UnsafeRawBufferPointer,
        _ each: (_ key: UnsafeRawBufferPointer, _ previous: KeyMetadata) -> Void = { _, _ in }
    ) -> Int64 {
        precondition(transaction != nil, "delete outside a transaction")
        var deleted: Int64 = 0
        index.tombstoneRange(key, rangeEnd) { keyBytes, entry in
            let revision = nextRevision()
            let previous = entry.metadata
            each(keyBytes, previous)
            let size = dataFieldSize(keyBytes.count)
            let target = records.append(revision, isTombstone: true, length: size, author: authors.kept)
            var cursor = RawCursor(target)
            cursor.data(1, keyBytes)
            changes.append(
                Change(
                    record: target, length: size, keyLength: keyBytes.count, isDelete: true, created: false,
                    lease: 0, previous: Self.versionBefore(revision.main, entry)))
            liveRecordBytes &-= previous.recordSize
            replacedBytes &+= previous.recordSize
            deleted &+= 1
            return (revision, size)
        }
        return deleted
    }

    /// Reads a range, including the transaction's own writes.
    ///
    /// - Throws: `.compacted`, `.futureRevision`, `.corruptRecord`.
    package func range(
        inTransaction query: RangeQuery, into writer: inout ByteWriter
    ) throws(MVCCError) -> RangeResult {
        guard var session = transaction?.session else {
            preconditionFailure("range outside a transaction")
        }
        defer { transaction?.session = session }
        return try wholeRange(
            query, current: transactionRevision, &session, into: &writer)
    }

    /// The newest version of a key, including the transaction's own writes.
    package func metadata(inTransaction key: UnsafeRawBufferPointer) -> KeyMetadata? {
        precondition(transaction != nil, "metadata outside a transaction")
        return liveMetadata(key)
    }

    /// The total of the live keys in a range, including the transaction's own writes.
    package func total(
        inTransaction key: UnsafeRawBufferPointer, rangeEnd: UnsafeRawBufferPointer
    ) -> LiveTotal {
        precondition(transaction != nil, "total outside a transaction")
        return index.liveTotal(key, rangeEnd)
    }

    /// Visits the live keys of a range in key order, including the transaction's own writes, until `body` returns
    /// false.
    package func metadataInRange(
        key: UnsafeRawBufferPointer, rangeEnd: UnsafeRawBufferPointer,
        _ body: (_ key: UnsafeRawBufferPointer, KeyMetadata) -> Bool
    ) {
        precondition(transaction != nil, "metadata outside a transaction")
        visitLive(key, rangeEnd, body)
    }

    /// Whether all live keys of a range with an end pass a test, including the transaction's own writes. It is quicker than
    /// ``metadataInRange(key:rangeEnd:_:)``, because the index need not assemble the keys.
    package func allInRange(
        key: UnsafeRawBufferPointer, rangeEnd: UnsafeRawBufferPointer, satisfy test: (KeyMetadata) -> Bool
    ) -> Bool {
        precondition(transaction != nil, "metadata outside a transaction")
        let failed = index.walk(key, rangeEnd, after: nil, revision: .max, isCurrent: true, maxEntries: .max) {
            place, _ in
            test(place.entry.metadata)
        }
        return failed == nil
    }

    /// The record of a version, valid until the next record is read, or `commit`; nil when it is damaged.
    package func record(of metadata: KeyMetadata) -> UnsafeRawBufferPointer? {
        record(inTransaction: metadata.revision)
    }

    /// The record at a revision from the metadata, valid until the next record is read, or `commit`; nil when it is damaged.
    package func record(inTransaction revision: Revision) -> UnsafeRawBufferPointer? {
        guard var session = transaction?.session else { preconditionFailure("record outside a transaction") }
        defer { transaction?.session = session }
        return record(revision, &session)
    }

    /// Ends the transaction. If it has written something, the revision advances; otherwise returns nil.
    @discardableResult
    package func commit() -> EventBatch? {
        guard transaction != nil else { preconditionFailure("commit without begin") }
        let main = transaction?.main ?? 0
        transaction?.session.close()
        transaction = nil
        if changes.isEmpty { return nil }
        publishedRevision.store(main, ordering: .releasing)
        let batch = changes.withUnsafeBufferPointer {
            EventBatchBuilder.build(
                revision: main, changes: $0, previousBytes: replacedBytes, authors: authors)
        }
        replacedBytes = 0
        // A range delete may have made the array far larger than transactions usually need.
        changes.removeAll(keepingCapacity: changes.capacity <= Self.keptChanges)
        return batch
    }

    /// The maximum number of changes for which memory is kept between transactions.
    private static let keptChanges = 1_024

    @inline(__always) private func nextRevision() -> Revision {
        guard let open = transaction else { preconditionFailure("write outside a transaction") }
        transaction?.nextSub = open.nextSub &+ 1
        noteProgress()
        return Revision(main: open.main, sub: open.nextSub)
    }

    /// Counts a small step of a write, and calls ``onProgress`` now and then.
    @inline(__always) package func noteProgress() {
        progress &+= 1
        if progress % Self.stepsPerProgressCall == 0 { onProgress?() }
    }

    private static var stepsPerProgressCall: UInt64 { 16_384 }

    /// The version of the entry that a read at `main - 1` sees; nil when there is none or it is a tombstone.
    static func versionBefore(_ main: Int64, _ entry: KeyEntry) -> Revision? {
        guard let version = entry.version(at: main &- 1), !version.isTombstone else { return nil }
        return version.revision
    }
}

/// An open transaction.
struct TransactionState {
    let main: Int64
    var nextSub: Int64 = 0
    var session: ReaderSession
}
