import Synchronization

/// Password checks that wait for a thread. Clients are served round-robin, and jobs of disconnected unauthenticated
/// clients are dropped.
package final class LoginQueue<Job: Sendable>: Sendable {
    private struct Entry {
        let job: Job
        let share: ClientShare?
        let drop: @Sendable () -> Void
    }

    private let entries: Mutex<FairQueue<String, Entry>>

    package init(limit: Int, limitForEach: Int) { entries = Mutex(FairQueue(limit: limit, limitForEach: limitForEach)) }

    /// Call it on the event loop of `call`.
    ///
    /// - Parameter drop: called on any thread if the job will not be done.
    /// - Returns: whether the queue has become longer.
    package func add(_ job: Job, for call: ServerCall, drop: @escaping @Sendable () -> Void) -> Bool {
        // Local processes share an address, so each local connection counts as a separate client.
        let client = call.peer
        let sender = client.isLocal ? "\(client)" : client.socketAddress?.ipAddress ?? ""
        let entry = Entry(job: job, share: call.unauthenticatedShare, drop: drop)
        switch entries.withLock({ $0.add(entry, from: sender) }) {
        case .added: return true
        case .replaced(let other): other.drop()
        case .rejected: drop()
        }
        return false
    }

    package func next() -> Job? {
        while let entry = entries.withLock({ $0.next() }) {
            if entry.share?.isClosed != true { return entry.job }
            entry.drop()
        }
        return nil
    }
}
