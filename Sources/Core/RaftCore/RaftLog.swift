// The log in memory. Its positions from left to right:
//
//     snapshotIndex   stableIndex   handedOutIndex   lastIndex
//           │ first … ────┤ ───────────────┤ ─────────────┤
//           │  durable    │ being written  │ new          │
//
// They only move forward, with one exception: overwriting a suffix moves `stableIndex` and `handedOutIndex` back to the
// entry before it, because the entries that were durable or being written are no longer part of the log.

import DequeModule

/// The entries after the compaction point, and which of them are durable.
///
/// Appending and deleting from the front take amortised constant time per entry; lookups take constant time.
package struct RaftLog: Sendable {
    /// The largest term. No election can start a higher one, so terms cannot overflow.
    static let maxTerm: Term = 1 << 62
    /// The largest index, for the same reason.
    static let maxIndex: LogIndex = 1 << 62

    /// A log that never had more entries than this keeps its storage.
    private static let minPeakBeforeShrink = 1_024

    /// The last compacted index. Its entry is gone, but its term is still known.
    package private(set) var snapshotIndex: LogIndex
    package private(set) var snapshotTerm: Term
    /// Everything up to here is durable exactly as in this log.
    package private(set) var stableIndex: LogIndex
    /// Everything up to here is durable or in a batch that the host is writing.
    private(set) var handedOutIndex: LogIndex

    /// Payload bytes of all entries.
    package private(set) var payloadBytes: Int

    private var slots: Deque<Entry> = []
    /// The most entries that a compaction has found in the present storage of `slots`.
    private var peakCount = 0

    /// Makes a log from the data read back after a restart. All of it counts as durable.
    ///
    /// The entries must follow the snapshot without a gap, and their terms must never decrease.
    package init(
        snapshotIndex: LogIndex = 0, snapshotTerm: Term = 0, entries: [Entry] = []
    ) throws(RestoreError) {
        guard snapshotIndex <= Self.maxIndex, snapshotTerm <= Self.maxTerm else {
            throw .outOfRange
        }
        self.snapshotIndex = snapshotIndex
        self.snapshotTerm = snapshotTerm
        slots = Deque(entries)
        payloadBytes = entries.reduce(0) { $0 + $1.data.count }
        guard Self.continues(entries, index: snapshotIndex, term: snapshotTerm) else {
            throw .brokenLog
        }
        stableIndex = snapshotIndex + UInt64(entries.count)
        handedOutIndex = stableIndex
    }

    /// The log of an initial member that has never run.
    ///
    /// The initial membership is at index 1 in term 1, as if it came from a snapshot. A member that joins later starts
    /// with an empty log at index 0. Entries alone cannot bring it up to date, so it gets a snapshot, and with it the
    /// initial membership.
    package static let bootstrap = RaftLog(bootstrapIndex: 1, term: 1)

    private init(bootstrapIndex: LogIndex, term: Term) {
        snapshotIndex = bootstrapIndex
        snapshotTerm = term
        stableIndex = bootstrapIndex
        handedOutIndex = bootstrapIndex
        payloadBytes = 0
    }

    /// Whether `entries` follow `(index, term)` without a gap and without decreasing terms.
    static func continues(_ entries: [Entry], index: LogIndex, term: Term) -> Bool {
        guard index <= Self.maxIndex,
            UInt64(entries.count) <= Self.maxIndex - index
        else { return false }
        var index = index
        var term = term
        for entry in entries {
            guard entry.index == index + 1, entry.term >= term, entry.term <= Self.maxTerm,
                entry.term > 0
            else { return false }
            index = entry.index
            term = entry.term
        }
        return true
    }

    package var firstIndex: LogIndex { snapshotIndex + 1 }
    package var lastIndex: LogIndex { snapshotIndex + UInt64(slots.count) }
    package var lastTerm: Term { slots.last?.term ?? snapshotTerm }

    /// Whether there are entries that are not part of a batch yet.
    var hasNewEntries: Bool { handedOutIndex < lastIndex }

    /// The term of the entry at `index`; nil when it has been compacted or does not exist yet.
    package func term(at index: LogIndex) -> Term? {
        if index == snapshotIndex { return snapshotTerm }
        guard index > snapshotIndex, index <= lastIndex else { return nil }
        return slots[slot(index)].term
    }

    /// The entry at `index`; nil when it has been compacted or does not exist yet.
    package func entry(at index: LogIndex) -> Entry? {
        guard index > snapshotIndex, index <= lastIndex else { return nil }
        return slots[slot(index)]
    }

    /// The entries `from ... through`, limited to `maxBytes` of payload but at least one.
    ///
    /// Both ends must be in the log. The array is a copy; the payloads are shared.
    package func entries(from: LogIndex, through: LogIndex, maxBytes: Int = .max) -> [Entry] {
        guard from <= through else { return [] }
        precondition(
            from > snapshotIndex && through <= lastIndex,
            "entries \(from)...\(through) outside \(firstIndex)...\(lastIndex)")
        let first = slot(from)
        var end = slot(through) + 1
        if maxBytes < .max {
            var bytes = slots[first].data.count
            var cut = first + 1
            while cut < end {
                bytes += slots[cut].data.count
                if bytes > maxBytes { break }
                cut += 1
            }
            end = cut
        }
        return Array(slots[first..<end])
    }

    /// Appends one entry at `lastIndex + 1`.
    mutating func append(term: Term, kind: EntryKind, data: [UInt8]) {
        payloadBytes += data.count
        slots.append(Entry(index: lastIndex + 1, term: term, kind: kind, data: data))
    }

    /// Appends entries that continue the log.
    mutating func append(_ entries: ArraySlice<Entry>) {
        for entry in entries { payloadBytes += entry.data.count }
        slots.append(contentsOf: entries)
    }

    /// The position in `entries` of the first entry that the log does not have; nil when it has all of them.
    ///
    /// The entries must be contiguous and start no later than `lastIndex + 1`.
    func firstMissing(_ entries: [Entry]) -> Int? {
        guard let first = entries.first else { return nil }
        if first.index == lastIndex + 1 { return 0 }
        return entries.firstIndex { term(at: $0.index) != $0.term }
    }

    /// Deletes the entry at `index` and all entries after it.
    mutating func truncate(from index: LogIndex) {
        precondition(index > snapshotIndex, "truncation at \(index) below \(firstIndex)")
        guard index <= lastIndex else { return }
        let first = slot(index)
        for entry in slots[first...] { payloadBytes -= entry.data.count }
        slots.removeSubrange(first...)
        stableIndex = min(stableIndex, index - 1)
        handedOutIndex = min(handedOutIndex, index - 1)
    }

    /// Deletes the entries up to `index`, which must be in the log.
    mutating func compact(through index: LogIndex) {
        guard index > snapshotIndex, let term = term(at: index) else { return }
        let end = slot(index) + 1
        peakCount = max(peakCount, slots.count)
        for entry in slots[..<end] { payloadBytes -= entry.data.count }
        slots.removeFirst(end)
        snapshotIndex = index
        snapshotTerm = term
        // A deque never shrinks, so a copy releases the memory of a past peak.
        if peakCount > Self.minPeakBeforeShrink, slots.count < peakCount / 8 {
            slots = Deque(Array(slots))
            peakCount = 0
        }
    }

    /// The lowest compaction point between `target` and `limit` with at most `maxBytes` of payload between it and
    /// `limit`. Entries after `limit` cannot be deleted and do not count; otherwise a burst of new entries would
    /// displace entries that followers still need.
    func index(atLeast target: LogIndex, keeping maxBytes: Int, before limit: LogIndex) -> LogIndex {
        // Usually the whole log is within the limit.
        guard payloadBytes > maxBytes, limit > snapshotIndex, limit <= lastIndex else { return target }
        var excess = payloadBytes - maxBytes
        for entry in slots[(slot(limit) + 1)...] { excess -= entry.data.count }
        var index = snapshotIndex
        while excess > 0, index < limit {
            index += 1
            excess -= slots[slot(index)].data.count
        }
        return max(target, index)
    }

    /// Whether the entries after `index` have more than `bytes` of payload.
    func holdsMore(than bytes: Int, after index: LogIndex) -> Bool {
        // Usually the whole log is within the limit.
        guard payloadBytes > bytes, index < lastIndex else { return false }
        var left = bytes
        for entry in slots[slot(max(index, snapshotIndex) + 1)...] {
            left -= entry.data.count
            if left < 0 { return true }
        }
        return false
    }

    /// Replaces the whole log by a snapshot at `(index, term)`.
    ///
    /// `stableIndex` still covers the part of the old log that is durable and committed, because that part matches
    /// the snapshot. The snapshot itself counts as durable after `markStable`.
    mutating func reset(index: LogIndex, term: Term, committed: LogIndex) {
        slots = []
        peakCount = 0
        payloadBytes = 0
        snapshotIndex = index
        snapshotTerm = term
        stableIndex = min(stableIndex, committed)
        handedOutIndex = index
    }

    /// Records that the host has received the whole log for writing.
    mutating func markHandedOut() { handedOutIndex = lastIndex }

    /// Records that the log is durable up to `index`.
    mutating func markStable(through index: LogIndex) {
        precondition(
            index <= handedOutIndex, "stable \(index) beyond handed out \(handedOutIndex)")
        stableIndex = max(stableIndex, index)
    }

    /// The last index up to `index` whose term is at most `term`. Uses binary search.
    ///
    /// If the other log has `term` at `index`, the two logs can match at this index at most. One rejected append
    /// therefore skips a whole term. The result may be the compaction point, or lie below it if even that has a
    /// later term.
    func lastIndex(upTo index: LogIndex, termAtMost term: Term) -> LogIndex {
        guard snapshotTerm <= term else { return snapshotIndex == 0 ? 0 : snapshotIndex - 1 }
        var low = snapshotIndex
        var high = max(low, min(index, lastIndex))
        while low < high {
            let middle = low + (high - low + 1) / 2
            if slots[slot(middle)].term <= term { low = middle } else { high = middle - 1 }
        }
        return low
    }

    /// The entries after `index` that begin a term, in ascending order.
    package func termStarts(after index: LogIndex) -> [Entry] {
        guard let term = term(at: max(index, snapshotIndex)) else { return [] }
        let following = { (term: Term) in entry(at: lastIndex(upTo: lastIndex, termAtMost: term) + 1) }
        return following(term).map { Array(sequence(first: $0) { following($0.term) }) } ?? []
    }

    /// Whether a log that ends at `(index, term)` has every entry that this member may have committed (thesis
    /// 3.6.1).
    func isUpToDate(index: LogIndex, term: Term) -> Bool {
        return term > lastTerm || (term == lastTerm && index >= lastIndex)
    }

    private func slot(_ index: LogIndex) -> Int { Int(index - snapshotIndex) - 1 }
}
