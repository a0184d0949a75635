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
    /// batch, outside a transaction. Watchers are not notified: the caller announces a new state as after a snapshot.
    package func adopt(
        _ revision: Revision, isTombstone: Bool, _ view: KeyValueView, record: UnsafeRawBufferPointer
    ) {
        precondition(holdsWriteLock && transaction == nil, "adopt outside a batch or inside a transaction")
        let target = records.append(revision, isTombstone: isTombstone, length: record.count)
        UnsafeMutableRawBufferPointer(start: target, count: record.count).copyMemory(from: record)
        liveRecordBytes &+= index.add(revision, isTombstone: isTombstone, view, record: record)
        adoptRevision(revision.main)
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
