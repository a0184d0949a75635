// Runs read-only transactions on a reading thread, without a log entry.

import MoonraftKVCodec
import MoonraftMVCC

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
