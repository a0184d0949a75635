import MoonraftRaftCore
import MoonraftStateMachine

/// Keeps leases from expiring while the log does not advance.
///
/// A renewal may have to wait for an entry, and its client sends no other one meanwhile. So a lease expires only after
/// everything that was in the log at its deadline has been applied. Its revocation could not have been applied earlier anyway.
struct ExpiryHorizon {
    /// A shorter wait for the log is no pause. The grace period of a lease covers it.
    private static let toleranceMilliseconds: Int64 = 250
    /// The longest time that renewals get to catch up after a pause. It covers a client that has to open a new stream.
    private static let maxRecoveryMilliseconds: Int64 = 2000

    /// All entries that existed at this time have been applied.
    private var settled = LeaseTime(milliseconds: 0)
    /// A later time, and the end of the log then.
    private var awaited: (time: LeaseTime, index: LogIndex)?
    /// The length of the last pause, and until when it does not count against leases.
    private var pause = (milliseconds: Int64(0), creditedUntil: LeaseTime(milliseconds: 0))

    /// The time by which a lease must have been due to be revoked now. Call it at least once per tick.
    mutating func advance(to now: LeaseTime, _ raft: borrowing RaftCore) -> LeaseTime {
        if let (time, index) = awaited, raft.appliedIndex >= index {
            let waited = now.milliseconds(since: time)
            // A short pause must not end the recovery from a long one.
            if waited > (now < pause.creditedUntil ? pause.milliseconds : Self.toleranceMilliseconds) {
                pause = (waited, now.adding(milliseconds: min(waited, Self.maxRecoveryMilliseconds)))
            }
            settled = time
            awaited = nil
        }
        if raft.appliedIndex >= raft.lastIndex {
            settled = now
        } else if awaited == nil {
            awaited = (now, raft.lastIndex)
        }
        guard now < pause.creditedUntil else { return settled }
        return min(settled, LeaseTime(milliseconds: now.milliseconds - pause.milliseconds))
    }
}
