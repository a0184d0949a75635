import CMoonraftSupport
import MoonraftKVCodec

/// An index of committed records that does not belong to a store yet. A store with readers can adopt it at once.
/// Unchecked: guarded by its handover. One thread builds it, and `restore` consumes it under the store's lock.
package struct StoreContents: @unchecked Sendable {
    let index: KeyIndex
    fileprivate private(set) var liveRecordBytes = 0
    fileprivate private(set) var newest: Int64 = 1
    fileprivate private(set) var hasLeases = false

    /// All versions of all keys.
    package var recordCount: Int { index.entryCount + index.olderCount }

    init(configuration: MVCCConfiguration) { index = KeyIndex(chunkBytes: configuration.indexChunkBytes) }

    /// Reads and indexes all records. Any thread.
    ///
    /// - Throws: `.corruptRecord`.
    package init(
        of reader: RecordReader, configuration: MVCCConfiguration
    ) throws(MVCCError) {
        self.init(configuration: configuration)
        try add(from: .min, reader, skipsKnown: false)
    }

    /// Brings a loaded index up to date.
    ///
    /// - Parameters:
    ///   - revision: the index has all records below it. No compaction may have passed it.
    ///   - compacted: the last compaction whose deletes are complete.
    /// - Throws: `.corruptRecord`.
    package mutating func catchUp(from revision: Int64, with reader: RecordReader, compactedTo compacted: Int64)
        throws(MVCCError)
    {
        try add(from: revision, reader, skipsKnown: true)
        var cursor: [UInt8]? = []
        var removed: [Revision] = []
        while let key = cursor {
            cursor = index.compactLeaf(at: key, revision: compacted, removed: &removed).next
            removed.removeAll(keepingCapacity: true)
        }
    }

    /// Whether the reader has the newest records of some keys from all over the index. Another lineage would not.
    package func isSampleIn(_ reader: RecordReader, count: Int) -> Bool {
        reader.begin()
        defer { reader.end() }
        var leaves: [IndexLeaf] = [index.lowerBound(UnsafeRawBufferPointer(start: nil, count: 0)).place.leaf]
        while let next = leaves[leaves.count - 1].next { leaves.append(next) }
        let live = leaves.filter { $0.live != 0 }
        return stride(from: 0, to: live.count, by: max(1, live.count / count)).allSatisfy { position in
            let entry = live[position].entry(live[position].live.trailingZeroBitCount)
            return reader.get(entry.revision).map { moonraft_crc32c(0, $0.baseAddress, $0.count) } == entry.checksum
        }
    }

    private mutating func add(from main: Int64, _ reader: RecordReader, skipsKnown: Bool) throws(MVCCError) {
        reader.begin()
        defer { reader.end() }
        var failure: Revision?
        try reader.scan(from: Revision(main: main, sub: 0)) { revision, isTombstone, record in
            guard let view = Self.decode(record, at: revision, isTombstone: isTombstone) else {
                failure = revision
                return false
            }
            if skipsKnown, let known = index.find(view.key), revision <= known.revision { return true }
            let growth = index.add(revision, isTombstone: isTombstone, view, record: record)
            note(revision, lease: view.lease, growth: growth)
            return true
        }
        if let failure { throw .corruptRecord(failure) }
    }

    /// Decodes a stored record; nil if it is damaged or does not belong to its revision.
    @inline(__always)
    package static func decode(_ record: UnsafeRawBufferPointer, at revision: Revision, isTombstone: Bool)
        -> KeyValueView?
    {
        guard let view = try? KeyValueView(record), revision.main > 0, revision.sub >= 0 else { return nil }
        return isTombstone || (view.version > 0 && view.modRevision == revision.main) ? view : nil
    }

    /// Counts a record that was added to the index. `growth` is the change of the bytes in live records.
    @inline(__always) mutating func note(_ revision: Revision, lease: Int64, growth: Int) {
        newest = max(newest, revision.main)
        if lease != 0 { hasLeases = true }
        liveRecordBytes &+= growth
    }
}

extension MVCCStore {
    /// Replaces the store's contents by committed records. Replica thread, outside a batch.
    ///
    /// - Parameters:
    ///   - contents: belongs to this store afterwards.
    ///   - lastRevision: the current revision that was committed with the records. It may be above the newest
    ///     record if that was a tombstone and has been compacted (etcd issue 17780).
    ///   - compactRevision: the last compaction whose deletes are complete; -1 for none.
    ///   - scheduledCompactRevision: an accepted compaction. If it is above `compactRevision`, its physical part
    ///     starts again.
    ///   - activate: called under the write lock. Makes record readers see the new records.
    ///   - lease: called for every live key with a lease, in key order. The bytes of the key are valid only during
    ///     the call.
    package func restore(
        _ contents: StoreContents, lastRevision: Int64 = 1, compactRevision finished: Int64 = -1,
        scheduledCompactRevision scheduled: Int64 = -1, activate: () -> Void = {},
        lease attached: (_ key: UnsafeRawBufferPointer, _ lease: Int64) -> Void = { _, _ in }
    ) {
        precondition(transaction == nil, "restore inside a transaction")
        // Released after the lock, because freeing a large index takes a while.
        let old = (index, records)
        writing {
            epoch &+= 1
            _ = takeDamage()
            activate()
            index = contents.index
            records = RecordBuffer(configuration)
            liveRecordBytes = contents.liveRecordBytes
            let compacted = max(finished, scheduled)
            publishedCompactRevision.store(compacted, ordering: .releasing)
            publishedRevision.store(
                max(contents.newest, lastRevision, compacted), ordering: .releasing)
            compaction = CompactionState(finished: finished)
            if scheduled > finished { compaction.target = scheduled }
            if contents.hasLeases { visitLeases(attached) }
        }
        withExtendedLifetime(old) {}
    }

    /// Reads the committed records and replaces the store's contents by them.
    ///
    /// - Throws: `.corruptRecord`. The store is then unchanged.
    package func restore(
        reader: RecordReader, lastRevision: Int64 = 1, compactRevision: Int64 = -1,
        scheduledCompactRevision: Int64 = -1,
        lease: (_ key: UnsafeRawBufferPointer, _ lease: Int64) -> Void = { _, _ in }
    ) throws(MVCCError) {
        restore(
            try StoreContents(of: reader, configuration: configuration), lastRevision: lastRevision,
            compactRevision: compactRevision, scheduledCompactRevision: scheduledCompactRevision,
            lease: lease)
    }

    private func visitLeases(_ attached: (UnsafeRawBufferPointer, Int64) -> Void) {
        let all: [UInt8] = [0]
        all.withUnsafeBytes { everything in
            _ = index.walk(
                UnsafeRawBufferPointer(start: nil, count: 0), everything, after: nil, revision: .max, isCurrent: true,
                maxEntries: .max
            ) { place, _ in
                let lease = place.entry.lease
                if lease != 0 { place.withKey { attached($0, lease) } }
                return true
            }
        }
    }
}
