import MoonraftKVCodec

/// Makes batches of the records that a scan of history visits. Records are added under the store's lock.
struct BatchCollector {
    private let store: MVCCStore
    private let limit: BatchLimit
    /// The reader of the scan, if the events need their authors.
    private let authorReader: RecordReader?
    private var authors = RevisionAuthors()
    private var changes: [Change] = []
    /// A reader may reuse the memory of a record for the next one.
    private var copies: PendingRecords
    /// These three include the records that were skipped, because they take time too.
    private var recordCount = 0
    private var recordBytes = 0
    private var previousBytes = 0

    init(_ store: MVCCStore, limit: BatchLimit, authorsFrom authorReader: RecordReader?) {
        self.authorReader = authorReader
        self.store = store
        self.limit = limit
        copies = RecordBuffer.run(store.configuration)
    }

    /// Adds the event of a record. Returns false and adds nothing if that would exceed the limit.
    ///
    /// - Parameter findsPrevious: whether the event refers to the previous version of its key.
    mutating func add(
        _ record: UnsafeRawBufferPointer, _ view: KeyValueView, at revision: Revision, isTombstone: Bool,
        findsPrevious: Bool
    ) -> Bool {
        var previous: Revision?
        var replacedBytes = 0
        if findsPrevious, let entry = store.index.find(view.key) {
            previous = MVCCStore.versionBefore(revision.main, entry)
            let earlier = limit.countsPreviousValues ? entry.older.count(upTo: revision.main &- 1) : 0
            if earlier > 0 { replacedBytes = view.key.count &+ entry.older[earlier &- 1].valueLength }
        }
        guard count(record, replacing: replacedBytes) else { return false }
        if let authorReader { note(store.author(ofVisited: revision, authorReader)) }
        let copy = copies.append(revision, isTombstone: isTombstone, length: record.count)
        UnsafeMutableRawBufferPointer(start: copy, count: record.count).copyMemory(from: record)
        changes.append(
            Change(
                record: copy, length: record.count, keyLength: view.key.count, isDelete: isTombstone,
                created: !isTombstone && view.createRevision == revision.main, lease: view.lease, previous: previous))
        return true
    }

    /// Counts a record that nobody wants. Returns false if that would exceed the limit.
    mutating func skip(_ record: UnsafeRawBufferPointer) -> Bool { count(record, replacing: 0) }

    /// Returns the collected events, if there are any, and begins the next batch.
    mutating func takeBatch(revision: Int64) -> EventBatch? {
        let replacedBytes = exchange(&previousBytes, with: 0)
        recordCount = 0
        recordBytes = 0
        if changes.isEmpty { return nil }
        let batch = withExtendedLifetime(copies) {
            changes.withUnsafeBufferPointer {
                EventBatchBuilder.build(revision: revision, changes: $0, previousBytes: replacedBytes, authors: authors)
            }
        }
        changes.removeAll(keepingCapacity: true)
        if copies.recordBytes > store.configuration.rangeChunkBytes { copies = RecordBuffer.run(store.configuration) }
        return batch
    }

    private mutating func note(_ author: UnsafeRawBufferPointer) {
        if changes.isEmpty {
            authors = RevisionAuthors(Array(author))
        } else if !authors.last.elementsEqual(author) {
            authors.append(Array(author), from: changes.count)
        }
    }

    private mutating func count(_ record: UnsafeRawBufferPointer, replacing replacedBytes: Int) -> Bool {
        let fits = limit.allows(
            events: recordCount &+ 1, bytes: recordBytes &+ record.count, previousBytes: previousBytes &+ replacedBytes)
        guard fits else { return false }
        recordCount &+= 1
        recordBytes &+= record.count
        previousBytes &+= replacedBytes
        return true
    }
}

/// The size up to which events are handled at once. It never excludes a single event.
package struct BatchLimit: Sendable {
    package static let unlimited = BatchLimit(maxEvents: .max, maxBytes: .max, countsPreviousValues: false)

    let maxEvents: Int
    let maxBytes: Int
    /// Whether the previous values of the events count towards `maxBytes`.
    let countsPreviousValues: Bool

    package init(maxEvents: Int, maxBytes: Int, countsPreviousValues: Bool) {
        self.maxEvents = maxEvents
        self.maxBytes = maxBytes
        self.countsPreviousValues = countsPreviousValues
    }

    package func allows(_ batch: EventBatch) -> Bool {
        allows(events: batch.events.count, bytes: batch.bytes.count, previousBytes: batch.previousBytes)
    }

    func allows(events: Int, bytes: Int, previousBytes: Int) -> Bool {
        events <= 1 || (events <= maxEvents && bytes &+ (countsPreviousValues ? previousBytes : 0) <= maxBytes)
    }
}
