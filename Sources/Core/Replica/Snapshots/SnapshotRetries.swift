// Decides when to repeat a failed snapshot transfer. A transfer may cost as much disk and network as the whole
// database, so repeated failures must not lead to immediate retries, unless each transfer continues the last one.

import MoonraftBase
import MoonraftRaftCore

/// The failed transfers, at most one per member. Until a retry is due, Raft believes that the transfer is still in
/// progress and does not ask for another.
struct SnapshotRetries {
    private struct Failed {
        let peer: MemberID
        /// The waits after failures in a row.
        var backoff: Backoff
        /// The first and the last of the failures in a row that made no progress.
        var firstFailure: Instant
        var lastFailure: Instant
        /// Nil once Raft has been notified.
        var retryAt: Instant?
        /// What the last interrupted transfer took over from earlier ones.
        var reusedBytes: UInt64?
    }

    private var failed: [Failed] = []

    /// Records a failure. The waits after failures in a row follow `backoff`.
    ///
    /// - Parameter reusedBytes: set for an interrupted transfer. While it grows, the transfers make progress, and the
    ///   next one is due at once.
    mutating func failed(_ peer: MemberID, reusedBytes: UInt64? = nil, now: Instant, backoff: Backoff) {
        let position: Int
        if let known = failed.firstIndex(where: { $0.peer == peer }) {
            position = known
        } else {
            failed.append(Failed(peer: peer, backoff: backoff, firstFailure: now, lastFailure: now))
            position = failed.count - 1
        }
        failed[position].lastFailure = now
        if let reusedBytes {
            let before = failed[position].reusedBytes
            failed[position].reusedBytes = reusedBytes
            if before.map({ reusedBytes > $0 }) ?? true {
                failed[position].backoff.reset()
                failed[position].firstFailure = now
                failed[position].retryAt = now
                return
            }
        }
        failed[position].retryAt = now + failed[position].backoff.next()
    }

    /// For how long the transfers to this member have failed without progress.
    func failingTime(of peer: MemberID) -> Duration {
        failed.first { $0.peer == peer }.map { $0.lastFailure - $0.firstFailure } ?? .zero
    }

    /// Ends the current wait for this member, if there is one.
    mutating func endWait(for peer: MemberID) {
        guard let position = failed.firstIndex(where: { $0.peer == peer && $0.retryAt != nil }) else { return }
        failed[position].retryAt = .distantPast
    }

    mutating func succeeded(_ peer: MemberID) { failed.removeAll { $0.peer == peer } }

    /// The members whose wait is over. Each failure returns its member once.
    mutating func takeDue(now: Instant) -> [MemberID] {
        var due: [MemberID] = []
        for position in failed.indices {
            guard let retryAt = failed[position].retryAt, retryAt <= now else { continue }
            failed[position].retryAt = nil
            due.append(failed[position].peer)
        }
        return due
    }

    mutating func keep(_ members: [MemberID]) { failed.removeAll { !members.contains($0.peer) } }

    /// Forgets all failures. In a new term nothing has been sent yet.
    mutating func removeAll() { failed = [] }
}
