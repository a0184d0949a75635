import MoonraftKVCodec

/// A validated range request. Its slices point into the request's bytes.
package struct RangeQuery {
    package var key: UnsafeRawBufferPointer
    package var rangeEnd: UnsafeRawBufferPointer
    /// 0 or less: no limit.
    package var limit: Int64 = 0
    /// The read ends after the record that reaches this size. Only for queries in key order without filters.
    package var maxBytes = Int.max
    /// 0 or less: the current revision.
    package var revision: Int64 = 0
    package var sortOrder: Int32 = SortOrder.none
    package var sortTarget: Int32 = SortTarget.key
    package var keysOnly = false
    package var countOnly = false
    package var minModRevision: Int64 = 0
    package var maxModRevision: Int64 = 0
    package var minCreateRevision: Int64 = 0
    package var maxCreateRevision: Int64 = 0

    package init(key: UnsafeRawBufferPointer, rangeEnd: UnsafeRawBufferPointer) {
        self.key = key
        self.rangeEnd = rangeEnd
    }

    package init(_ request: RangeRequestView) {
        key = request.key
        rangeEnd = request.rangeEnd
        limit = request.limit
        revision = request.revision
        sortOrder = request.sortOrder
        sortTarget = request.sortTarget
        keysOnly = request.keysOnly
        countOnly = request.countOnly
        minModRevision = request.minModRevision
        maxModRevision = request.maxModRevision
        minCreateRevision = request.minCreateRevision
        maxCreateRevision = request.maxCreateRevision
    }

    var hasFilter: Bool {
        minModRevision != 0 || maxModRevision != 0 || minCreateRevision != 0
            || maxCreateRevision != 0
    }

    /// Whether keys are returned in key order and without a filter. They can then be streamed.
    ///
    /// In etcd, the requested order decides where the limit applies (server/etcdserver/txn/range.go). With order
    /// NONE and a target other than KEY, it takes the first `limit` keys and one more, and sorts only those.
    var isPlain: Bool {
        !hasFilter && sortTarget == SortTarget.key && sortOrder != SortOrder.descend
    }

    /// Whether it asks for the newest record of one key, and nothing else.
    var isLookup: Bool { rangeEnd.isEmpty && revision <= 0 && !keysOnly && !countOnly && isPlain }

    /// The order used for sorting. NONE with a target other than KEY means ASCEND.
    var effectiveOrder: Int32 {
        sortOrder == SortOrder.none && sortTarget != SortTarget.key ? SortOrder.ascend : sortOrder
    }

    /// The maximum number of keys read before sorting and filtering; nil for all.
    var fetchLimit: Int? {
        let isDefaultOrder =
            sortOrder == SortOrder.none
            || (sortTarget == SortTarget.key && sortOrder == SortOrder.ascend)
        if limit <= 0 || hasFilter || !isDefaultOrder { return nil }
        return Int(clamping: limit &+ (limit == .max ? 0 : 1))
    }

    @inline(__always) func passesFilter(mod: Int64, create: Int64) -> Bool {
        (maxModRevision == 0 || mod <= maxModRevision)
            && (minModRevision == 0 || mod >= minModRevision)
            && (maxCreateRevision == 0 || create <= maxCreateRevision)
            && (minCreateRevision == 0 || create >= minCreateRevision)
    }
}

/// The fields of a range response other than the keys.
package struct RangeResult: Equatable, Sendable {
    /// Number of keys in the range, regardless of limit and filters.
    package var count: Int64
    package var more: Bool
    /// The store's revision, for the header of the response.
    package var revision: Int64
}

// A range that is read in parts, so that its response never has to be in memory as a whole.

/// An open range. It pins its revision until it is released: a compaction above that revision waits. One thread at a
/// time may use it.
package final class RangeCursor {
    private let store: MVCCStore
    private let epoch: Int
    /// The bytes to which the query points.
    private let keys: UnsafeMutableRawBufferPointer
    private var read: RangeRead
    package private(set) var isAtEnd = false

    /// - Throws: `.sealed`, `.compacted`, `.futureRevision`.
    package init(_ query: RangeQuery, in store: MVCCStore) throws(MVCCError) {
        let keys = UnsafeMutableRawBufferPointer.allocate(
            byteCount: query.key.count + query.rangeEnd.count, alignment: 1)
        var own = query
        own.key = Self.copy(query.key, to: keys[..<query.key.count])
        own.rangeEnd = Self.copy(query.rangeEnd, to: keys[query.key.count...])
        store.lock.lockForReading()
        defer { store.lock.unlock() }
        do { read = try store.beginRange(own) } catch {
            keys.deallocate()
            throw error
        }
        store.pins.pin(read.revision)
        self.store = store
        self.keys = keys
        epoch = store.epoch
    }

    deinit {
        store.pins.unpin(read.revision)
        keys.deallocate()
    }

    /// The revision that is read.
    package var revision: Int64 { read.revision }

    /// The store's revision when the range was opened.
    package var storeRevision: Int64 { read.result.revision }

    /// The memory that a sorted or filtered range holds until its end, in bytes. It is known after `measure`.
    package private(set) var memoryBytes = 0

    /// Appends the next keys as `MVCCStore.range` does, until `writer` holds `bytes` bytes or the range ends.
    ///
    /// - Throws: `.corruptRecord`, `.sortTooLarge`; `.compacted` if the store has been restored.
    package func read(upTo bytes: Int, reader: RecordReader, into writer: inout ByteWriter) throws(MVCCError) {
        while !isAtEnd && writer.count < bytes {
            isAtEnd = try step(&read, maxBytes: bytes - writer.count, reader, &writer)
        }
    }

    /// Finds out how many bytes `read` will still append, and the other fields of the response.
    ///
    /// - Parameter verifiesRecords: whether to read all records. Otherwise the index provides the sizes that it knows.
    package func measure(
        reader: RecordReader, verifiesRecords: Bool = false
    ) throws(MVCCError) -> (bytes: Int, result: RangeResult) {
        var rest = read
        if !verifiesRecords { rest.skippedBytes = 0 }
        var writer = ByteWriter()
        var bytes = 0
        var isComplete = isAtEnd
        while !isComplete {
            isComplete = try step(&rest, maxBytes: .max, reader, &writer)
            bytes += writer.count
            writer.bytes.removeAll(keepingCapacity: true)
        }
        read.knownCount = Int(rest.result.count)
        return (bytes + (rest.skippedBytes ?? 0), rest.result)
    }

    private func step(
        _ read: inout RangeRead, maxBytes: Int, _ reader: RecordReader, _ writer: inout ByteWriter
    ) throws(MVCCError) -> Bool {
        read.sortWithoutLock()
        memoryBytes = max(memoryBytes, read.memoryBytes)
        let limit = store.configuration.maxSortBytes
        guard memoryBytes <= limit else { throw .sortTooLarge(limit: limit) }
        if reader.isCold { store.load(for: read, maxBytes: maxBytes, reader) }
        var session = ReaderSession(reader)
        store.lock.lockForReading()
        defer {
            session.close()
            store.lock.unlock()
        }
        guard store.epoch == epoch else { throw .compacted(compactRevision: store.compactRevision) }
        return try read.step(
            store, current: store.currentRevision, &session, &writer, maxKeys: store.configuration.rangeChunkKeys,
            maxBytes: min(maxBytes, store.configuration.rangeChunkBytes))
    }

    private static func copy(
        _ bytes: UnsafeRawBufferPointer, to place: Slice<UnsafeMutableRawBufferPointer>
    ) -> UnsafeRawBufferPointer {
        UnsafeMutableRawBufferPointer(rebasing: place).copyMemory(from: bytes)
        return UnsafeRawBufferPointer(rebasing: place)
    }
}
