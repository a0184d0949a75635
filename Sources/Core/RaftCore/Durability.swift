// Matches completed asynchronous writes to the log.
//
// The completion of a write must not count for entries that were overwritten later, even if the same entries have come
// back. Suppose A is written, then B over it, then A again. The first completion says nothing about the third write,
// and a crash may leave B on disk. The batches therefore form one sequence that completes in order, and each batch in
// flight records up to which index it still makes the current log durable. Overwriting from index i lowers that to i -
// 1 for all of them. In the example, the first two batches no longer count for that index, and only the completion of
// the third one does.

import DequeModule
import MoonraftBase

/// The batches in flight and the messages that wait for them.
struct Durability: Sendable {
    private struct Batch: Sendable {
        var sequence: UInt64
        /// The batch makes the current log durable up to this index.
        var vouchesThrough: LogIndex
    }

    private struct Held: Sendable {
        var sequence: UInt64
        var message: Message
    }

    /// A sync that releases more messages leaves out the redundant ones, because they could overflow the queue to the leader.
    private static var maxUnmergedMessages: Int { 64 }

    /// The hard state in the last batch that was handed out.
    var writtenTerm: Term = 0
    var writtenVote: MemberID = 0
    var writtenCommit: LogIndex = 0
    /// A snapshot that the next batch must carry.
    var snapshot: SnapshotMetadata?
    /// Whether a message waits for a batch that has not been handed out yet.
    private(set) var isBatchRequired = false
    /// Whether the host has reported that its disk does not respond.
    var isStalled = false
    /// The highest commit offer of this term's leader. It takes effect as far as the log is durable.
    var commitOffer: LogIndex = 0
    var earlyApply = EarlyApply()

    private var handedOut: UInt64 = 0
    private var acknowledged: UInt64 = 0
    /// The last batch with a new term or vote.
    private var voteSequence: UInt64 = 0
    private var batches: Deque<Batch> = []
    private var held: Deque<Held> = []
    /// The appends that have arrived since the last sync or the last notice about them.
    private var unreportedAppends = 0

    /// Whether a batch with a new term or vote is in flight.
    var isSyncingVote: Bool { voteSequence > acknowledged }

    /// Returns `hardState` if it differs from the last written one, and records it as written.
    mutating func noteWritten(_ hardState: HardState) -> HardState? {
        guard
            hardState
                != HardState(term: writtenTerm, vote: writtenVote, commit: writtenCommit)
        else { return nil }
        if hardState.term != writtenTerm || hardState.vote != writtenVote { voteSequence = handedOut + 1 }
        writtenTerm = hardState.term
        writtenVote = hardState.vote
        writtenCommit = hardState.commit
        return hardState
    }

    /// Creates the next batch. It makes the log durable up to `lastIndex`.
    mutating func makeBatch(
        entries: [Entry], hardState: HardState?, lastIndex: LogIndex
    ) -> PersistBatch {
        handedOut += 1
        batches.append(Batch(sequence: handedOut, vouchesThrough: lastIndex))
        isBatchRequired = false
        defer { snapshot = nil }
        return PersistBatch(
            sequence: handedOut, snapshot: snapshot, entries: entries, hardState: hardState)
    }

    /// Records that the log has been overwritten from `index` on.
    mutating func overwritten(from index: LogIndex) {
        for position in batches.indices {
            batches[position].vouchesThrough = min(batches[position].vouchesThrough, index - 1)
        }
    }

    /// Completes all batches up to `sequence`. Returns the index up to which they make the log durable, or nil when
    /// there is nothing new.
    mutating func acknowledge(through sequence: UInt64) -> LogIndex? {
        precondition(
            sequence <= handedOut, "batch \(sequence) completed, only \(handedOut) handed out")
        guard sequence > acknowledged else { return nil }
        acknowledged = sequence
        unreportedAppends = 0
        let open = batches.firstIndex { $0.sequence > sequence } ?? batches.endIndex
        let index = batches[..<open].reduce(0) { max($0, $1.vouchesThrough) }
        batches.removeFirst(open)
        return index
    }

    /// Holds `message` back until everything known now is durable. Returns it if that is already the case. Drops it
    /// if `limit` messages are waiting.
    mutating func hold(
        _ message: Message, hasUnwrittenState: Bool, limit: Int
    ) -> Message? {
        let sequence = hasUnwrittenState || isBatchRequired ? handedOut + 1 : handedOut
        if sequence <= acknowledged { return message }
        guard held.count < limit else { return nil }
        if sequence > handedOut { isBatchRequired = true }
        held.append(Held(sequence: sequence, message: message))
        return nil
    }

    /// Removes and returns the messages whose batches are complete, oldest first.
    mutating func release() -> [Message] {
        guard let first = held.first, first.sequence <= acknowledged else { return [] }
        let open = held.firstIndex { $0.sequence > acknowledged } ?? held.endIndex
        let messages = held[..<open].map(\.message)
        held.removeFirst(open)
        guard messages.count > Self.maxUnmergedMessages else { return messages }
        return zip(messages, messages.dropFirst()).filter { !$0.isImplied(by: $1) }.map(\.0) + messages.suffix(1)
    }

    /// Counts an accepted append, and returns whether the leader must be told of it before the sync. The notices end when half of
    /// `maxHeld` responses wait, so the leader pauses before one is dropped.
    mutating func countAppend(noticeInterval: Int, maxHeld: Int) -> Bool {
        unreportedAppends &+= 1
        guard unreportedAppends >= noticeInterval else { return false }
        unreportedAppends = 0
        return !held.isEmpty && held.count <= maxHeld / 2
    }
}

extension Message {
    /// Whether both acknowledge entries to the same leader, and `later` at least as many.
    fileprivate func isImplied(by later: Message) -> Bool {
        guard case .appendResponse(.accepted(let match)) = body,
            case .appendResponse(.accepted(let laterMatch)) = later.body
        else { return false }
        return to == later.to && term == later.term && match <= laterMatch
    }
}

/// The committed entries that may be applied although they are not durable here.
struct EarlyApply: Sendable {
    /// The stable index from which `bytes` counts.
    private var start: LogIndex = 0
    private(set) var lastIndex: LogIndex = 0
    private var bytes = 0

    /// Adds entries up to `commit`. The one that reaches `maxBytes` is the last, so an entry of any size can pass.
    mutating func extend(
        through commit: LogIndex, of log: borrowing RaftLog, maxBytes: Int, while isAllowed: (Entry) -> Bool
    ) {
        if start != log.stableIndex {
            start = log.stableIndex
            lastIndex = start
            bytes = 0
        }
        while lastIndex < commit, bytes < maxBytes, let entry = log.entry(at: lastIndex + 1) {
            // A restart must find the changes that have decided whose votes count.
            guard entry.kind == .normal, isAllowed(entry) else { return }
            lastIndex += 1
            bytes += entry.data.count + MemoryLayout<Entry>.stride
        }
    }
}
