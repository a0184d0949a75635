// A range read in progress. It either streams keys in key order, or collects, filters and sorts them before
// writing.

import MoonraftKVCodec

/// The state of a range read between two holds of the lock.
struct RangeRead {
    /// A key that has passed the filters, before sorting.
    private struct Candidate {
        var revision: Revision
        var create: Int64
        var version: Int64
        var lease: Int64
        var recordSize: Int
        /// The position in key order. It decides between equal elements.
        var ordinal: Int
        /// The key (for keys_only) and the value (for sorting by value) in `scratch`.
        var key: Range<Int>
        var value: Range<Int>
    }

    private enum Stage { case collecting, sorting, writing }

    private let query: RangeQuery
    /// The revision to read.
    let revision: Int64
    private(set) var result: RangeResult
    /// Number of keys in the range, if it is known. The read can then stop at its limit.
    var knownCount: Int?
    private var counted = 0
    /// Number of keys written, or collected before filtering.
    private var taken = 0
    private var resumeAfter: [UInt8]?
    /// Length of the writer when the read began.
    private var startBytes: Int?
    private var stage = Stage.collecting
    private var candidates: [Candidate] = []
    private var scratch: [UInt8] = []
    private var written = 0
    private var failure: Revision?
    /// If it is set, records whose size the index knows are not read. Their fields are only added up here.
    var skippedBytes: Int?

    init(_ query: RangeQuery, revision: Int64, current: Int64) {
        self.query = query
        self.revision = revision
        result = RangeResult(count: 0, more: false, revision: current)
    }

    /// The approximate memory of the keys that have been collected for sorting.
    var memoryBytes: Int { candidates.count * MemoryLayout<Candidate>.stride + scratch.count }

    /// A sort of more keys than this is left to ``sortWithoutLock()``.
    private static let maxKeysSortedInStep = 4_096

    /// The number of collected keys at which those beyond the limit of a query are dropped.
    private var maxCandidates: Int {
        query.limit > 0 && query.limit < 1 << 40 ? 2 * (Int(query.limit) + 1) + 1_024 : .max
    }

    /// Does the long sorts that are due. Call it between two steps, so that writers do not wait for them.
    mutating func sortWithoutLock() {
        if stage == .collecting { prune() } else if stage == .sorting { endCollecting() }
    }

    /// Reads one chunk of the store's usual size. The caller must hold the lock.
    mutating func step(
        _ store: MVCCStore, _ session: inout ReaderSession, _ writer: inout ByteWriter
    ) throws(MVCCError) -> Bool {
        try step(
            store, current: store.currentRevision, &session, &writer,
            maxKeys: store.configuration.rangeChunkKeys, maxBytes: store.configuration.rangeChunkBytes)
    }

    /// Continues the read. Returns true when the range is complete. `current` is the newest revision in the index.
    ///
    /// - Throws: `.corruptRecord`.
    mutating func step(
        _ store: MVCCStore, current: Int64, _ session: inout ReaderSession,
        _ writer: inout ByteWriter, maxKeys: Int, maxBytes: Int
    ) throws(MVCCError) -> Bool {
        let isCurrent = revision == current
        if isCurrent && resumeAfter == nil && stage == .collecting {
            knownCount = store.index.liveCount(query.key, query.rangeEnd)
        }
        let finished: Bool
        if query.countOnly {
            finished = countStep(store, isCurrent, maxKeys)
        } else if query.isPlain {
            finished = plainStep(store, isCurrent, &session, &writer, maxKeys, maxBytes)
        } else if stage == .collecting {
            finished = collectStep(store, isCurrent, &session, &writer, maxKeys, maxBytes)
        } else {
            if stage == .sorting { endCollecting() }
            finished = writeStep(store, &session, &writer, maxKeys, maxBytes)
        }
        if let failure { throw .corruptRecord(failure) }
        return finished
    }

    /// About the records that the next step reads. The caller must hold the lock.
    func upcomingRecords(_ store: MVCCStore, maxKeys: Int, maxBytes: Int) -> [Revision] {
        var revisions: [Revision] = []
        var bytes = 0
        func add(_ revision: Revision, size: Int) -> Bool {
            revisions.append(revision)
            bytes &+= size
            return bytes < maxBytes
        }
        let readsNewest = !query.keysOnly && skippedBytes == nil
        guard stage == .collecting else {
            if readsNewest {
                _ = candidates[written...].prefix(maxKeys).allSatisfy { add($0.revision, size: $0.recordSize) }
            }
            return revisions
        }
        let readsAll = query.isPlain ? readsNewest : query.sortTarget == SortTarget.value
        let limit = query.isPlain ? (query.limit > 0 ? Int(clamping: query.limit) : nil) : query.fetchLimit
        var left = (limit ?? .max) &- taken
        guard !query.countOnly, left > 0 else { return [] }
        _ = store.index.walk(
            query.key, query.rangeEnd, after: resumeAfter, revision: revision, isCurrent: false, maxEntries: maxKeys
        ) { place, version in
            left &-= 1
            let entry = place.entry
            guard readsAll || version != entry.revision else { return left > 0 }
            return add(version, size: Int(entry.recordSize)) && left > 0
        }
        return revisions
    }

    private mutating func countStep(
        _ store: MVCCStore, _ isCurrent: Bool, _ maxKeys: Int
    ) -> Bool {
        if let knownCount {
            result.count = Int64(knownCount)
            return true
        }
        let paused = store.index.walk(
            query.key, query.rangeEnd, after: resumeAfter, revision: revision,
            isCurrent: isCurrent, maxEntries: maxKeys
        ) { _, _ in
            counted &+= 1
            return true
        }
        result.count = Int64(counted)
        return pause(paused)
    }

    private mutating func plainStep(
        _ store: MVCCStore, _ isCurrent: Bool, _ session: inout ReaderSession,
        _ writer: inout ByteWriter, _ maxKeys: Int, _ maxBytes: Int
    ) -> Bool {
        let limit = query.limit > 0 ? Int(clamping: query.limit) : .max
        let byteLimit = writer.count &+ min(maxBytes, query.maxBytes, .max &- writer.count)
        let start = startBytes ?? writer.count
        startBytes = start
        var isFull: Bool { writer.count &- start >= query.maxBytes }
        let isCounted = knownCount != nil
        let reserves = !query.keysOnly && skippedBytes == nil
        let paused = store.index.walk(
            query.key, query.rangeEnd, after: resumeAfter, revision: revision,
            isCurrent: isCurrent, maxEntries: maxKeys, expected: limit &- taken,
            upcoming: { if reserves { reserve($0, &writer, byteLimit) } }
        ) { place, version in
            counted &+= 1
            if taken < limit {
                taken &+= 1
                write(place, version, store, &session, &writer)
                if failure != nil { return false }
            }
            return !(isCounted && taken == limit) && writer.count < byteLimit
        }
        let finished = pause(paused) || (isCounted && taken == limit)
        if !finished && isFull {
            result.count = Int64(knownCount ?? counted)
            result.more = true
            return true
        }
        if finished {
            let count = knownCount ?? counted
            result.count = Int64(count)
            result.more = count > limit
        }
        return finished
    }

    /// Reserves memory for `bytes` more bytes of records. Grows by at least half, so the response is rarely moved.
    private func reserve(_ bytes: Int, _ writer: inout ByteWriter, _ byteLimit: Int) {
        let needed = min(writer.count &+ bytes &+ bytes / 32 &+ 64, byteLimit)
        if needed > writer.bytes.capacity {
            writer.bytes.reserveCapacity(max(needed, writer.bytes.capacity / 2 &* 3))
        }
    }

    private mutating func pause(_ place: LeafPlace?) -> Bool {
        guard let place else { return true }
        resumeAfter = place.key
        return false
    }

    // MARK: Writing one key

    private mutating func write(
        _ place: LeafPlace, _ version: Revision, _ store: MVCCStore,
        _ session: inout ReaderSession, _ writer: inout ByteWriter
    ) {
        if query.keysOnly && version == place.entry.revision {
            let entry = place.entry
            var view = KeyValueView()
            view.createRevision = entry.createMain
            view.modRevision = entry.modMain
            view.version = entry.version
            view.lease = entry.lease
            place.withKey { key in
                view.key = key
                Self.write(view, &writer)
            }
            return
        }
        if skippedBytes != nil, version == place.entry.revision, skips(Int(place.entry.recordSize)) { return }
        guard let record = store.record(version, &session) else {
            failure = version
            return
        }
        writeRecord(record, version, &writer)
    }

    private mutating func skips(_ recordSize: Int) -> Bool {
        guard let skipped = skippedBytes else { return false }
        skippedBytes = skipped &+ dataFieldSize(recordSize)
        return true
    }

    private mutating func writeRecord(
        _ record: UnsafeRawBufferPointer, _ version: Revision, _ writer: inout ByteWriter
    ) {
        if !query.keysOnly {
            writer.message(2, record)
        } else if var view = try? KeyValueView(record) {
            view.value = UnsafeRawBufferPointer(start: nil, count: 0)
            Self.write(view, &writer)
        } else {
            failure = version
        }
    }

    private static func write(_ view: KeyValueView, _ writer: inout ByteWriter) {
        // One append of finished bytes is cheaper than one append for each byte of the numbers.
        let size = view.encodedSize
        withUnsafeTemporaryAllocation(byteCount: size &+ 11, alignment: 1) { buffer in
            guard let base = buffer.baseAddress else { return }
            var cursor = RawCursor(base)
            cursor.byte(2 << 3 | 2)
            cursor.varint(UInt64(size))
            view.encode(to: cursor.pointer)
            writer.raw(
                UnsafeRawBufferPointer(start: base, count: cursor.pointer - base &+ size))
        }
    }

    // MARK: Filter and sort

    private mutating func collectStep(
        _ store: MVCCStore, _ isCurrent: Bool, _ session: inout ReaderSession,
        _ writer: inout ByteWriter, _ maxKeys: Int, _ maxBytes: Int
    ) -> Bool {
        let fetchLimit = query.fetchLimit ?? .max
        let isCounted = knownCount != nil
        let byteLimit = scratch.count &+ min(maxBytes, .max &- scratch.count)
        let paused = store.index.walk(
            query.key, query.rangeEnd, after: resumeAfter, revision: revision,
            isCurrent: isCurrent, maxEntries: maxKeys, expected: fetchLimit &- taken
        ) { place, version in
            counted &+= 1
            if taken < fetchLimit {
                taken &+= 1
                collect(place, version, store, &session)
                if failure != nil { return false }
            }
            return !(isCounted && taken == fetchLimit) && scratch.count < byteLimit
        }
        if failure != nil { return false }
        guard pause(paused) || (isCounted && taken == fetchLimit) else { return false }
        result.count = Int64(knownCount ?? counted)
        stage = .sorting
        // Before a step of their own, the chosen records can be loaded.
        if maxKeys != .max, candidates.count > Self.maxKeysSortedInStep || session.reader.isCold { return false }
        endCollecting()
        return writeStep(store, &session, &writer, maxKeys, maxBytes)
    }

    private mutating func endCollecting() {
        sort()
        if query.limit > 0 && candidates.count > Int(clamping: query.limit) {
            candidates.removeLast(candidates.count &- Int(clamping: query.limit))
            result.more = true
        }
        stage = .writing
    }

    private mutating func collect(
        _ place: LeafPlace, _ version: Revision, _ store: MVCCStore,
        _ session: inout ReaderSession
    ) {
        let entry = place.entry
        var candidate = Candidate(
            revision: version, create: entry.createMain, version: entry.version,
            lease: entry.lease, recordSize: Int(entry.recordSize), ordinal: counted, key: 0..<0, value: 0..<0)
        let sortsByValue = query.sortTarget == SortTarget.value
        if sortsByValue || version != entry.revision {
            guard let record = store.record(version, &session),
                let view = try? KeyValueView(record)
            else {
                failure = version
                return
            }
            candidate.create = view.createRevision
            candidate.version = view.version
            candidate.lease = view.lease
            candidate.recordSize = record.count
            if sortsByValue && query.passesFilter(mod: version.main, create: candidate.create) {
                candidate.value = keep(view.value)
            }
        }
        guard query.passesFilter(mod: version.main, create: candidate.create) else { return }
        if query.keysOnly { candidate.key = place.withKey { keep($0) } }
        candidates.append(candidate)
        if candidates.count <= Self.maxKeysSortedInStep { prune() }
    }

    private mutating func keep(_ bytes: UnsafeRawBufferPointer) -> Range<Int> {
        let start = scratch.count
        scratch.append(contentsOf: bytes)
        return start..<scratch.count
    }

    /// With a limit, only the best `limit + 1` candidates matter. Drops the others from time to time, so a query
    /// like "the newest key with this prefix" needs little memory for a range of any size.
    private mutating func prune() {
        if candidates.count < maxCandidates { return }
        let needed = Int(query.limit) &+ 1
        sort()
        candidates.removeLast(candidates.count &- needed)
        let old = scratch
        scratch = []
        for position in candidates.indices {
            let key = candidates[position].key
            let value = candidates[position].value
            candidates[position].key = old.withUnsafeBytes {
                keep(UnsafeRawBufferPointer(rebasing: $0[key]))
            }
            candidates[position].value = old.withUnsafeBytes {
                keep(UnsafeRawBufferPointer(rebasing: $0[value]))
            }
        }
    }

    /// Sorts by target and order. Equal elements stay in key order.
    private mutating func sort() {
        let order = query.effectiveOrder
        let isDescending = order == SortOrder.descend
        guard isDescending || order == SortOrder.ascend else { return }
        let target = query.sortTarget
        scratch.withUnsafeBytes { bytes in
            candidates.sort { left, right in
                let difference: Int
                switch target {
                case SortTarget.version: difference = Self.compare(left.version, right.version)
                case SortTarget.create: difference = Self.compare(left.create, right.create)
                case SortTarget.mod:
                    difference = Self.compare(left.revision.main, right.revision.main)
                case SortTarget.value:
                    difference = KeyRange.compare(
                        UnsafeRawBufferPointer(rebasing: bytes[left.value]),
                        UnsafeRawBufferPointer(rebasing: bytes[right.value]))
                default: difference = Self.compare(Int64(left.ordinal), Int64(right.ordinal))
                }
                if difference == 0 { return left.ordinal < right.ordinal }
                return isDescending ? difference > 0 : difference < 0
            }
        }
    }

    private static func compare(_ left: Int64, _ right: Int64) -> Int {
        left < right ? -1 : left > right ? 1 : 0
    }

    private mutating func writeStep(
        _ store: MVCCStore, _ session: inout ReaderSession, _ writer: inout ByteWriter,
        _ maxKeys: Int, _ maxBytes: Int
    ) -> Bool {
        let byteLimit = writer.count &+ min(maxBytes, .max &- writer.count)
        var keys = 0
        while written < candidates.count {
            if keys >= maxKeys || writer.count >= byteLimit { return false }
            let candidate = candidates[written]
            if query.keysOnly {
                writeKeyOnly(candidate, &writer)
            } else if !skips(candidate.recordSize) {
                guard let record = store.record(candidate.revision, &session) else {
                    failure = candidate.revision
                    return false
                }
                writer.message(2, record)
            }
            written &+= 1
            keys &+= 1
        }
        return true
    }

    private func writeKeyOnly(_ candidate: Candidate, _ writer: inout ByteWriter) {
        scratch.withUnsafeBytes { bytes in
            var view = KeyValueView()
            view.key = UnsafeRawBufferPointer(rebasing: bytes[candidate.key])
            view.createRevision = candidate.create
            view.modRevision = candidate.revision.main
            view.version = candidate.version
            view.lease = candidate.lease
            Self.write(view, &writer)
        }
    }
}
