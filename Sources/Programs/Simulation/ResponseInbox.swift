import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import Synchronization

/// Collects the responses to operations until the host passes them to the checker.
final class ResponseInbox: Sendable {
    /// What the checker needs to know about a successful operation.
    enum Outcome {
        case applied(AppliedProposal)
        case readReady(Term)
        case leaseRenewed(Int64?)
        case leaseTimeToLive(LeaseStatus?)
        case membershipChanged([Member])
        case unchecked
    }

    struct Response {
        let operation: UInt64
        let result: Result<Outcome, NodeError>
        let isRepeated: Bool
    }

    private final class Waiter<Value: Sendable>: ResponseWaiter {
        let loopIndex = 0
        private let hasResponse = Atomic(false)
        private let body: @Sendable (Result<Value, NodeError>, _ isRepeated: Bool) -> Void

        init(_ body: @escaping @Sendable (Result<Value, NodeError>, Bool) -> Void) { self.body = body }

        func replicaResponded(_ response: Result<Value, NodeError>) {
            body(response, hasResponse.exchange(true, ordering: .relaxed))
        }
    }

    private let responses = Mutex<[Response]>([])

    func waiter<Value: Sendable>(for operation: UInt64, _ outcome: @escaping @Sendable (Value) -> Outcome)
        -> any ResponseWaiter<Value>
    {
        Waiter<Value> { [self] result, isRepeated in
            let response = Response(operation: operation, result: result.map(outcome), isRepeated: isRepeated)
            responses.withLock { $0.append(response) }
        }
    }

    func take() -> [Response] { responses.withLock { exchange(&$0, with: []) } }
}
