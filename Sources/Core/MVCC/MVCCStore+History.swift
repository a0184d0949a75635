// Reads history in revision order: events for watchers that catch up, and the merged scan that history and hash
// share.

import MoonraftKVCodec

extension MVCCStore {
    /// Visits committed and pending records with a revision >= `from` in ascending order, until `body` returns
    /// false. The caller must hold the lock.
    ///
    /// - Parameter keys: the records of other keys may have any value.
    func scanRecords(
        from: Revision, valuesOf keys: (UnsafeRawBufferPointer) -> Bool = { _ in true }, _ session: inout ReaderSession,
        _ body: (Revision, _ isTombstone: Bool, UnsafeRawBufferPointer) -> Bool
    ) throws(MVCCError) {
        var next = from
        var goesOn = true
        // The records in memory have no gaps, so a scan that starts among them needs no reader.
        if from < records.oldest {
            session.open()
            do throws(MVCCError) {
                try session.reader.scan(from: from, valuesOf: keys) { revision, isTombstone, record in
                    goesOn = body(revision, isTombstone, record)
                    next = Revision(main: revision.main, sub: revision.sub &+ 1)
                    return goesOn
                }
            } catch {
                if case .corruptRecord(let revision) = error { noteDamage(at: revision) }
                throw error
            }
        }
        if goesOn { records.scan(from: next, body) }
    }

    /// The stored author of the record that a scan is visiting, or that was read last.
    func author(ofVisited revision: Revision, _ reader: RecordReader) -> UnsafeRawBufferPointer {
        records.find(revision).map(PendingRecords.author) ?? reader.author
    }

    /// Delivers the events in [from, through] in ascending order. Delivers only complete revisions and stops after
    /// about `maxEvents` events or `maxBytes` bytes. `body` runs without the lock. The lock is released between
    /// revisions, every `rangeChunkKeys` records.
    ///
    /// `from` may equal the compaction revision: as in etcd, the events of that revision are complete.
    ///
    /// - Parameters:
    ///   - revisionLimit: the read stops before a larger revision, even at `from`. A ``PinnedRevision`` reads that in parts.
    ///   - keys: selects the events by their keys. The others count towards the limits, but cost little.
    /// - Returns: the first revision that was not delivered; `through + 1` when all were.
    /// - Throws: `.compacted` when `from` is below the compaction revision or the store was restored in the
    ///   meantime; `.corruptRecord`.
    package func history(
        from: Int64, through: Int64, maxEvents: Int, maxBytes: Int, revisionLimit: BatchLimit = .unlimited,
        hasAuthors: Bool = false, reader: RecordReader,
        keys: (UnsafeRawBufferPointer) -> Bool = { _ in true }, _ body: (EventBatch) -> Void
    ) throws(MVCCError) -> Int64 {
        var read = HistoryRead(
            next: from, through: through, eventsLeft: max(1, maxEvents), bytesLeft: max(1, maxBytes),
            revisionLimit: revisionLimit, hasAuthors: hasAuthors)
        var isFirst = true
        var batches: [EventBatch] = []
        try inChunks(reader) {
            (session: inout ReaderSession) throws(MVCCError) -> ChunkOutcome in
            if isFirst {
                isFirst = false
                let compacted = compactRevision
                if from < compacted { throw .compacted(compactRevision: compacted) }
                read.through = min(through, currentRevision)
            }
            let finished = try read.step(self, &session, keys, &batches)
            return finished ? .finished : .more(pinning: from)
        }
        for batch in batches { body(batch) }
        return read.next
    }
}

/// A read of history in progress.
struct HistoryRead {
    /// The first revision that has not been delivered.
    var next: Int64
    var through: Int64
    var eventsLeft: Int
    var bytesLeft: Int
    let revisionLimit: BatchLimit
    let hasAuthors: Bool

    /// Builds batches of complete revisions. Returns true at the end of the range, or when the limit of events or
    /// bytes is reached.
    mutating func step(
        _ store: MVCCStore, _ session: inout ReaderSession, _ keys: (UnsafeRawBufferPointer) -> Bool,
        _ batches: inout [EventBatch]
    ) throws(MVCCError) -> Bool {
        if next > through { return true }
        var collector = BatchCollector(store, limit: revisionLimit, authorsFrom: hasAuthors ? session.reader : nil)
        var main = next
        var seen = 0
        var failure: Revision?
        var isDone = false
        var isPaused = false
        var fits = true
        let chunk = store.configuration.rangeChunkKeys
        func close() {
            if let batch = collector.takeBatch(revision: main) {
                eventsLeft &-= batch.events.count
                bytesLeft &-= max(batch.bytes.count, batch.previousBytes)
                batches.append(batch)
            }
            next = main &+ 1
        }
        try store.scanRecords(from: Revision(main: next, sub: 0), valuesOf: keys, &session) {
            revision, isTombstone, record in
            if revision.main != main {
                close()
                isDone = revision.main > through || eventsLeft <= 0 || bytesLeft <= 0
                isPaused = !isDone && seen >= chunk
                if isDone || isPaused { return false }
                main = revision.main
            }
            seen &+= 1
            guard let view = try? KeyValueView(record) else {
                failure = revision
                return false
            }
            if keys(view.key) {
                // Below the compaction revision the result would depend on the progress of the physical compaction, so
                // report no previous version.
                fits = collector.add(
                    record, view, at: revision, isTombstone: isTombstone, findsPrevious: main > store.compactRevision)
            } else {
                fits = collector.skip(record)
                eventsLeft &-= 1
                bytesLeft &-= record.count
            }
            return fits
        }
        if let failure {
            store.noteDamage(at: failure)
            throw .corruptRecord(failure)
        }
        if !fits {
            next = main
            return true
        }
        if isPaused { return false }
        if !isDone {
            close()
            next = max(next, through &+ 1)
        } else if eventsLeft > 0 && bytesLeft > 0 {
            next = through &+ 1
        }
        return true
    }
}
