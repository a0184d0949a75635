// Compaction. It takes effect logically at once. The records are deleted in small steps, so no apply batch waits
// long.

extension MVCCStore {
    /// Makes `revision` the compaction revision: reads below it are rejected from now on. Starts the physical
    /// compaction. If one is already running, it restarts with the higher revision.
    ///
    /// - Throws: `.compacted` when `revision` is not above the last one; `.futureRevision`.
    package func compact(to revision: Int64) throws(MVCCError) {
        try writing { () throws(MVCCError) in
            let compacted = compactRevision
            if revision <= compacted { throw .compacted(compactRevision: compacted) }
            if revision > currentRevision { throw .futureRevision(current: currentRevision) }
            publishedCompactRevision.store(revision, ordering: .releasing)
            compaction.target = revision
            compaction.cursor = []
        }
    }

    /// The compaction revision whose physical part is running; nil when there is none. Replica thread.
    package var scheduledCompactRevision: Int64? { compaction.target }

    /// The last compaction revision whose physical part is complete; -1 when there is none. It may be stored as
    /// finished once the deletes returned by the steps are committed. Replica thread.
    package var finishedCompactRevision: Int64 { compaction.finished }

    /// Runs the next step of the physical compaction. It examines about `maxKeys` keys and older versions (leaves
    /// without work count, too), but at least one leaf or `KeyIndex.versionsPerStep` of its versions.
    ///
    /// Commit the deletes of the returned revisions in the given order. Do this after, or in the same backend
    /// transaction as, everything that `freezePending` returns next, because a record may not be committed yet.
    /// Older versions of a key come before newer ones. A crash between two backend transactions therefore never
    /// leaves a deleted key without its tombstone.
    ///
    /// - Returns: the revisions whose records must be deleted. May be empty, for example during a read that began
    ///   before the compaction. Nil when there is nothing left to do.
    package func compactionStep(maxKeys: Int) -> [Revision]? {
        guard let target = compaction.target else { return nil }
        if pins.holdsBelow(target) { return [] }
        return writing {
            // Reads take pins under the read lock, so from here on no new pin can be below the target.
            if pins.holdsBelow(target) { return [] }
            var removed: [Revision] = []
            var visited = 0
            repeat {
                let (seen, next) = index.compactLeaf(
                    at: compaction.cursor, revision: target,
                    maximumLeaves: max(1, maxKeys &- visited), removed: &removed)
                visited &+= max(1, seen)
                guard let next else {
                    compaction.finished = target
                    compaction.target = nil
                    compaction.cursor = []
                    break
                }
                compaction.cursor = next
            } while visited < maxKeys
            return removed
        }
    }
}
