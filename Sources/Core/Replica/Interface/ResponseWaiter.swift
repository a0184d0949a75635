import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// Receives the replica's response to a request. Called exactly once, on the event loop with `loopIndex`.
///
/// ``ReplicaInput`` names the `Value` of each request.
package protocol ResponseWaiter<Value>: AnyObject, Sendable {
    associatedtype Value: Sendable

    var loopIndex: Int { get }
    func replicaResponded(_ response: Result<Value, NodeError>)
    /// The client's address for the log; nil when it is not needed. Any thread.
    var requester: String? { get }
    /// Called before the response to a proposal that was applied or has timed out. Runs on the thread that runs the
    /// replica's turn.
    func finished(_ proposal: FinishedProposal)
    /// Whether the client has given up. Its write is then neither sent nor retried, because the client may have written a
    /// newer value by now. A write that is on its way may still take effect. Any thread.
    func isAbandoned(at now: Instant) -> Bool
}

extension ResponseWaiter {
    package var requester: String? { nil }
    package func finished(_ proposal: FinishedProposal) {}
    package func isAbandoned(at now: Instant) -> Bool { false }
}

/// A proposal that was applied. Its result may still be an error of the state machine.
package struct AppliedProposal: Sendable {
    package let result: ApplyResult
    package let index: LogIndex
    package let term: Term
}

/// A response that is delivered to its event loop at the end of the turn.
package enum PendingResponse: Sendable {
    // Proposals and reads are frequent. Their own cases save them the allocation of a closure.
    case proposal(any ResponseWaiter<AppliedProposal>, Result<AppliedProposal, NodeError>)
    case read(any ResponseWaiter<Term>, Result<Term, NodeError>)
    case other(loopIndex: Int, deliver: @Sendable () -> Void)

    init<Value: Sendable>(_ response: Result<Value, NodeError>, for waiter: any ResponseWaiter<Value>) {
        self = .other(loopIndex: waiter.loopIndex) { waiter.replicaResponded(response) }
    }

    package var loopIndex: Int {
        switch self {
        case .proposal(let waiter, _): waiter.loopIndex
        case .read(let waiter, _): waiter.loopIndex
        case .other(let loopIndex, _): loopIndex
        }
    }

    /// Call it once, on the waiter's event loop.
    package func deliver() {
        switch self {
        case .proposal(let waiter, let response): waiter.replicaResponded(response)
        case .read(let waiter, let response): waiter.replicaResponded(response)
        case .other(_, let deliver): deliver()
        }
    }
}
