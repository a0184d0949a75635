// The requests that wait for log entries.

import RaftCore

/// A command and its time of arrival in nanoseconds.
package struct QueuedProposal: Sendable {
    package var proposal: Proposal
    package var since: UInt64

    package init(proposal: Proposal, since: UInt64) {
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

    private var slots: [Slot?] = []
    private var head = 0
    /// Slots before this position have been checked by `expire`.
    private var expiredThrough = 0

    package init() {}

    package var count: Int { slots.count - head }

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
        while head < slots.count {
            if let first = slots[head]?.index, first > index { return nil }
            let taken = slots[head].take()
            head += 1
            defer { shrink() }
            guard let front = taken else { continue }
            if front.index == index && front.term == term { return front.proposal }
            lost(front.proposal)
        }
        return nil
    }

    /// Removes the proposals at or above `index`, last one first.
    package mutating func removeLast(from index: LogIndex, _ body: (Slot) -> Void) {
        while count > 0 {
            if let last = slots[slots.count - 1] {
                if last.index < index { break }
                body(last)
            }
            slots.removeLast()
        }
        expiredThrough = min(expiredThrough, slots.count)
        lastIndex = index - min(index, 1)
    }

    /// Removes the proposals that arrived before `deadline`. Their entries may still be applied.
    package mutating func expire(before deadline: UInt64, _ body: (QueuedProposal) -> Void) {
        var position = max(head, expiredThrough)
        while position < slots.count {
            if let slot = slots[position] {
                if slot.proposal.since >= deadline { break }
                body(slot.proposal)
                slots[position] = nil
            }
            position += 1
        }
        expiredThrough = position
    }

    /// Removes all proposals in order.
    package mutating func removeAll(_ body: (Slot) -> Void) {
        for slot in slots[head...] {
            if let slot { body(slot) }
        }
        slots.removeAll()
        head = 0
        expiredThrough = 0
        lastIndex = 0
    }

    private mutating func shrink() {
        guard head == slots.count || head > 1024 && head * 2 > slots.count else { return }
        slots.removeFirst(head)
        expiredThrough = max(0, expiredThrough - head)
        head = 0
    }
}
