import MoonraftKVCodec

/// A change before it is encoded as an event. Its record must stay valid until the batch has been built.
///
/// A delete can make millions of them at once, so the fields are short and need no padding.
struct Change {
    private let start: UnsafeRawPointer
    let lease: Int64
    let previous: PackedRevision
    private let recordLength: UInt32
    let keyLength: UInt32
    let isDelete: Bool
    let created: Bool

    @inline(__always) init(
        record: UnsafeRawPointer, length: Int, keyLength: Int, isDelete: Bool, created: Bool, lease: Int64,
        previous: Revision?
    ) {
        start = record
        recordLength = UInt32(truncatingIfNeeded: length)
        self.keyLength = UInt32(truncatingIfNeeded: keyLength)
        self.isDelete = isDelete
        self.created = created
        self.lease = lease
        self.previous = PackedRevision(previous)
    }

    /// The key is the first field of a record, so it follows one tag and its length.
    @inline(__always) var keyOffset: Int { keyLength == 0 ? 0 : 1 &+ varintSize(UInt64(keyLength)) }
    @inline(__always) var key: UnsafeRawBufferPointer { .init(start: start + keyOffset, count: Int(keyLength)) }
    @inline(__always) var record: UnsafeRawBufferPointer { .init(start: start, count: Int(recordLength)) }
}

/// Encodes the changes of one revision. It computes the sizes first, so it needs one allocation and one copy per
/// record.
enum EventBatchBuilder {
    private static let eventTag: UInt8 = 11 << 3 | 2
    private static let typeTag: UInt8 = 1 << 3
    private static let recordTag: UInt8 = 2 << 3 | 2
    private static let modRevisionField: UInt8 = 3

    /// The sizes of an event: the KeyValue, the Event message and the whole field.
    private static func sizes(
        _ change: Change, _ revision: Int64
    ) -> (record: Int, event: Int, field: Int) {
        let record =
            change.isDelete
            ? dataFieldSize(change.key.count) &+ int64FieldSize(revision) : change.record.count
        let event = (change.isDelete ? 2 : 0) &+ 1 &+ varintSize(UInt64(record)) &+ record
        return (record, event, 1 &+ varintSize(UInt64(event)) &+ event)
    }

    static func build(
        revision: Int64, changes: UnsafeBufferPointer<Change>, previousBytes: Int,
        authors: RevisionAuthors = RevisionAuthors()
    ) -> EventBatch {
        var total = 0
        for change in changes { total &+= sizes(change, revision).field }
        var events = EventRecords(capacity: changes.count)
        let bytes = RawCursor.array(count: total) { cursor in
            let base = cursor.pointer
            for change in changes { events.append(encode(change, revision, &cursor, base: base)) }
        }
        return EventBatch(
            revision: revision, bytes: bytes, events: events, previousBytes: previousBytes,
            authors: authors)
    }

    private static func encode(
        _ change: Change, _ revision: Int64, _ cursor: inout RawCursor, base: UnsafeMutableRawPointer
    ) -> EventRecord {
        let size = sizes(change, revision)
        let start = cursor.pointer - base
        cursor.byte(eventTag)
        cursor.varint(UInt64(size.event))
        if change.isDelete {
            cursor.byte(typeTag)
            cursor.byte(1)
        }
        cursor.byte(recordTag)
        cursor.varint(UInt64(size.record))
        let record = cursor.pointer - base
        if change.isDelete {
            cursor.data(1, change.key)
            cursor.int64(modRevisionField, revision)
        } else {
            cursor.raw(change.record)
        }
        return EventRecord(
            lease: change.lease, start: start, packedPrevious: change.previous,
            recordLength: UInt32(truncatingIfNeeded: size.record), keyLength: change.keyLength,
            recordOffset: UInt8(truncatingIfNeeded: record &- start),
            keyOffset: UInt8(truncatingIfNeeded: record &- start &+ change.keyOffset), isDelete: change.isDelete,
            created: change.created)
    }
}
