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
