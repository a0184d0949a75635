import MoonraftRaftCore
import MoonraftStateMachine

/// The last applied entries of a member, and the state after them.
package struct AppliedLog: Sendable {
    /// They end at `index`.
    package var entries: [Entry]
    package var index: LogIndex
    package var revision: Int64
    package var runningHash: UInt32
    package var times: RevisionTimes
    /// See `Lineage.forkIndex`.
    package var forkIndex: LogIndex
    /// The last entry that this process has dropped from its log. If it lacks later ones, the cause is a restart or a snapshot.
    package var compactedIndex: LogIndex = 0

    /// The index of the entry before `entries`.
    package var previousIndex: LogIndex { index - LogIndex(entries.count) }
}
