import MoonraftRaftCore

/// Measures whether a leader's entries are committed quickly. Only then may new entries wait for earlier ones
/// (`RaftCore.gathersEntries`). Over a slow network or with slow disks they must be pipelined.
struct CommitPacer {
    /// One quick commit is remembered this long. Under load most commits are slower, and batching helps most there.
    private static let memoryNanoseconds: UInt64 = 1_000_000_000

    /// The entry that is being measured, and when it was handed out.
    private var measured: (index: LogIndex, since: UInt64)?
    private var quickUntil: UInt64 = 0
    /// The longest time that a measured entry has taken since ``takeLatency()``.
    private var latency: UInt64?

    mutating func takeLatency() -> UInt64? { latency.take() }

    /// How long the measured entry has been waiting for its commit; nil if there is none.
    func waited(now: UInt64) -> UInt64? { measured.map { now &- $0.since } }

    mutating func handedOut(_ index: LogIndex, now: UInt64) {
        if measured == nil { measured = (index, now) }
    }

    /// Whether a recent commit took less than `limit` nanoseconds.
    mutating func isQuick(commit: LogIndex, limit: UInt64, now: UInt64) -> Bool {
        if let (index, since) = measured, commit >= index {
            if now &- since < limit { quickUntil = now &+ Self.memoryNanoseconds }
            latency = max(latency ?? 0, now &- since)
            measured = nil
        }
        return now < quickUntil
    }
}
