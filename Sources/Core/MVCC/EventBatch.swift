import MoonraftKVCodec

/// Why keys changed. The numbers are stored.
package enum EventReason: UInt8, CaseIterable, Sendable {
    case client, transaction, leaseExpired, leaseRevoked, plugin
    /// Imported from another cluster, or written before authors were stored.
    case unknown
}

/// One change in an `EventBatch`. The ranges are positions in the batch's `bytes`.
///
/// A delete can make millions of them at once, so they store short lengths instead of ranges.
package struct EventRecord: Sendable, Equatable {
    package let lease: Int64
    let start: Int
    let packedPrevious: PackedRevision
    let recordLength: UInt32
    let keyLength: UInt32
    /// Both offsets count from `start`.
    let recordOffset: UInt8
    let keyOffset: UInt8
    package let isDelete: Bool
    /// Whether the put created the key: create revision = mod revision.
    package let created: Bool

    /// The revision of the previous version, for prev_kv; nil when there was none.
    package var previous: Revision? { packedPrevious.revision }
    /// The complete field 11: tag, length, event.
    package var field: Range<Int> { start..<record.upperBound }
    package var key: Range<Int> { range(at: keyOffset, length: keyLength) }
    /// The encoded KeyValue. For a delete it holds the key and mod_revision.
    package var record: Range<Int> { range(at: recordOffset, length: recordLength) }

    private func range(at offset: UInt8, length: UInt32) -> Range<Int> {
        let first = start &+ Int(offset)
        return first..<first &+ Int(length)
    }
}

/// The changes of a batch. Most revisions have only one, which needs no allocation here.
package struct EventRecords: RandomAccessCollection, Equatable, Sendable {
    private var head: EventRecord?
    private var tail: [EventRecord] = []

    init(capacity: Int) {
        if capacity > 1 { tail.reserveCapacity(capacity - 1) }
    }

    package var startIndex: Int { 0 }
    package var endIndex: Int { head == nil ? 0 : tail.count + 1 }

    package subscript(position: Int) -> EventRecord {
        if position == 0, let head { head } else { tail[position - 1] }
    }

    mutating func append(_ event: EventRecord) {
        if case .none = head { head = event } else { tail.append(event) }
    }
}

/// All changes of one revision: immutable, encoded once, shared by reference.
@usableFromInline package final class EventBatch: Sendable {
    package let revision: Int64
    /// All events in order of their sub-revision. Each one is field 11 of WatchResponse: tag 0x5A, length,
    /// `mvccpb.Event` {1 type, 2 kv} without prev_kv.
    @usableFromInline package let bytes: [UInt8]
    package let events: EventRecords
    /// The approximate size of the versions that the events replace. History reports it only to a ``BatchLimit`` that counts it.
    let previousBytes: Int
    private let authors: RevisionAuthors

    init(revision: Int64, bytes: [UInt8], events: EventRecords, previousBytes: Int, authors: RevisionAuthors) {
        self.previousBytes = previousBytes
        self.authors = authors
        self.revision = revision
        self.bytes = bytes
        self.events = events
    }

    /// Why the revision was made. Plugins may have added changes to it.
    package var reason: EventReason { authors.first.first.flatMap(EventReason.init) ?? .unknown }

    /// History reports authors only on request.
    package func author(of position: Int) -> Author { authors[position].withUnsafeBytes(Author.init) }

    /// The plugin that has added the event at this position.
    package func plugin(of position: Int) -> String? {
        authors[position].withUnsafeBytes { stored in
            var reader = ProtoReader(stored)
            return Author.readPlugin(&reader)
        }
    }

    /// The bytes of an event's key, record or whole field.
    @inlinable package func with<R>(
        _ range: Range<Int>, _ body: (UnsafeRawBufferPointer) throws -> R
    ) rethrows -> R {
        try bytes.withUnsafeBytes { try body(UnsafeRawBufferPointer(rebasing: $0[range])) }
    }
}

extension EventBatch: Equatable {
    @usableFromInline package static func == (left: EventBatch, right: EventBatch) -> Bool { left === right }
}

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
