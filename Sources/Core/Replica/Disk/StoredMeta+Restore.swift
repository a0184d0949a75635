// How a restore or an import changes bucket `meta` (Snapshots/SnapshotRestore.swift).

import MoonraftRaftCore
import MoonraftStateMachine

extension StoredMeta {
    /// Raises the revision above all that were used (`RestoredRevision`), and marks everything below as compacted.
    ///
    /// - Parameter time: microseconds since 1970.
    package mutating func raiseRevisionByClock(memberCount: Int, time: UInt64) {
        // Several members are restored at different times, and must all begin with the same revision. Their leader raises it.
        lineage.needsRevisionBump = memberCount > 1
        currentRevision =
            lineage.needsRevisionBump ? currentRevision &+ 1 : RestoredRevision.after(currentRevision, at: time)
        scheduledCompactRevision = currentRevision
    }

    /// Forgets what belongs to the old cluster.
    package mutating func begin(_ lineage: Lineage, members: [Member]) {
        self.lineage = lineage
        // No entry of an earlier release follows.
        featureLevel = max(featureLevel, .oldest)
        forcedMembershipIndex = 0
        termStarts = TermStarts()
        lastWrite = nil
        origin = 0
        confState =
            ConfState(
                voters: members.filter { !$0.isLearner }.map(\.id), learners: members.filter(\.isLearner).map(\.id)
            )
            .encoded
    }
}
