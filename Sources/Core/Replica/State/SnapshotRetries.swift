// Decides when to repeat a failed snapshot transfer. A transfer may cost as much disk and network as the whole
// database, so repeated failures must not lead to immediate retries.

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
    }

    private var failed: [Failed] = []

    /// Records a failure. The wait starts at `first` nanoseconds and doubles with each failure in a row, up to
    /// `longest`.
    mutating func failed(_ peer: NodeID, now: UInt64, first: UInt64, longest: UInt64) {
        let position: Int
        if let known = failed.firstIndex(where: { $0.peer == peer }) {
            position = known
        } else {
            failed.append(Failed(peer: peer, count: 0))
            position = failed.count - 1
        }
        let count = failed[position].count
        // After 30 doublings every wait is the longest one. A larger shift could overflow.
        let wait = min(longest, first &<< UInt64(min(count, 30)))
        failed[position].count = count + 1
        failed[position].retryAt = now &+ wait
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
