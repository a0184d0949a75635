import MoonraftBase

extension RaftCore {
    /// Whether `takeReady()` may return anything. Cheap.
    ///
    /// This changes nothing. It is `mutating` because a class that holds the core would otherwise copy all of it
    /// for each call, with a reference count for each array.
    package var hasReady: Bool {
        mutating get {
            outbox.hasContent || isBatchDue
                || hasDeliverableEntries || outbox.reportedSoftState != softState
        }
    }

    /// Returns everything outstanding, each thing once.
    package mutating func takeReady() -> Ready {
        if role == .leader, outbox.isReplicationDue || (log.hasNewEntries && !isGathering) { replicate() }
        outbox.isReplicationDue = false
        // The read request for the reads collected so far is sent now. Later reads need their own.
        reads.isForwardOpen = false
        var ready = Ready()
        if outbox.reportedSoftState != softState {
            ready.softState = softState
            outbox.reportedSoftState = softState
        }
        ready.persist = takeBatch()
        ready.committed = takeCommitted()
        swap(&ready.messages, &outbox.messages)
        swap(&ready.readStates, &outbox.readStates)
        swap(&ready.abandonedReads, &outbox.abandonedReads)
        return ready
    }

    /// Hands out no committed entries until ``resumeDelivery()``. Those that the host has not applied come again then.
    package mutating func pauseDelivery() {
        isDeliveryPaused = true
        deliveredIndex = appliedIndex
    }

    package mutating func resumeDelivery() { isDeliveryPaused = false }

    /// Whether something must become durable that is not part of a batch yet.
    ///
    /// A new commit index alone does not count. Losing it only costs a round after a restart.
    var hasUnwrittenState: Bool {
        log.hasNewEntries || durability.snapshot != nil
            || durability.writtenTerm != term || durability.writtenVote != vote
    }

    /// Sends `body` once everything that this member knows now is durable.
    ///
    /// All votes and all responses that promise something are sent this way. Vote requests are too: if they were sent
    /// earlier, a crash could remove entries or the term on which other members had already evaluated the candidate,
    /// and a late vote would then count for a shorter log.
    mutating func sendWhenDurable(_ body: Message.Body, to: MemberID, term: Term) {
        let message = Message(from: id, to: to, term: term, body: body)
        if let released = durability.hold(
            message, hasUnwrittenState: hasUnwrittenState, limit: configuration.maxHeldMessages)
        {
            if released.to == id {
                countOwnVote(term: term)
            } else {
                outbox.messages.append(released)
            }
        }
    }

    /// Sends `body` with the next `Ready`.
    mutating func sendNow(_ body: Message.Body, to: MemberID, term: Term) {
        outbox.messages.append(Message(from: id, to: to, term: term, body: body))
    }

    private var isBatchDue: Bool { durability.isBatchRequired || (hasUnwrittenState && !isGathering) }

    private var deliverableIndex: LogIndex {
        isDeliveryPaused ? appliedIndex : min(commitIndex, max(log.stableIndex, durability.earlyApply.lastIndex))
    }

    private var hasDeliverableEntries: Bool {
        deliverableIndex > deliveredIndex && !isHalted && pendingInstall == nil
    }

    private mutating func takeBatch() -> PersistBatch? {
        guard isBatchDue else { return nil }
        let entries = log.entries(from: log.handedOutIndex + 1, through: log.lastIndex)
        log.markHandedOut()
        let hardState = durability.noteWritten(hardState)
        return durability.makeBatch(
            entries: entries, hardState: hardState, lastIndex: log.lastIndex)
    }

    private mutating func takeCommitted() -> [Entry] {
        guard hasDeliverableEntries else { return [] }
        let entries = log.entries(
            from: deliveredIndex + 1, through: deliverableIndex,
            maxBytes: configuration.maxCommittedBytesPerReady)
        deliveredIndex += UInt64(entries.count)
        if uncommittedBytes > 0 {
            let bytes = entries.reduce(0) { $0 + $1.data.count }
            uncommittedBytes = max(0, uncommittedBytes - bytes)
        }
        return entries
    }
}

/// The role, term and leader, as far as this member knows. Need not be durable.
package struct SoftState: Sendable, Equatable {
    package var role: Role
    package var term: Term
    package var leader: MemberID?
}

/// A member's role in its term.
@usableFromInline package enum Role: UInt8, Sendable, Equatable {
    case follower
    /// Asks whether it could win an election (thesis 9.6).
    case preCandidate
    case candidate
    case leader
}

/// Data that must become durable, as one step of an ordered sequence.
package struct PersistBatch: Sendable, Equatable {
    /// Starts at 1 and increases by 1. Pass it to `RaftCore.persisted(through:)`.
    package var sequence: UInt64
    /// Replaces the whole log: all entries written before are void, whatever their index.
    package var snapshot: SnapshotMetadata?
    /// Contiguous entries. If the first index was written before, that entry and all entries after it are
    /// overwritten.
    package var entries: [Entry]
    /// The new hard state; nil when unchanged. Its commit index must be written after the entries.
    package var hardState: HardState?
}

/// The response to a read request. The read may be served once `index` has been applied.
package struct ReadState: Sendable, Equatable {
    package var context: UInt64
    package var index: LogIndex
}

/// Everything that the host must do after one call of `RaftCore.takeReady()`. Each thing is handed out once.
/// RaftCore.swift says what to do with each field.
package struct Ready: Sendable, Equatable {
    /// Set when role, term or leader changed.
    package var softState: SoftState?
    package var persist: PersistBatch?
    /// Send these now and in order, without waiting for `persist`.
    package var messages: [Message] = []
    /// Apply these in order. They are committed. Without `RaftCore.applyEarly`, they are also durable on this member.
    package var committed: [Entry] = []
    package var readStates: [ReadState] = []
    /// Contexts of read requests that will not be served because the leader changed.
    package var abandonedReads: [UInt64] = []

    /// Whether there is nothing to do.
    package var isEmpty: Bool {
        softState == nil && persist == nil && messages.isEmpty && committed.isEmpty
            && readStates.isEmpty && abandonedReads.isEmpty
    }
}
