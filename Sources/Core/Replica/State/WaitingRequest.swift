// The requests that wait for something. `ReplicaConfiguration.maxPendingProposals` limits them together. Every request
// gets a response: when the event it waits for happens, or when it times out.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// Who sent a request: a client of this member, or another member on behalf of its own client.
enum RequestOrigin<Value: Sendable>: Sendable {
    case local(any ResponseWaiter<Value>)
    case peer(MemberID, run: UInt64, number: UInt64)

    func isAbandoned(at now: Instant) -> Bool {
        if case .local(let waiter) = self { waiter.isAbandoned(at: now) } else { false }
    }
}

extension QueuedProposal {
    func isAbandoned(at now: Instant) -> Bool { proposal.waiter?.isAbandoned(at: now) ?? false }
}

/// A request that only a leader may serve, after it has confirmed its leadership.
enum LeaderQuery {
    case renew(Int64, RequestOrigin<Int64?>)
    case timeToLive(Int64, withKeys: Bool, RequestOrigin<LeaseStatus?>)

    /// Whether a client of this member has sent it.
    var isLocal: Bool {
        switch self {
        case .renew(_, .local), .timeToLive(_, _, .local): true
        case .renew(_, .peer), .timeToLive(_, _, .peer): false
        }
    }
}

/// A request that is served once leadership has been confirmed after its arrival.
struct ConfirmableRequest {
    enum Kind {
        case read(any ResponseWaiter<Term>)
        case query(LeaderQuery)
    }

    var kind: Kind
    var since: Instant

    init(_ kind: Kind, since: Instant) {
        self.kind = kind
        self.since = since
    }
}

/// A request of this member that waits for a leader, or for the outcome. It holds all that is needed to repeat it.
enum WaitingRequest {
    case proposal(QueuedProposal)
    case read(any ResponseWaiter<Term>, since: Instant)
    case query(LeaderQuery, since: Instant)
    case changes([MembershipChange], any ResponseWaiter<[Member]>, since: Instant)

    var since: Instant {
        switch self {
        case .proposal(let proposal): proposal.since
        case .read(_, let since), .query(_, let since), .changes(_, _, let since): since
        }
    }

    var isProposal: Bool { if case .proposal = self { true } else { false } }
    var isRead: Bool { if case .read = self { true } else { false } }
    var isQuery: Bool { if case .query = self { true } else { false } }
}

/// A request that waits for a commit to the backend.
enum CommitWaiter {
    case commit(any ResponseWaiter<Void>)
    /// A physical compaction, which has been applied.
    case compaction(any ResponseWaiter<AppliedProposal>, AppliedProposal)
}

/// Repeats a renewal after the checkpoint that must precede it has been applied. Only the replica uses it.
final class RenewalAfterCheckpoint: ResponseWaiter {
    let id: Int64
    let requester: RequestOrigin<Int64?>
    let since: Instant

    init(_ id: Int64, _ requester: RequestOrigin<Int64?>, since: Instant) {
        self.id = id
        self.requester = requester
        self.since = since
    }

    var loopIndex: Int { -1 }

    func replicaResponded(_ response: Result<AppliedProposal, NodeError>) {
        preconditionFailure("a renewal's checkpoint completed outside the replica")
    }
}
