import MoonraftKVCodec
import Synchronization

/// A revision whose events are read in parts. A compaction leaves them and their previous values alone until this object is
/// released, so they can be measured first and sent later. The position of an event is its sub-revision.
package final class PinnedRevision {
    package let revision: Int64
    /// The oldest revision that it keeps: the one before `revision`, unless that had been compacted already. The events then
    /// have no previous values, as in etcd.
    package let oldestRevision: Int64
    private let store: MVCCStore
    private let epoch: Int

    /// - Throws: `.compacted`.
    package init(_ revision: Int64, in store: MVCCStore) throws(MVCCError) {
        store.lock.lockForReading()
        defer { store.lock.unlock() }
        guard revision >= store.compactRevision else { throw .compacted(compactRevision: store.compactRevision) }
        self.revision = revision
        self.store = store
        oldestRevision = max(revision - 1, store.compactRevision)
        epoch = store.epoch
        store.pins.pin(oldestRevision)
    }

    /// Keeps all that the store has now.
    init(oldestIn store: MVCCStore) {
        store.lock.lockForReading()
        defer { store.lock.unlock() }
        revision = store.compactRevision
        self.store = store
        oldestRevision = revision
        epoch = store.epoch
        store.pins.pin(oldestRevision)
    }

    deinit { store.pins.unpin(oldestRevision) }

    /// Visits the keys of the events under the store's lock, until `body` returns false.
    ///
    /// - Returns: the position at which `body` has returned false; nil at the end of the revision.
    /// - Throws: `.corruptRecord`; `.compacted` if the store has been restored. So do the other reads.
    package func visitKeys(
        from position: Int64, reader: RecordReader, _ body: (_ position: Int64, _ key: UnsafeRawBufferPointer) -> Bool
    ) throws(MVCCError) -> Int64? {
        try scan(position...Int64.max, valuesOf: { _ in false }, reader) { place, _, _, view in
            body(place.sub, view.key)
        }
    }

    /// Reads as many events as the limit allows. They refer to their previous values only if the limit counts those.
    ///
    /// - Returns: the events of the selected keys, if there are any, and the positions that are left.
    package func events(
        at positions: ClosedRange<Int64>, limit: BatchLimit, hasAuthors: Bool = false, reader: RecordReader,
        keys: (UnsafeRawBufferPointer) -> Bool
    ) throws(MVCCError) -> (batch: EventBatch?, rest: ClosedRange<Int64>?) {
        var collector = BatchCollector(store, limit: limit, authorsFrom: hasAuthors ? reader : nil)
        let findsPrevious = limit.countsPreviousValues && oldestRevision < revision
        let next = try scan(positions, valuesOf: keys, reader) { place, isTombstone, record, view in
            guard keys(view.key) else { return collector.skip(record) }
            return collector.add(record, view, at: place, isTombstone: isTombstone, findsPrevious: findsPrevious)
        }
        return (collector.takeBatch(revision: revision), next.map { $0...positions.upperBound })
    }

    /// The record before one of its events, even if a compaction has passed it since the revision was pinned.
    package func previousRecord(of event: EventRecord, reader: RecordReader) throws(MVCCError) -> [UInt8]? {
        guard let previous = event.previous else { return nil }
        return try store.withSnapshot(reader: reader) { snapshot throws(MVCCError) in
            try checkEpoch()
            guard let record = snapshot.record(at: previous) else { throw .corruptRecord(previous) }
            return [UInt8](record)
        }
    }

    /// Returns the position at which `body` has returned false.
    private func scan(
        _ positions: ClosedRange<Int64>, valuesOf keys: (UnsafeRawBufferPointer) -> Bool, _ reader: RecordReader,
        _ body: (Revision, _ isTombstone: Bool, UnsafeRawBufferPointer, KeyValueView) -> Bool
    ) throws(MVCCError) -> Int64? {
        let first = Revision(main: revision, sub: positions.lowerBound)
        let last = Revision(main: revision, sub: positions.upperBound)
        var stop: Int64?
        var damaged: Revision?
        try store.withSnapshot(reader: reader) { snapshot throws(MVCCError) in
            try checkEpoch()
            try store.scanRecords(from: first, valuesOf: keys, &snapshot.session) { place, isTombstone, record in
                if place > last { return false }
                guard let view = try? KeyValueView(record) else {
                    damaged = place
                    return false
                }
                if !body(place, isTombstone, record, view) { stop = place.sub }
                return stop == nil
            }
        }
        guard let damaged else { return stop }
        store.noteDamage(at: damaged)
        throw .corruptRecord(damaged)
    }

    func checkEpoch() throws(MVCCError) {
        guard store.epoch == epoch else { throw .compacted(compactRevision: store.compactRevision) }
    }
}

// The revisions that running reads still need. A long read releases the lock between chunks; its pin stops
// compaction from removing the records that it has not read yet.

/// Pinned revisions. Reads take pins under the read lock, and compaction checks them under the write lock. It therefore
/// sees every pin that was taken before.
final class ReaderPins: Sendable {
    /// The number of reads for each revision.
    private let counts = Mutex<[Int64: Int]>([:])

    func pin(_ revision: Int64) { counts.withLock { $0[revision, default: 0] += 1 } }

    func unpin(_ revision: Int64) {
        counts.withLock { counts in
            guard let count = counts[revision] else { preconditionFailure("revision \(revision) is not pinned") }
            counts[revision] = count > 1 ? count - 1 : nil
        }
    }

    /// The lowest pinned revision; `Int64.max` if there is none.
    var oldest: Int64 { counts.withLock { $0.keys.min() ?? .max } }
}
