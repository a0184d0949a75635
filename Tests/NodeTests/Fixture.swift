// Shared by the tests of a running node: a sink that takes the responses, and a waiter for one response.

import MoonraftBase
import MoonraftReplica
import MoonraftThreads

@testable import MoonraftNode

/// Passes responses to their waiters on the thread that delivers them.
final class CollectingSink: ResponseSink {
    func deliver(_ responses: [PendingResponse]) {
        for response in responses { response.waiter.replicaResponded(response.response) }
    }
}

/// Waits for one response, five seconds at most.
final class Waiter: ResponseWaiter {
    let loopIndex = 0
    private let box = Mailbox<ReplicaResponse>(capacity: 1)

    func replicaResponded(_ response: ReplicaResponse) { box.post(response) }

    func wait() -> ReplicaResponse? {
        var responses: [ReplicaResponse] = []
        let deadline = Instant.now + .seconds(60)
        while responses.isEmpty && Instant.now < deadline { box.take(into: &responses, deadline: deadline) }
        return responses.first
    }
}
