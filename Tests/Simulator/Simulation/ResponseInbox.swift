import MoonraftBase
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
        private let hasGivenUp: @Sendable () -> Bool

        init(
            hasGivenUp: @escaping @Sendable () -> Bool,
            _ body: @escaping @Sendable (Result<Value, NodeError>, Bool) -> Void
        ) {
            self.hasGivenUp = hasGivenUp
            self.body = body
        }

        func isAbandoned(at now: Instant) -> Bool { hasGivenUp() }

        func replicaResponded(_ response: Result<Value, NodeError>) {
            body(response, hasResponse.exchange(true, ordering: .relaxed))
        }
    }

    private let responses = Mutex<[Response]>([])
    private let abandoned = Mutex<Set<UInt64>>([])

    /// Ends the call of an operation, as a deadline does.
    func abandon(_ operation: UInt64) { abandoned.withLock { _ = $0.insert(operation) } }

    func waiter<Value: Sendable>(for operation: UInt64, _ outcome: @escaping @Sendable (Value) -> Outcome)
        -> any ResponseWaiter<Value>
    {
        let hasGivenUp: @Sendable () -> Bool = { [self] in abandoned.withLock { $0.contains(operation) } }
        return Waiter<Value>(hasGivenUp: hasGivenUp) { [self] result, isRepeated in
            let response = Response(operation: operation, result: result.map(outcome), isRepeated: isRepeated)
            responses.withLock { $0.append(response) }
        }
    }

    func take() -> [Response] { responses.withLock { exchange(&$0, with: []) } }
}
