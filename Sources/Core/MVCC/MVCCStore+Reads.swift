// Reads from any thread. Each call takes the read lock itself.

import MoonraftKVCodec

/// The result of a step that ran under the read lock.
enum ChunkOutcome {
    case finished
    /// There is more to read at this revision.
    case more(pinning: Int64)
}

extension MVCCStore {
    /// Runs `step` under the read lock repeatedly until it is finished. Releases the lock between the steps; a pin
    /// then stops compaction from removing what is still to be read.
    ///
    /// - Parameter between: runs without the lock before each further step.
    func inChunks(
        _ reader: RecordReader,
        _ step: (inout ReaderSession) throws(MVCCError) -> ChunkOutcome, between: () -> Void = {}
    ) throws(MVCCError) {
        var session = ReaderSession(reader)
        var pin: Int64?
        lock.lockForReading()
        defer {
            session.close()
            if let pin { pins.unpin(pin) }
            lock.unlock()
        }
        let startEpoch = epoch
        while case .more(let revision) = try step(&session) {
            if pin == nil {
                pins.pin(revision)
                pin = revision
            }
            session.close()
            lock.unlock()
            between()
            lock.lockForReading()
            if epoch != startEpoch { throw .compacted(compactRevision: compactRevision) }
        }
    }

    /// Appends the keys that `query` selects to `writer`. Each one is field 2 of RangeResponse: tag, length,
    /// record. The whole read sees one revision, although it releases the lock every `rangeChunkKeys` keys.
    ///
    /// - Throws: `.sealed`, `.compacted`, `.futureRevision`; `.corruptRecord` when a record is missing in the backend.
    package func range(
        _ query: RangeQuery, reader: RecordReader, into writer: inout ByteWriter
    ) throws(MVCCError) -> RangeResult {
        guard let result = try range(query, maxChunks: .max, reader: reader, into: &writer) else {
            preconditionFailure("an unbounded range did not finish")
        }
        return result
    }

    /// The same for a thread that has little time.
    ///
    /// - Returns: nil if the range needs more than `maxChunks` holds of the lock. `writer` then holds a part of it.
    package func range(
        _ query: RangeQuery, maxChunks: Int, reader: RecordReader, into writer: inout ByteWriter
    ) throws(MVCCError) -> RangeResult? {
        if query.isLookup { return try lookUp(query.key, reader: reader, into: &writer) }
        var read: RangeRead?
        var result: RangeResult?
        var chunks = 0
        let loadsRecords = maxChunks == .max && reader.isCold
        if loadsRecords, let first = try? reading({ Result { try beginRange(query) } }).get() {
            load(for: first, maxBytes: query.maxBytes, reader)
        }
        try inChunks(reader) { (session: inout ReaderSession) throws(MVCCError) -> ChunkOutcome in
            var resumed = if let read = read.take() { read } else { try beginRange(query) }
            chunks &+= 1
            if try resumed.step(self, &session, &writer) { result = resumed.result }
            read = resumed
            return result != nil || chunks == maxChunks ? .finished : .more(pinning: resumed.revision)
        } between: {
            if loadsRecords, let read { load(for: read, maxBytes: query.maxBytes, reader) }
        }
        return result
    }

    /// The caller must hold the lock.
    func beginRange(_ query: RangeQuery) throws(MVCCError) -> RangeRead {
        if isSealed { throw .sealed }
        let current = currentRevision
        return RangeRead(query, revision: try readRevision(query.revision, current: current), current: current)
    }

    /// The most common read. It needs one search in the index, and neither a count nor chunks.
    private func lookUp(
        _ key: UnsafeRawBufferPointer, reader: RecordReader, into writer: inout ByteWriter
    ) throws(MVCCError) -> RangeResult {
        var session = ReaderSession(reader)
        lock.lockForReading()
        defer {
            session.close()
            lock.unlock()
        }
        if isSealed { throw .sealed }
        guard let revision = liveMetadata(key)?.revision else {
            return RangeResult(count: 0, more: false, revision: currentRevision)
        }
        guard let record = record(revision, &session) else { throw .corruptRecord(revision) }
        writer.message(2, record)
        return RangeResult(count: 1, more: false, revision: currentRevision)
    }

    /// The newest version of `key`; nil when it does not exist.
    package func metadata(of key: UnsafeRawBufferPointer) -> KeyMetadata? {
        reading { liveMetadata(key) }
    }

    @inline(__always) func liveMetadata(_ key: UnsafeRawBufferPointer) -> KeyMetadata? {
        guard let entry = index.find(key), entry.isLive else { return nil }
        return entry.metadata
    }

    /// Runs several reads on the same state. The read lock is held while `body` runs, so keep it short.
    package func withSnapshot<R, E: Error>(
        reader: RecordReader, _ body: (inout StoreSnapshot) throws(E) -> R
    ) throws(E) -> R {
        lock.lockForReading()
        var snapshot = StoreSnapshot(self, ReaderSession(reader))
        defer {
            snapshot.session.close()
            lock.unlock()
        }
        return try body(&snapshot)
    }

    /// The record before `event`, for prev_kv. Nil when there was none or when it is compacted. As in etcd, this is
    /// a read at the event's revision - 1.
    ///
    /// - Throws: `.corruptRecord`.
    package func previousRecord(
        of event: EventRecord, at eventRevision: Int64, reader: RecordReader
    ) throws(MVCCError) -> [UInt8]? {
        guard let previous = event.previous else { return nil }
        return try withSnapshot(reader: reader) { snapshot throws(MVCCError) in
            if eventRevision &- 1 < compactRevision { return nil }
            guard let record = snapshot.record(at: previous) else { throw .corruptRecord(previous) }
            return [UInt8](record)
        }
    }
}

/// The state passed to the body of `withSnapshot`. It must not leave the closure.
package struct StoreSnapshot {
    private let store: MVCCStore
    var session: ReaderSession

    init(_ store: MVCCStore, _ session: ReaderSession) {
        self.store = store
        self.session = session
    }

    package var revision: Int64 { store.currentRevision }
    package var isSealed: Bool { store.isSealed }
    package var compactRevision: Int64 { store.compactRevision }

    package func metadata(of key: UnsafeRawBufferPointer) -> KeyMetadata? {
        store.liveMetadata(key)
    }

    package func metadataInRange(
        key: UnsafeRawBufferPointer, rangeEnd: UnsafeRawBufferPointer,
        _ body: (_ key: UnsafeRawBufferPointer, KeyMetadata) -> Bool
    ) {
        store.visitLive(key, rangeEnd, body)
    }

    /// Nil when the record is damaged.
    package mutating func record(at revision: Revision) -> UnsafeRawBufferPointer? { store.record(revision, &session) }

    /// The record of a key as a read at this revision finds it; nil if the key did not exist then.
    ///
    /// - Parameter revision: 0 for the current one.
    package mutating func record(of key: [UInt8], at revision: Int64) throws(MVCCError) -> UnsafeRawBufferPointer? {
        let next = try store.readRevision(revision, current: self.revision) + 1
        guard let entry = key.withUnsafeBytes({ store.index.find($0) }),
            let found = MVCCStore.versionBefore(next, entry)
        else { return nil }
        guard let record = record(at: found) else { throw .corruptRecord(found) }
        return record
    }

    package mutating func range(
        _ query: RangeQuery, into writer: inout ByteWriter
    ) throws(MVCCError) -> RangeResult {
        try store.wholeRange(query, current: revision, &session, into: &writer)
    }
}

extension MVCCStore {
    /// The bytes of a key are valid only during the call of `body`.
    func visitLive(
        _ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer,
        _ body: (_ key: UnsafeRawBufferPointer, KeyMetadata) -> Bool
    ) {
        _ = index.walk(
            key, rangeEnd, after: nil, revision: .max, isCurrent: true, maxEntries: .max
        ) { place, _ in
            place.withKey { body($0, place.entry.metadata) }
        }
    }

    /// Reads a range in one chunk. The caller must hold the lock.
    func wholeRange(
        _ query: RangeQuery, current: Int64, _ session: inout ReaderSession,
        into writer: inout ByteWriter
    ) throws(MVCCError) -> RangeResult {
        let revision = try readRevision(query.revision, current: current)
        var read = RangeRead(query, revision: revision, current: current)
        let finished = try read.step(
            self, current: current, &session, &writer, maxKeys: .max, maxBytes: .max)
        precondition(finished, "an unbounded range step did not finish")
        return read.result
    }
}

// Tells from the index which records an operation will read, so that they can be loaded from the disk before it takes the lock.

extension MVCCStore {
    /// The records that a range returns or sorts. Any thread.
    ///
    /// - Returns: false if the range has more than `maxKeys` keys. It then adds only the first records.
    package func addRecords(of query: RangeQuery, maxKeys: Int, to revisions: inout [Revision]) -> Bool {
        if query.countOnly { return true }
        let readsNewest = !query.keysOnly || query.sortTarget == SortTarget.value
        if !readsNewest && query.revision <= 0 { return true }
        var left = query.fetchLimit ?? .max
        let paused = reading {
            index.walk(
                query.key, query.rangeEnd, after: nil, revision: query.revision > 0 ? query.revision : .max,
                isCurrent: query.revision <= 0, maxEntries: maxKeys
            ) { place, version in
                if version.main < records.oldestMain, readsNewest || version != place.entry.revision {
                    revisions.append(version)
                }
                left &-= 1
                return left > 0
            }
        }
        return paused == nil || left == 0
    }

    /// Waits until the records of a range's next step are in memory. The caller must not hold the lock.
    func load(for read: RangeRead, maxBytes: Int, _ reader: RecordReader) {
        let revisions = reading {
            read.upcomingRecords(
                self, maxKeys: configuration.rangeChunkKeys, maxBytes: min(maxBytes, configuration.rangeChunkBytes)
            ).filter { $0.main < records.oldestMain }
        }
        reader.prefetch(revisions, waits: true)
    }
}
