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

// Lists the past changes of some keys with their authors. Any thread that may wait for the disk.

/// One change that the store remembers.
package struct PastChange: Equatable, Sendable {
    package var key: [UInt8]
    package var version: KeyVersion
    package var isCreation: Bool
    package var author: Author
}

extension MVCCStore {
    /// The newest changes of a range among some revisions. The index selects them, so only their own records are read.
    ///
    /// - Parameter rangeEnd: as in a request.
    /// - Throws: `.corruptRecord`; `.compacted` if the store has been restored meanwhile.
    package func changes(
        key: [UInt8], rangeEnd: [UInt8], in revisions: Range<Revision>, limit: Int, reader: RecordReader
    ) throws(MVCCError) -> [PastChange] {
        let pinned = PinnedRevision(oldestIn: self)
        var newest = NewestVersions(in: revisions, upTo: currentRevision, limit: limit, compacted: pinned.revision)
        visitEntries(key: key, rangeEnd: rangeEnd) { newest.add(at: $0) }
        let versions = newest.finish()
        var changes: [PastChange] = []
        for start in stride(from: 0, to: versions.count, by: configuration.rangeChunkKeys) {
            let chunk = versions[start...].prefix(configuration.rangeChunkKeys)
            if reader.isCold { reader.prefetch(chunk.map(\.revision), waits: true) }
            try withSnapshot(reader: reader) { snapshot throws(MVCCError) in
                try pinned.checkEpoch()
                for version in chunk { changes.append(try change(version, &snapshot.session)) }
            }
        }
        return changes
    }

    private func change(_ version: KeyVersion, _ session: inout ReaderSession) throws(MVCCError) -> PastChange {
        var change: PastChange?
        let reader = session.reader
        // Only a scan finds a tombstone.
        try scanRecords(from: version.revision, valuesOf: { _ in false }, &session) { revision, _, record in
            guard revision == version.revision, let view = try? KeyValueView(record) else { return false }
            let author = Author(stored: author(ofVisited: revision, reader))
            change = PastChange(key: Array(view.key), version: version, isCreation: view.version == 1, author: author)
            return false
        }
        guard let change else { throw .corruptRecord(version.revision) }
        return change
    }

    /// The record of a key as a read at this revision finds it; nil if the key did not exist then.
    package func record(of key: [UInt8], at revision: Int64, reader: RecordReader) throws(MVCCError) -> [UInt8]? {
        try withSnapshot(reader: reader) { snapshot throws(MVCCError) in
            try snapshot.record(of: key, at: revision).map { Array($0) }
        }
    }
}

/// Collects the newest versions of many keys, in memory for twice their number.
private struct NewestVersions {
    private let end: Revision
    /// Later writes must not appear for some keys and be missing for others.
    private let current: Int64
    private let limit: Int
    private let compacted: Int64
    private var found: [KeyVersion] = []
    /// No older version can be among the newest.
    private var oldest: Revision

    init(in revisions: Range<Revision>, upTo current: Int64, limit: Int, compacted: Int64) {
        oldest = revisions.lowerBound
        end = revisions.upperBound
        self.current = current
        self.limit = limit
        self.compacted = compacted
    }

    /// Returns the number of versions that it has looked at.
    mutating func add(at place: LeafPlace) -> Int {
        let entry = place.entry
        var work = 1
        guard entry.modMain >= oldest.main else { return work }
        entry.visitVersions(upTo: min(end.main, current), keyLength: place.withKey(\.count), compacted: compacted) {
            guard $0.revision >= oldest else { return false }
            if $0.revision < end { found.append($0) }
            if found.count >= 2 * limit { keepNewest() }
            work += 1
            return true
        }
        return work
    }

    /// Newest first.
    mutating func finish() -> [KeyVersion] {
        keepNewest()
        return found
    }

    private mutating func keepNewest() {
        found.sort { $0.revision > $1.revision }
        guard found.count >= limit else { return }
        found.removeLast(found.count - limit)
        oldest = found.last?.revision ?? oldest
    }
}
