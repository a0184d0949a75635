// The requests that wait for something. `ReplicaConfiguration.maxPendingProposals` limits them together. Every request
// gets a response: when the event it waits for happens, or when it times out.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// Who sent a request: a client of this member, or another member on behalf of its own client.
enum RequestOrigin: Sendable {
    case local(any ResponseWaiter)
    case peer(MemberID, run: UInt64, number: UInt64)
}

/// A request that only a leader may serve, after it has confirmed its leadership.
enum LeaderQuery {
    case renew(Int64)
    case timeToLive(Int64, withKeys: Bool)
}

/// A request that is served once leadership has been confirmed after its arrival.
struct ConfirmableRequest {
    enum Kind {
        case read(any ResponseWaiter)
        case query(LeaderQuery, RequestOrigin)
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
    case read(any ResponseWaiter, since: Instant)
    case query(LeaderQuery, any ResponseWaiter, since: Instant)
    case changes([MembershipChange], any ResponseWaiter, since: Instant)

    var since: Instant {
        switch self {
        case .proposal(let proposal): proposal.since
        case .read(_, let since), .query(_, _, let since), .changes(_, _, let since): since
        }
    }

    var isProposal: Bool { if case .proposal = self { true } else { false } }
    var isRead: Bool { if case .read = self { true } else { false } }
    var isQuery: Bool { if case .query = self { true } else { false } }
}

/// Repeats a renewal after the checkpoint that must precede it has been applied. Only the replica uses it.
final class RenewalAfterCheckpoint: ResponseWaiter {
    let id: Int64
    let requester: RequestOrigin
    let since: Instant

    init(_ id: Int64, _ requester: RequestOrigin, since: Instant) {
        self.id = id
        self.requester = requester
        self.since = since
    }

    var loopIndex: Int { -1 }

    func replicaResponded(_ response: ReplicaResponse) {
        preconditionFailure("a renewal's checkpoint completed outside the replica")
    }
}
