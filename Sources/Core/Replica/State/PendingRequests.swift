// The requests that wait for something. `ReplicaConfiguration.maxPendingProposals` limits them together. Every request
// gets a response: when the event it waits for happens, or when it times out.

import DequeModule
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
        case question(LeaderQuery, RequestOrigin)
    }

    var kind: Kind
    var since: Instant

    init(_ kind: Kind, since: Instant) {
        self.kind = kind
        self.since = since
    }
}

/// A request that waits for a leader.
enum ParkedRequest {
    case proposal(QueuedProposal)
    case read(ConfirmableRequest)
    case question(LeaderQuery, any ResponseWaiter, since: Instant)
    case changes([MembershipChange], any ResponseWaiter, since: Instant)

    var since: Instant {
        switch self {
        case .proposal(let proposal): proposal.since
        case .read(let read): read.since
        case .question(_, _, let since), .changes(_, _, let since): since
        }
    }

    var isRead: Bool {
        if case .read(let item) = self, case .read = item.kind { return true }
        return false
    }
}

/// The waiting requests.
struct PendingRequests {
    /// This leader's own proposals, by index.
    var entries = WaiterQueue()
    /// Proposals of an earlier leadership of this member. This log now has another entry at their index, but
    /// another member may still hold and commit theirs.
    var uncertain: [WaiterQueue.Slot] = []
    /// The term of the last applied entry. Entries of earlier terms that are not applied by now never will be.
    var appliedTerm: Term = 0
    /// Requests that were sent to a leader and membership changes in progress, by their number in this run. Numbers
    /// ascend with time, so `taggedOrder` finds the oldest.
    var tagged: [UInt64: Tagged] = [:]
    /// The same numbers in ascending order. Numbers that are no longer in `tagged` are skipped.
    var taggedOrder: Deque<UInt64> = []
    /// Requests without a leader, in order of arrival.
    var parked: [ParkedRequest] = []
    /// Requests whose confirmation is in flight, by read context. Contexts ascend with time.
    var confirming: [(context: UInt64, batch: [ConfirmableRequest])] = []
    /// When the last leader was lost; 0 for never.
    var leaderLostAt: Instant = .distantPast
    /// The leader of this term has rejected requests. Parked requests go to it again at the next tick, not at once.
    /// Otherwise both members would be busy with rejections until a new leader or space is found.
    var rejection: (term: Term, until: Instant) = (0, .distantPast)
    /// The last term in which pending requests to earlier leaders were withdrawn.
    var questionsTerm: Term = 0

    struct Tagged {
        enum Kind {
            /// The command is kept, because it is proposed again if the leader rejects it.
            case proposal(QueuedProposal)
            case question(LeaderQuery, any ResponseWaiter)
            case changes([MembershipChange], any ResponseWaiter)

            var isQuestion: Bool { if case .question = self { true } else { false } }
        }

        var kind: Kind
        /// The term of the leader to which it was sent.
        var term: Term
        var since: Instant
    }

    mutating func add(_ number: UInt64, _ kind: Tagged.Kind, term: Term, since: Instant) {
        tagged[number] = Tagged(kind: kind, term: term, since: since)
        taggedOrder.append(number)
    }

    mutating func park(_ kind: Tagged.Kind, since: Instant) {
        switch kind {
        case .proposal(let queued): parked.append(.proposal(queued))
        case .question(let question, let waiter): parked.append(.question(question, waiter, since: since))
        case .changes(let changes, let waiter): parked.append(.changes(changes, waiter, since: since))
        }
    }

    /// Removes and returns the requests that were sent to leaders of terms before `term` and satisfy `condition`,
    /// in order of their numbers.
    mutating func takeTagged(
        before term: Term, where condition: (Tagged.Kind) -> Bool
    ) -> [Tagged] {
        let numbers = tagged.filter { $0.value.term < term && condition($0.value.kind) }.keys
        return numbers.sorted().compactMap { tagged.removeValue(forKey: $0) }
    }

    /// Removes and returns the uncertain proposal whose entry was committed after all.
    mutating func takeUncertain(index: LogIndex, term: Term) -> QueuedProposal? {
        guard
            let position = uncertain.firstIndex(where: { $0.index == index && $0.term == term })
        else { return nil }
        return uncertain.remove(at: position).proposal
    }

    mutating func take(_ number: UInt64) -> Tagged? { tagged.removeValue(forKey: number) }

    mutating func takeConfirming(_ context: UInt64) -> [ConfirmableRequest]? {
        guard let position = confirming.firstIndex(where: { $0.context == context }) else {
            return nil
        }
        return confirming.remove(at: position).batch
    }
}

/// A leadership transfer that a client requested.
struct PendingTransfer {
    var target: MemberID
    var waiter: any ResponseWaiter
    var since: Instant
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
