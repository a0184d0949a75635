import MoonraftRaftCore

/// Measures whether a leader's entries are committed quickly. Only then may new entries wait for earlier ones
/// (`RaftCore.gathersEntries`). Over a slow network or with slow disks they must be pipelined.
struct CommitPacer {
    /// One quick commit is remembered this long. Under load most commits are slower, and batching helps most there.
    private static let memoryNanoseconds: UInt64 = 1_000_000_000

    /// The entry that is being measured, and when it was handed out.
    private var measured: (index: LogIndex, since: UInt64)?
    private var quickUntil: UInt64 = 0

    mutating func handedOut(_ index: LogIndex, now: UInt64) {
        if measured == nil { measured = (index, now) }
    }

    /// Whether a recent commit took less than `limit` nanoseconds.
    mutating func isQuick(commit: LogIndex, limit: UInt64, now: UInt64) -> Bool {
        if let (index, since) = measured, commit >= index {
            if now &- since < limit { quickUntil = now &+ Self.memoryNanoseconds }
            measured = nil
        }
        return now < quickUntil
    }
}
