import MoonraftRaftCore

/// The last applied entries of a member, and the state after them.
package struct AppliedLog: Sendable {
    /// They end at `index`.
    package var entries: [Entry]
    package var index: LogIndex
    package var revision: Int64
    package var runningHash: UInt32
    /// See `RevisionTimes.newestSecond`.
    package var second: Int64?
    /// See `HistoryIdentity.forkIndex`.
    package var forkIndex: LogIndex
}
