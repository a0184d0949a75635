import MoonraftKVCodec
import MoonraftMVCC

/// Finds the ranges that a read-only transaction returns, all at one revision. Nested transactions can hold thousands of
/// comparisons, so it evaluates one at a time. It refers to the bytes of the request.
package struct TxnPlan {
    /// A part of the response. The items of a transaction lie between its `begin` and its `end`.
    enum Item {
        case begin(succeeded: Bool)
        case range(RangeQuery)
        case end
    }

    typealias RangeReading = (RangeQuery, inout ByteWriter) throws(MVCCError) -> RangeResult

    private enum Work {
        /// A transaction, with the comparisons that are left. All earlier ones hold.
        case txn(TxnRequestView, ArraySlice<CompareView>)
        case range(RangeRequestView)
        case end
    }

    /// Bytes per chunk of a comparison over a range.
    private static let compareChunkBytes = 64 << 10

    package let revision: Int64
    /// In the order of the response, beginning with the outermost transaction.
    private(set) var items: [Item] = []
    private let compactRevision: Int64
    /// A stack: the last element is next.
    private var work: [Work] = []

    /// `request` must have passed `RequestCheck.txn` and be read-only (`isReadOnly`).
    ///
    /// - Throws: `importing`, `dataLoss`.
    package init(_ request: TxnRequestView, store: MVCCStore, reader: RecordReader) throws(ApplyError) {
        self = try store.withSnapshot(reader: reader) { snapshot throws(ApplyError) in try TxnPlan(request, &snapshot) }
    }

    /// Evaluates the outermost comparisons of single keys at once. Most transactions have no others.
    init(_ request: TxnRequestView, _ snapshot: inout StoreSnapshot) throws(ApplyError) {
        // Comparisons alone would reveal something about the data, too.
        if snapshot.isSealed { throw .importing }
        revision = snapshot.revision
        compactRevision = snapshot.compactRevision
        var holds = true
        for compare in request.compare where holds && compare.rangeEnd.isEmpty {
            holds = try Self.holds(compare, in: &snapshot)
        }
        if holds {
            work.append(.txn(request, request.compare.filter { !$0.rangeEnd.isEmpty }[...]))
        } else {
            enter(request, succeeded: false)
        }
    }

    package var isComplete: Bool { work.isEmpty }

    /// Evaluates one comparison, or adds one item.
    ///
    /// - Throws: `importing`, `compacted`, `futureRevision`, `dataLoss`.
    package mutating func step(store: MVCCStore, reader: RecordReader) throws(ApplyError) {
        try step { query, writer throws(MVCCError) in try store.range(query, reader: reader, into: &writer) }
    }

    mutating func step(reading: RangeReading) throws(ApplyError) {
        switch work.popLast() {
        case .txn(let txn, let comparisons):
            guard let next = comparisons.first else { return enter(txn, succeeded: true) }
            guard try Self.holds(next, at: revision, reading: reading) else { return enter(txn, succeeded: false) }
            work.append(.txn(txn, comparisons.dropFirst()))
        case .range(var range):
            if range.revision > revision { throw .futureRevision }
            if range.revision != 0, range.revision < compactRevision { throw .compacted }
            if range.revision <= 0 { range.revision = revision }
            items.append(.range(RangeQuery(range)))
        case .end: items.append(.end)
        case nil: break
        }
    }

    private mutating func enter(_ txn: TxnRequestView, succeeded: Bool) {
        items.append(.begin(succeeded: succeeded))
        work.append(.end)
        for operation in (succeeded ? txn.success : txn.failure).reversed() {
            switch operation {
            case .range(let range): work.append(.range(range))
            case .txn(let nested): work.append(.txn(nested, nested.compare[...]))
            case .put, .deleteRange, .none: preconditionFailure("a read-only transaction contains \(operation)")
            }
        }
    }

    // MARK: Comparisons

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

    /// Evaluates a comparison at a revision, in chunks.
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
                query.keysOnly = compare.target != CompareTarget.value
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
            if !more || compare.rangeEnd.isEmpty { return found || Comparison.holdsForNothing(compare) }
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

// Runs read-only transactions on a reading thread, without a log entry.

/// Runs transactions of ranges at one revision. Comparisons and ranges therefore see the same state, whatever is applied
/// meanwhile.
package enum TxnReader {
    /// How often to read in chunks, releasing the store's lock in between. After that the lock is held throughout.
    /// Another attempt is only needed when a compaction overtakes the revision.
    static let chunkedAttempts = 2
    /// Largest response in bytes. Transactions that go through the log have the same limit.
    static let maxResponseBytes = 256 << 20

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
            var plan = try TxnPlan(request, store: store, reader: reader)
            do throws(ApplyError) {
                try respond(&plan, into: &writer) { (query, writer) throws(MVCCError) in
                    try store.range(query, reader: reader, into: &writer)
                }
                return plan.revision
            } catch {
                writer.bytes.removeSubrange(start...)
                // If the client named the compacted revision itself, another attempt cannot help.
                if error != .compacted || plan.revision >= store.compactRevision { throw error }
            }
        }
        do throws(ApplyError) {
            return try store.withSnapshot(reader: reader) { (snapshot) throws(ApplyError) in
                var plan = try TxnPlan(request, &snapshot)
                try respond(&plan, into: &writer) { (query, writer) throws(MVCCError) in
                    try snapshot.range(query, into: &writer)
                }
                return plan.revision
            }
        } catch {
            writer.bytes.removeSubrange(start...)
            throw error
        }
    }

    private static func respond(_ plan: inout TxnPlan, into writer: inout ByteWriter, reading: TxnPlan.RangeReading)
        throws(ApplyError)
    {
        while !plan.isComplete { try plan.step(reading: reading) }
        let responseStart = writer.count
        var openTransactions: [Int] = []
        for item in plan.items {
            let start = writer.count
            switch item {
            case .begin(let succeeded):
                if !openTransactions.isEmpty { writer.emptyHeader() }
                openTransactions.append(start)
                writer.bool(2, succeeded)
            case .range(let range):
                if start - responseStart > maxResponseBytes { throw .responseTooLarge }
                writer.innerHeader(revision: plan.revision)
                do throws(MVCCError) {
                    let result = try reading(range, &writer)
                    writer.bool(3, result.more)
                    writer.int64(4, result.count)
                } catch {
                    throw ApplyError(error)
                }
                writer.closeResponse(from: start, field: ResponseField.range)
            case .end:
                let begin = openTransactions.removeLast()
                if !openTransactions.isEmpty { writer.closeResponse(from: begin, field: ResponseField.txn) }
            }
        }
    }
}

// MARK: Responses in parts

extension TxnPlan {
    private var ranges: [RangeQuery] { items.compactMap { if case .range(let query) = $0 { query } else { nil } } }

    /// - Throws: `importing`, `compacted`.
    package func openRanges(in store: MVCCStore) throws(ApplyError) -> [RangeCursor] {
        try ranges.map { query throws(ApplyError) in
            do throws(MVCCError) { return try RangeCursor(query, in: store) } catch { throw ApplyError(error) }
        }
    }

    /// The fields of the response if all its ranges were empty.
    package var outline: [UInt8] { Array(framing(rangeLengths: ranges.map { _ in 0 }).joined()) }

    /// The response without its header and without the results of its ranges.
    ///
    /// - Parameter rangeLengths: for each range, the size of the fields that follow its header.
    /// - Returns: the bytes before each range, and as the last element those after the last range.
    package func framing(rangeLengths: [Int]) -> [[UInt8]] {
        // A message begins with its length, so this works backwards. It reverses the bytes at the end.
        var rangeLengths = rangeLengths
        var frames: [[UInt8]] = [[]]
        var length = 0
        var lengthsAtEnds: [Int] = []
        for item in items.reversed() {
            var head = ByteWriter()
            switch item {
            case .end: lengthsAtEnds.append(length)
            case .range:
                let rangeLength = rangeLengths.removeLast()
                head.beginRangeResponse(revision: revision, length: rangeLength)
                length += rangeLength
                frames.append([])
            case .begin(let succeeded):
                let responsesLength = length - lengthsAtEnds.removeLast()
                if lengthsAtEnds.isEmpty {
                    head.bool(2, succeeded)
                } else {
                    head.beginTxnResponse(succeeded: succeeded, length: responsesLength)
                }
            }
            length += head.count
            frames[frames.count - 1] += head.bytes.reversed()
        }
        return frames.reversed().map { $0.reversed() }
    }
}
