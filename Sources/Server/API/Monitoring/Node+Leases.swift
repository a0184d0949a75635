import MoonraftBase
import MoonraftNode
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads

extension Node {
    /// Blocks until the replica has responded, so no event loop may call it.
    ///
    /// - Returns: at most `limit` leases; nil if the replica does not respond in time.
    func waitForLeases(atMost limit: Int, timeout: Duration) -> [LeaseSummary]? {
        let waiter = LeasesWaiter()
        guard leaseSummaries(limit, waiter) else { return nil }
        var responses: [Result<[LeaseSummary], NodeError>] = []
        waiter.responses.take(into: &responses, deadline: .now + timeout)
        return try? responses.first?.get()
    }
}

private final class LeasesWaiter: ResponseWaiter {
    let loopIndex = 0
    let responses = Mailbox<Result<[LeaseSummary], NodeError>>(capacity: 1)

    func replicaResponded(_ response: Result<[LeaseSummary], NodeError>) { responses.post(response) }
}
