import MoonraftBase
import MoonraftRaftCore

/// Measures whether a leader's entries are committed quickly. Only then may new entries wait for earlier ones
/// (`ReplicationPolicy.gathersEntries`). Over a slow network or with slow disks they must be pipelined.
struct CommitPacer {
    /// One quick commit is remembered this long. Under load most commits are slower, and batching helps most there.
    private static let memory: Duration = .seconds(1)

    /// The entry that is being measured, and when it was handed out.
    private var measured: (index: LogIndex, since: Instant)?
    private var quickUntil: Instant = .distantPast
    /// The longest time that a measured entry has taken since ``takeLatency()``.
    private var latency: Duration?
    /// The time that the last measured entry has taken.
    private var lastLatency = Duration.zero

    /// How long a commit takes now.
    func commitTime(now: Instant) -> Duration { max(lastLatency, waited(now: now) ?? .zero) }

    mutating func takeLatency() -> Duration? { latency.take() }

    /// How long the measured entry has been waiting for its commit; nil if there is none.
    func waited(now: Instant) -> Duration? { measured.map { now - $0.since } }

    mutating func handedOut(_ index: LogIndex, now: Instant) {
        if measured == nil { measured = (index, now) }
    }

    /// Whether a recent commit took less than `limit`.
    mutating func isQuick(commit: LogIndex, limit: Duration, now: Instant) -> Bool {
        if let (index, since) = measured, commit >= index {
            if now - since < limit { quickUntil = now + Self.memory }
            lastLatency = now - since
            latency = max(latency ?? .zero, lastLatency)
            measured = nil
        }
        return now < quickUntil
    }
}
