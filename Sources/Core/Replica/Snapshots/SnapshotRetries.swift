// Decides when to repeat a failed snapshot transfer. A transfer may cost as much disk and network as the whole
// database, so repeated failures must not lead to immediate retries, unless each transfer continues the last one.

import MoonraftRaftCore

/// The failed transfers, at most one per member. Until a retry is due, Raft believes that the transfer is still in
/// progress and does not ask for another.
struct SnapshotRetries {
    private struct Failed {
        let peer: NodeID
        /// Failures in a row.
        var count: Int
        /// Nil once Raft has been notified.
        var retryAt: UInt64?
        /// What the last interrupted transfer took over from earlier ones.
        var reusedBytes: UInt64?
    }

    private var failed: [Failed] = []

    /// Records a failure. The wait starts at `first` nanoseconds and doubles with each failure in a row, up to
    /// `longest`.
    ///
    /// - Parameter reusedBytes: set for an interrupted transfer. While it grows, the transfers make progress, and the
    ///   next one is due at once.
    mutating func failed(_ peer: NodeID, reusedBytes: UInt64? = nil, now: UInt64, first: UInt64, longest: UInt64) {
        let position: Int
        if let known = failed.firstIndex(where: { $0.peer == peer }) {
            position = known
        } else {
            failed.append(Failed(peer: peer, count: 0))
            position = failed.count - 1
        }
        if let reusedBytes {
            let before = failed[position].reusedBytes
            failed[position].reusedBytes = reusedBytes
            if before.map({ reusedBytes > $0 }) ?? true {
                failed[position].count = 0
                failed[position].retryAt = now
                return
            }
        }
        let count = failed[position].count
        // After 30 doublings every wait is the longest one. A larger shift could overflow.
        let wait = min(longest, first &<< UInt64(min(count, 30)))
        failed[position].count = count + 1
        failed[position].retryAt = now &+ wait
    }

    /// Ends the current wait for this member, if there is one.
    mutating func endWait(for peer: NodeID) {
        guard let position = failed.firstIndex(where: { $0.peer == peer && $0.retryAt != nil }) else { return }
        failed[position].retryAt = 0
    }

    mutating func succeeded(_ peer: NodeID) { failed.removeAll { $0.peer == peer } }

    /// The members whose wait is over. Each failure returns its member once.
    mutating func takeDue(now: UInt64) -> [NodeID] {
        var due: [NodeID] = []
        for position in failed.indices {
            guard let retryAt = failed[position].retryAt, retryAt <= now else { continue }
            failed[position].retryAt = nil
            due.append(failed[position].peer)
        }
        return due
    }

    mutating func keep(_ members: [NodeID]) { failed.removeAll { !members.contains($0.peer) } }

    /// Forgets all failures. In a new term nothing has been sent yet.
    mutating func removeAll() { failed = [] }
}
