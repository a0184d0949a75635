// The requests that wait for log entries.

import DequeModule
import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// A command and its time of arrival.
package struct QueuedProposal: Sendable {
    package var proposal: Proposal
    package var since: Instant

    package init(proposal: Proposal, since: Instant) {
        self.proposal = proposal
        self.since = since
    }
}

/// The leader's own proposals in log order. They get consecutive indexes, so the queue is always sorted and the
/// proposal of an applied entry is at the front. After a change of leader, new indexes may be lower than old ones;
/// `removeLast` then removes the old proposals first.
package struct WaiterQueue {
    package struct Slot {
        package var index: LogIndex
        package var term: Term
        package var proposal: QueuedProposal
    }

    private var slots: Deque<Slot> = []
    /// Proposals that have timed out since an entry was last applied. They still count, so a log that is stuck keeps
    /// rejecting new proposals.
    private var expiredCount = 0

    package init() {}

    package var count: Int { slots.count + expiredCount }

    package mutating func append(index: LogIndex, term: Term, _ proposal: QueuedProposal) {
        slots.append(Slot(index: index, term: term, proposal: proposal))
        lastIndex = index
    }

    /// The last index that was waited for.
    package private(set) var lastIndex: LogIndex = 0

    /// Removes and returns the proposal whose entry was applied at `index`, if it came from here. Earlier
    /// proposals, and one of another term at the same index, go to `lost`: their entries can never be applied.
    package mutating func take(
        index: LogIndex, term: Term, lost: (QueuedProposal) -> Void
    ) -> QueuedProposal? {
        expiredCount = 0
        while let first = slots.first, first.index <= index {
            slots.removeFirst()
            if first.index == index && first.term == term { return first.proposal }
            lost(first.proposal)
        }
        return nil
    }

    /// Removes the proposals at or above `index`, last one first.
    package mutating func removeLast(from index: LogIndex, _ body: (Slot) -> Void) {
        while let last = slots.last, last.index >= index { body(slots.removeLast()) }
        if slots.isEmpty { expiredCount = 0 }
        lastIndex = index - min(index, 1)
    }

    /// Removes the proposals that arrived before `deadline`. Their entries may still be applied.
    package mutating func expire(before deadline: Instant, _ body: (QueuedProposal) -> Void) {
        while let first = slots.first, first.proposal.since < deadline {
            body(slots.removeFirst().proposal)
            expiredCount += 1
        }
    }

    /// Removes all proposals in order.
    package mutating func removeAll(_ body: (Slot) -> Void) {
        slots.forEach(body)
        self = WaiterQueue()
    }
}

extension [QueuedProposal] {
    /// A member of release 0.8 could not apply a signed entry.
    func keepingSignatures(if isAllowed: Bool) -> Self {
        if isAllowed { return self }
        return map { queued in
            var unsigned = queued
            unsigned.proposal.entry = Command.unsigned(queued.proposal.entry)
            return unsigned
        }
    }
}

// The requests that wait for something. `ReplicaConfiguration.maxPendingProposals` limits them together. Every request
// gets a response: when the event it waits for happens, or when it times out.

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

extension Array {
    /// Removes and returns the elements that satisfy the condition. Both parts keep their order.
    mutating func takeAll(where condition: (Element) -> Bool) -> [Element] {
        let taken = filter(condition)
        if !taken.isEmpty { removeAll(where: condition) }
        return taken
    }
}
