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

/// Why the node rejected a request. The API turns each case into etcd's message and code (etcd
/// api/v3rpc/rpctypes/error.go). The raw values are part of the peer protocol.
package enum NodeError: UInt8, Error, Sendable, Equatable, CaseIterable {
    case noLeader = 1
    case leaderChanged = 2
    case timedOut = 3
    case stopped = 4
    case tooManyRequests = 5
    case requestTooLarge = 6
    /// Timed out, and a leader was lost in the meantime.
    case timedOutByLeaderFailure = 7
    /// Only the leader can do this.
    case notLeader = 8
    /// The target of a leadership transfer is unknown or not a voter.
    case badTransferTarget = 9
    case transferTimedOut = 10
    /// A membership change that would risk the quorum.
    case unhealthyCluster = 11
    case notEnoughStartedMembers = 12
    case learnerNotReady = 13
    case memberNotFound = 14
    case memberExists = 15
    case peerURLExists = 16
    case notLearner = 17
    case tooManyLearners = 18
    /// The cluster's feature level is too low for the command.
    case notCapable = 19
    /// No quorum has room on its disks for the command.
    case diskFull = 20
    /// The command adds a key to a lease that has reached the ``LeaseLimit``.
    case leaseFull = 21
}

extension NodeError {
    init(_ error: ApplyError) {
        switch error {
        case .memberNotFound: self = .memberNotFound
        case .memberExists: self = .memberExists
        case .peerURLExists: self = .peerURLExists
        case .notLearner: self = .notLearner
        default: self = .unhealthyCluster
        }
    }
}
