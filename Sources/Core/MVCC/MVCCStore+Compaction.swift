// Compaction. It takes effect logically at once. The records are deleted in small steps, so no apply batch waits
// long.
//
// It goes as far as the oldest running read allows. If it waited for all reads below its revision, slow reads in a row
// could stop it forever.

import HeapModule
import MoonraftKVCodec

extension MVCCStore {
    /// Makes `revision` the compaction revision: reads below it are rejected from now on. Starts the physical
    /// compaction. If one is already running, it goes on to the higher revision.
    ///
    /// - Throws: `.compacted` when `revision` is not above the last one; `.futureRevision`.
    package func compact(to revision: Int64) throws(MVCCError) {
        try writing { () throws(MVCCError) in
            let compacted = compactRevision
            if revision <= compacted { throw .compacted(compactRevision: compacted) }
            if revision > currentRevision { throw .futureRevision(current: currentRevision) }
            publishedCompactRevision.store(revision, ordering: .releasing)
            compaction.target = revision
        }
    }

    /// The compaction revision whose physical part is running; nil when there is none. Replica thread.
    package var scheduledCompactRevision: Int64? { compaction.target }

    /// The last compaction revision whose physical part is complete; -1 when there is none. It may be stored as
    /// finished once the deletes returned by the steps are committed. Replica thread.
    package var finishedCompactRevision: Int64 { compaction.finished }

    /// Whether a compaction has removed versions from the index whose records it has not returned yet. Replica thread.
    package var hasObsoleteRecords: Bool { !compaction.obsolete.isEmpty }

    /// Whether the next step only works in memory, so it need not leave time to the disk. Replica thread.
    package var compactionScans: Bool {
        guard let target = compaction.target, !compaction.isDeleting else { return false }
        return compaction.scan != nil || min(target, pins.oldest) > compaction.scanned
    }

    /// Runs the next step of the physical compaction. A step of the scan examines about `maxKeys` keys and older
    /// versions (leaves without work count, too), but at least one leaf or `KeyIndex.versionsPerStep` of its versions.
    /// A step of the deletion returns at most `maxKeys` runs of neighbouring records.
    ///
    /// Commit the deletes of the returned revisions in the given order. Do this after, or in the same backend
    /// transaction as, everything that `freezePending` returns next, because a record may not be committed yet.
    /// Older versions of a key come before newer ones. A crash between two backend transactions therefore never
    /// leaves a deleted key without its tombstone.
    ///
    /// - Returns: the revisions whose records must be deleted. It is empty during the scan, and while the scan waits
    ///   for a read that began before the compaction. Nil when there is nothing left to do.
    package func compactionStep(maxKeys: Int) -> [Revision]? {
        guard let target = compaction.target else { return nil }
        if compactionScans { writing { scanIndex(for: target, maxKeys: maxKeys) } }
        guard compaction.isDeleting else { return [] }
        let deleted = compaction.takeObsolete(maxRuns: maxKeys)
        if compaction.scanned == target && compaction.obsolete.isEmpty {
            compaction = CompactionState(finished: target)
        }
        return deleted
    }

    private func scanIndex(for target: Int64, maxKeys: Int) {
        // Reads take pins under the read lock, so from here on no new pin can be below the target. The scan goes as far
        // as the reads allow. If it waited for all of them, slow reads in a row could stop it forever.
        let revision = compaction.scan?.revision ?? min(target, pins.oldest)
        var cursor: [UInt8]? = compaction.scan?.cursor ?? []
        var removed: [Revision] = []
        var visited = 0
        while let key = cursor, visited < maxKeys {
            let (seen, next) = index.compactLeaf(
                at: key, revision: revision, maxLeaves: maxKeys &- visited, removed: &removed)
            visited &+= max(1, seen)
            cursor = next
        }
        for version in removed { compaction.obsolete.insert(version) }
        compaction.scan = cursor.map { (revision, $0) }
        if cursor == nil { compaction.scanned = revision }
        compaction.isDeleting = cursor == nil || compaction.obsolete.count >= configuration.obsoleteRecords
    }
}

/// The progress of the physical compaction.
///
/// It alternates between two phases. The scan removes versions from the index in the order of their keys. Then their
/// records are deleted in the order of their revisions, which is the order of the database. So each page of the
/// database is rewritten once, and not once for each of its records.
struct CompactionState {
    /// One step deletes at most this many records for each run that it may delete.
    private static let recordsPerRun = 16

    /// The revision that is being compacted; nil when there is nothing to do.
    var target: Int64?
    /// The running scan: its revision, and the key at which it continues.
    var scan: (revision: Int64, cursor: [UInt8])?
    /// The revision of the last complete scan. It is below the target if a read still needed older versions, or if
    /// the target has been raised since.
    var scanned: Int64 = -1
    /// Versions that have left the index, and whose records have not been deleted.
    var obsolete = Heap<Revision>()
    var isDeleting = false
    /// The last revision whose physical compaction is complete.
    var finished: Int64 = -1

    init(finished: Int64 = -1) {
        self.finished = finished
        scanned = finished
    }

    /// Takes the oldest obsolete records. A run of neighbours shares its pages, so the limit counts runs.
    mutating func takeObsolete(maxRuns: Int) -> [Revision] {
        var taken: [Revision] = []
        var runs = 0
        var previous: RevisionKey?
        while let next = obsolete.min, taken.count / Self.recordsPerRun < maxRuns {
            let key = RevisionKey(main: next.main, sub: next.sub)
            if previous.map(key.follows) != true { runs += 1 }
            previous = key
            if runs > maxRuns { break }
            taken.append(obsolete.removeMin())
        }
        // A heap keeps its memory.
        if obsolete.isEmpty {
            obsolete = Heap()
            isDeleting = false
        }
        return taken
    }
}
