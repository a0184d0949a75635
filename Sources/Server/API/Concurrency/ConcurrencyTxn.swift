// The messages for locks and elections: three transactions, and the reads of a queue.

import MoonraftKVCodec
import MoonraftMVCC

/// A key in a queue, with its value.
struct QueuedKey: Equatable {
    var key: [UInt8]
    var createRevision: Int64
    var modRevision: Int64
    var value: [UInt8] {
        record.withUnsafeBytes { bytes in (try? KeyValueView(bytes)).map { [UInt8]($0.value) } ?? [] }
    }
    /// The whole KeyValue message.
    var record: [UInt8]

    init(_ record: UnsafeRawBufferPointer) throws(DecodeError) {
        let view = try KeyValueView(record)
        key = [UInt8](view.key)
        createRevision = view.createRevision
        modRevision = view.modRevision
        self.record = [UInt8](record)
    }
}

/// The reads of a queue, as RangeRequest messages.
enum ConcurrencyRange {
    /// Reads the oldest key below a prefix. It is the first in the queue.
    static func head(of prefix: [UInt8]) -> [UInt8] {
        var range = ByteWriter(capacity: 32 + 2 * prefix.count)
        head(of: prefix, into: &range)
        return range.bytes
    }

    static func head(of prefix: [UInt8], into range: inout ByteWriter) {
        bounds(prefix, SortOrder.ascend, into: &range)
    }

    /// Reads the newest key below a prefix that was created before a revision. This is the key to wait for.
    static func newest(of prefix: [UInt8], before revision: Int64) -> [UInt8] {
        var range = ByteWriter(capacity: 48 + 2 * prefix.count)
        bounds(prefix, SortOrder.descend, into: &range)
        range.int64(13, revision - 1)
        return range.bytes
    }

    private static func bounds(_ prefix: [UInt8], _ order: Int32, into range: inout ByteWriter) {
        range.data(1, prefix)
        range.data(2, end(of: prefix))
        range.int64(3, 1)
        range.int64(5, Int64(order))
        range.int64(6, Int64(SortTarget.create))
    }

    /// The end of the range of keys with a prefix. The prefix must end with "/".
    static func end(of prefix: [UInt8]) -> [UInt8] { prefix.dropLast() + [UInt8(ascii: "/") + 1] }

    /// The first KeyValue (field 2) of a RangeResponse.
    static func firstRecord(_ response: UnsafeRawBufferPointer) -> QueuedKey? {
        var reader = ProtoReader(response)
        while let tag = try? reader.next() {
            if tag.field == 2 { return (try? reader.slice(tag)).flatMap { try? QueuedKey($0) } }
            do { try reader.skip(tag) } catch { return nil }
        }
        return nil
    }
}

/// The transactions, as TxnRequest messages.
enum ConcurrencyTxn {
    /// Creates the key unless it exists. The response contains the first key of the queue and, if the key existed, the
    /// key itself. Plugins see both reads, as they do when a client library sends them.
    static func enter(key: [UInt8], value: [UInt8], lease: Int64, prefix: [UInt8]) -> [UInt8] {
        var txn = ByteWriter(capacity: 128 + 4 * key.count + value.count)
        compareCreation(of: key, with: 0, into: &txn)
        put(key: key, value: value, lease: lease, into: &txn)
        txn.nested(2) { op in op.nested(1) { ConcurrencyRange.head(of: prefix, into: &$0) } }
        txn.nested(3) { op in op.nested(1) { $0.data(1, key) } }
        txn.nested(3) { op in op.nested(1) { ConcurrencyRange.head(of: prefix, into: &$0) } }
        return txn.bytes
    }

    /// Decodes the response to ``enter(key:value:lease:prefix:)``.
    ///
    /// - Returns: whether the key is new; the key, if it existed before; and the first key of the queue.
    static func entered(_ body: [UInt8]) -> (isNew: Bool, found: QueuedKey?, head: QueuedKey?) {
        let (succeeded, ranges) = response(body)
        return (succeeded, succeeded ? nil : ranges.first ?? nil, ranges.count == 2 ? ranges[1] : nil)
    }

    /// Sets the value of the key if its create revision is still `revision`.
    static func proclaim(key: [UInt8], madeAt revision: Int64, value: [UInt8], lease: Int64) -> [UInt8] {
        var txn = ByteWriter(capacity: 64 + 2 * key.count + value.count)
        compareCreation(of: key, with: revision, into: &txn)
        put(key: key, value: value, lease: lease, into: &txn)
        return txn.bytes
    }

    /// Deletes the key if its create revision is still `revision`.
    static func leave(key: [UInt8], madeAt revision: Int64) -> [UInt8] {
        var txn = ByteWriter(capacity: 64 + 2 * key.count)
        compareCreation(of: key, with: revision, into: &txn)
        txn.nested(2) { op in op.nested(3) { $0.data(1, key) } }
        return txn.bytes
    }

    /// Whether the compares of a transaction succeeded, according to its response.
    static func succeeded(_ body: [UInt8]) -> Bool { response(body).succeeded }

    private static func put(key: [UInt8], value: [UInt8], lease: Int64, into txn: inout ByteWriter) {
        txn.nested(2) { op in
            op.nested(2) { put in
                put.data(1, key)
                put.data(2, value)
                put.int64(3, lease)
            }
        }
    }

    /// Compares the create revision (target CREATE = 1). Revision 0 is the default value and need not be encoded.
    private static func compareCreation(
        of key: [UInt8], with revision: Int64, into txn: inout ByteWriter
    ) {
        txn.nested(1) { compare in
            compare.int64(2, 1)
            compare.data(3, key)
            compare.int64(5, revision)
        }
    }

    /// Decodes a TxnResponse: {2 succeeded, 3 responses}. Returns the first key that each response contains.
    private static func response(_ body: [UInt8]) -> (succeeded: Bool, ranges: [QueuedKey?]) {
        body.withUnsafeBytes { bytes in
            var succeeded = false
            var ranges: [QueuedKey?] = []
            var reader = ProtoReader(bytes)
            while let tag = try? reader.next() {
                do {
                    switch tag.field {
                    case 2: succeeded = try reader.bool(tag)
                    case 3: ranges.append(range(try reader.slice(tag)))
                    default: try reader.skip(tag)
                    }
                } catch {
                    break
                }
            }
            return (succeeded, ranges)
        }
    }

    /// ResponseOp: {1 RangeResponse, 2 PutResponse, …}.
    private static func range(_ response: UnsafeRawBufferPointer) -> QueuedKey? {
        var reader = ProtoReader(response)
        while let tag = try? reader.next() {
            guard let slice = try? reader.slice(tag) else { return nil }
            if tag.field == 1 { return ConcurrencyRange.firstRecord(slice) }
        }
        return nil
    }
}
