// Runs read-only transactions on a reading thread, without a log entry.

import MoonraftKVCodec
import MoonraftMVCC

/// Runs transactions of ranges at one pinned revision. Comparisons and ranges therefore see the same state,
/// whatever is applied meanwhile.
package enum TxnReader {
    /// How often to read in chunks, releasing the store's lock in between. After that the lock is held throughout.
    /// Another attempt is only needed when a compaction overtakes the pinned revision.
    static let chunkedAttempts = 2
    /// Largest response in bytes. Transactions that go through the log have the same limit.
    static let maxResponseBytes = 256 << 20
    /// Bytes per chunk of a comparison over a range.
    static let compareChunkBytes = 64 << 10

    private typealias RangeReading = (RangeQuery, inout ByteWriter) throws(MVCCError) ->
        RangeResult

    /// The pinned revision, and whether the comparisons of single keys hold there.
    private struct PinnedRead {
        var revision: Int64
        var holds: Bool
    }

    /// Appends fields 2 and 3 of TxnResponse.
    ///
    /// `request` must have passed `RequestCheck.txn` and be read-only (`isReadOnly`).
    /// - Returns: the revision for the header of the response.
    /// - Throws: `importing`, `compacted`, `futureRevision`, `responseTooLarge`, `dataLoss`. The writer is then
    ///   unchanged.
    package static func execute(
        _ request: TxnRequestView, store: MVCCStore, reader: RecordReader,
        into writer: inout ByteWriter
    ) throws(ApplyError) -> Int64 {
        let start = writer.count
        for _ in 0..<chunkedAttempts {
            let look = try store.withSnapshot(reader: reader) { (snapshot) throws(ApplyError) in
                // Comparisons alone would reveal something about the data, too.
                if snapshot.isSealed { throw .importing }
                return try Self.look(request, &snapshot)
            }
            do throws(ApplyError) {
                try respond(
                    request, look, compactRevision: store.compactRevision, into: &writer
                ) { (query, writer) throws(MVCCError) in
                    try store.range(query, reader: reader, into: &writer)
                }
                return look.revision
            } catch {
                writer.bytes.removeSubrange(start...)
                // If the client named the compacted revision itself, another attempt cannot help.
                if error != .compacted || look.revision >= store.compactRevision { throw error }
            }
        }
        do throws(ApplyError) {
            return try store.withSnapshot(reader: reader) { (snapshot) throws(ApplyError) in
                let look = try Self.look(request, &snapshot)
                try respond(
                    request, look, compactRevision: snapshot.compactRevision, into: &writer
                ) { (query, writer) throws(MVCCError) in
                    try snapshot.range(query, into: &writer)
                }
                return look.revision
            }
        } catch {
            writer.bytes.removeSubrange(start...)
            throw error
        }
    }

    /// Evaluates the comparisons, and opens the ranges of the branch that they choose. So a large response can be read in
    /// parts.
    ///
    /// - Throws: as ``execute(_:store:reader:into:)``.
    package static func open(_ request: TxnRequestView, store: MVCCStore, reader: RecordReader) throws(ApplyError)
        -> (revision: Int64, succeeded: Bool, ranges: [RangeCursor])
    {
        var attemptsLeft = chunkedAttempts
        while true {
            let look = try store.withSnapshot(reader: reader) { (snapshot) throws(ApplyError) in
                if snapshot.isSealed { throw .importing }
                return try Self.look(request, &snapshot)
            }
            do throws(ApplyError) {

                let (succeeded, ranges) = try branch(request, look, compactRevision: store.compactRevision) {
                    (query, writer) throws(MVCCError) in try store.range(query, reader: reader, into: &writer)
                }
                return (
                    look.revision, succeeded, try ranges.map { query throws(ApplyError) in try cursor(query, store) }
                )
            } catch {
                attemptsLeft -= 1
                if error != .compacted || look.revision >= store.compactRevision || attemptsLeft < 0 { throw error }
            }
        }
    }

    private static func cursor(_ query: RangeQuery, _ store: MVCCStore) throws(ApplyError) -> RangeCursor {
        do { return try RangeCursor(query, in: store) } catch { throw ApplyError(error) }
    }

    /// Evaluates the comparisons of single keys under one short hold of the lock.
    private static func look(_ request: TxnRequestView, _ snapshot: inout StoreSnapshot) throws(ApplyError)
        -> PinnedRead
    {
        var holds = true
        for compare in request.compare where holds && compare.rangeEnd.isEmpty {
            holds = try Self.holds(compare, in: &snapshot)
        }
        return PinnedRead(revision: snapshot.revision, holds: holds)
    }

    private static func holds(_ compare: CompareView, in snapshot: inout StoreSnapshot) throws(ApplyError) -> Bool {
        guard let metadata = snapshot.metadata(of: compare.key) else {
            return Comparison.holdsForNothing(compare)
        }
        if compare.target != CompareTarget.value { return Comparison.holds(compare, metadata) }
        guard let record = snapshot.record(at: metadata.revision), let view = try? KeyValueView(record) else {
            throw .dataLoss
        }
        return Comparison.holds(compare, view)
    }

    /// Evaluates the comparisons over ranges, and returns the ranges of the chosen branch, all at the pinned revision.
    private static func branch(
        _ request: TxnRequestView, _ look: PinnedRead, compactRevision: Int64, reading: RangeReading
    ) throws(ApplyError) -> (succeeded: Bool, ranges: [RangeQuery]) {
        var succeeded = look.holds
        for compare in request.compare where succeeded && !compare.rangeEnd.isEmpty {
            succeeded = try holds(compare, at: look.revision, reading: reading)
        }
        var ranges: [RangeQuery] = []
        for case .range(var range) in succeeded ? request.success : request.failure {
            if range.revision > look.revision { throw .futureRevision }
            if range.revision != 0, range.revision < compactRevision { throw .compacted }
            if range.revision <= 0 { range.revision = look.revision }
            ranges.append(RangeQuery(range))
        }
        return (succeeded, ranges)
    }

    private static func respond(
        _ request: TxnRequestView, _ look: PinnedRead, compactRevision: Int64,
        into writer: inout ByteWriter, reading: RangeReading
    ) throws(ApplyError) {
        let (succeeded, ranges) = try branch(request, look, compactRevision: compactRevision, reading: reading)
        let responseStart = writer.count
        writer.bool(2, succeeded)
        for range in ranges {
            if writer.count - responseStart > maxResponseBytes { throw .responseTooLarge }
            let start = writer.count
            writer.innerHeader(revision: look.revision)
            do throws(MVCCError) {
                let result = try reading(range, &writer)
                writer.bool(3, result.more)
                writer.int64(4, result.count)
            } catch {
                throw ApplyError(error)
            }
            writer.closeResponse(from: start, field: ResponseField.range)
        }
    }

    /// Evaluates a comparison over a range, in chunks.
    private static func holds(
        _ compare: CompareView, at revision: Int64, reading: RangeReading
    ) throws(ApplyError) -> Bool {
        var chunk = ByteWriter(capacity: 256)
        var next = [UInt8](compare.key)
        var found = false
        while true {
            chunk.bytes.removeAll(keepingCapacity: true)
            let more = try next.withUnsafeBufferPointer { key throws(ApplyError) in
                var query = RangeQuery(key: UnsafeRawBufferPointer(key), rangeEnd: compare.rangeEnd)
                query.revision = revision
                query.maxBytes = compareChunkBytes
                do throws(MVCCError) {
                    return try reading(query, &chunk).more
                } catch {
                    throw ApplyError(error)
                }
            }
            guard let (holds, last) = evaluate(compare, chunk.bytes) else { throw .dataLoss }
            if !holds { return false }
            if let last {
                found = true
                // The smallest possible key after the last one.
                next = last + [0]
            }
            if !more { return found || Comparison.holdsForNothing(compare) }
        }
    }

    /// Compares records that are each encoded as field 2, and also returns the last key. Nil when a record does not
    /// decode.
    private static func evaluate(
        _ compare: CompareView, _ records: [UInt8]
    ) -> (holds: Bool, last: [UInt8]?)? {
        records.withUnsafeBytes { bytes -> (holds: Bool, last: [UInt8]?)? in
            var last: UnsafeRawBufferPointer?
            do throws(DecodeError) {
                var fields = ProtoReader(bytes)
                while let tag = try fields.next() {
                    let record = try KeyValueView(try fields.slice(tag))
                    if !Comparison.holds(compare, record) { return (false, nil) }
                    last = record.key
                }
            } catch {
                return nil
            }
            return (true, last.map { [UInt8]($0) })
        }
    }
}
