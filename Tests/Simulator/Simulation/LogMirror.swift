// The log that a member should have, built from what its replica handed out for writing.

import MoonraftBase
import MoonraftRaftCore

/// The entries of one member, written or being written, and how far they are durable.
struct LogMirror {
    struct Slot {
        var term: Term
        var digest: UInt64
        var isChange: Bool
    }

    private(set) var snapshotIndex: LogIndex
    private(set) var snapshotTerm: Term
    private var slots: [Slot]

    // The state that was durable after the last completed sync.
    var durableTerm: Term = 0
    var durableVote: MemberID = 0
    var durableLast: LogIndex

    init(snapshotIndex: LogIndex, snapshotTerm: Term, entries: [Entry] = []) {
        self.snapshotIndex = snapshotIndex
        self.snapshotTerm = snapshotTerm
        slots = entries.map {
            Slot(
                term: $0.term, digest: Self.digest(of: $0), isChange: $0.kind == .configChange)
        }
        durableLast = snapshotIndex + UInt64(entries.count)
    }

    static func digest(of entry: Entry) -> UInt64 {
        fold(entry.data, entry.index &* 0x9E37_79B9_7F4A_7C15 ^ entry.term &* 31 ^ UInt64(entry.kind.rawValue))
    }

    var lastIndex: LogIndex { snapshotIndex + UInt64(slots.count) }

    func slot(at index: LogIndex) -> Slot? {
        guard index > snapshotIndex, index <= lastIndex else { return nil }
        return slots[Int(index - snapshotIndex) - 1]
    }

    func term(at index: LogIndex) -> Term? {
        index == snapshotIndex ? snapshotTerm : slot(at: index)?.term
    }

    /// Whether more than one membership change follows after `index`.
    func hasSeveralChanges(after index: LogIndex) -> Bool {
        let first = Int(max(index, snapshotIndex) - snapshotIndex)
        guard first < slots.count else { return false }
        return slots[first...].count(where: \.isChange) > 1
    }

    /// Adds a batch that was handed out. Returns false when it leaves a gap.
    mutating func handOut(_ batch: PersistBatch) -> Bool {
        if let snapshot = batch.snapshot {
            snapshotIndex = snapshot.index
            snapshotTerm = snapshot.term
            slots = []
            // Until the next sync, the disk may still have an entry of another term at this index.
            durableLast = min(durableLast, snapshot.index - 1)
        }
        guard let first = batch.entries.first else { return true }
        guard first.index > snapshotIndex, first.index <= lastIndex + 1 else { return false }
        slots.removeSubrange(Int(first.index - snapshotIndex - 1)...)
        durableLast = min(durableLast, first.index - 1)
        slots += batch.entries.map {
            Slot(
                term: $0.term, digest: Self.digest(of: $0), isChange: $0.kind == .configChange)
        }
        return true
    }
}
