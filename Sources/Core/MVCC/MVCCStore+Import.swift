// Imports the records of another cluster. They keep their revisions, so clients can resume where they stopped.

import CMoonraftSupport
import MoonraftKVCodec

extension KeyIndex {
    /// Adds the version of a key that a record holds. It must be newer than all others in the index.
    ///
    /// - Returns: how many bytes the newest records of the live keys grow by.
    func add(
        _ revision: Revision, isTombstone: Bool, _ view: KeyValueView, record: UnsafeRawBufferPointer
    ) -> Int {
        let size = record.count
        let checksum = isTombstone ? 0 : moonraft_crc32c(0, record.baseAddress, size)
        let (place, found) = locate(view.key)
        let create = isTombstone ? 0 : view.createRevision
        let version = isTombstone ? 0 : view.version
        let lease = isTombstone ? 0 : view.lease
        let growth = isTombstone ? 0 : size
        guard found else {
            insert(
                view.key, at: place, revision: revision, create: create, version: version, lease: lease,
                recordSize: size, checksum: checksum)
            return growth
        }
        let entry = place.leaf.entry(place.position)
        let previous = entry.isLive ? Int(entry.recordSize) : 0
        replace(
            place, revision: revision, create: create, version: version, lease: lease, recordSize: size,
            checksum: checksum)
        return growth &- previous
    }
}

extension MVCCStore {
    /// Adds a record as another cluster wrote it. The revision must be above that of all records in the store. Inside a
    /// batch, outside a transaction.
    ///
    /// - Parameter makesEvent: if true, call ``takeAdoptedEvents()`` after the last record of the revision. Otherwise the
    ///   caller announces a new state as after a snapshot.
    package func adopt(
        _ revision: Revision, isTombstone: Bool, _ view: KeyValueView, record: UnsafeRawBufferPointer,
        makesEvent: Bool = false
    ) {
        precondition(holdsWriteLock && transaction == nil, "adopt outside a batch or inside a transaction")
        let target = records.append(revision, isTombstone: isTombstone, length: record.count)
        UnsafeMutableRawBufferPointer(start: target, count: record.count).copyMemory(from: record)
        if makesEvent {
            let entry = index.find(view.key)
            if let entry, entry.isLive { replacedBytes &+= Int(entry.recordSize) }
            changes.append(
                Change(
                    record: target, length: record.count, keyLength: view.key.count, isDelete: isTombstone,
                    created: !isTombstone && view.createRevision == revision.main, lease: view.lease,
                    previous: entry.flatMap { Self.versionBefore(revision.main, $0) }))
        }
        liveRecordBytes &+= index.add(revision, isTombstone: isTombstone, view, record: record)
        adoptRevision(revision.main)
    }

    /// The events of the revision whose records have just been adopted.
    package func takeAdoptedEvents() -> EventBatch {
        defer { changes.removeAll(keepingCapacity: true) }
        return changes.withUnsafeBufferPointer {
            EventBatchBuilder.build(
                revision: currentRevision, changes: $0,
                previousBytes: exchange(&replacedBytes, with: 0))
        }
    }

    /// Deletes a key as the other cluster would have, without an event.
    package func adoptTombstone(of key: [UInt8], at revision: Revision) {
        key.withUnsafeBytes { key in
            var view = KeyValueView()
            view.key = key
            var record = ByteWriter(capacity: key.count + 8)
            record.data(1, key)
            record.bytes.withUnsafeBytes { adopt(revision, isTombstone: true, view, record: $0) }
        }
    }

    /// Raises the current revision. The other cluster may have compacted its newest records.
    package func adoptRevision(_ main: Int64) {
        precondition(holdsWriteLock && transaction == nil, "adopt outside a batch or inside a transaction")
        if main > currentRevision { publishedRevision.store(main, ordering: .releasing) }
    }

    /// Inside a batch.
    package var liveKeyCount: Int {
        precondition(holdsWriteLock, "count outside a batch")
        return index.liveCount
    }

    /// Visits all live keys in key order. Inside a batch.
    package func forEachLiveKey(_ body: (_ key: UnsafeRawBufferPointer, KeyMetadata) -> Void) {
        precondition(holdsWriteLock, "visit outside a batch")
        let all: [UInt8] = [0]
        all.withUnsafeBytes { everything in
            visitLive(UnsafeRawBufferPointer(start: nil, count: 0), everything) { key, metadata in
                body(key, metadata)
                return true
            }
        }
    }
}
