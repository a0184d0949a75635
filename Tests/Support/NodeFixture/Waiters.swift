// Shared by the tests of a running node: a sink that takes the responses, and a waiter for one response.

import MoonraftBase
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads

@testable import MoonraftNode

/// Passes responses to their waiters on the thread that delivers them.
final class CollectingSink: ResponseSink {
    func deliver(_ responses: [PendingResponse]) {
        for response in responses { response.deliver() }
    }
}

/// Waits for one response, five seconds at most.
final class Waiter<Value: Sendable>: ResponseWaiter {
    let loopIndex = 0
    private let box = Mailbox<Result<Value, NodeError>>(capacity: 1)

    func replicaResponded(_ response: Result<Value, NodeError>) { box.post(response) }

    func wait() -> Result<Value, NodeError>? {
        var responses: [Result<Value, NodeError>] = []
        let deadline = Instant.now + .seconds(60)
        while responses.isEmpty && Instant.now < deadline { box.take(into: &responses, deadline: deadline) }
        return responses.first
    }
}

extension Waiter where Value == AppliedProposal {
    /// Nil if the proposal was not applied.
    func waitForResult() -> ApplyResult? { try? wait()?.get().result }
}
