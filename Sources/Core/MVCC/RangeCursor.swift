// A range that is read in parts, so that its response never has to be in memory as a whole.

import MoonraftKVCodec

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
