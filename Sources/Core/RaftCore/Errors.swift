import MoonraftBase

/// Why Raft cannot start with the data that was read back.
package enum RestoreError: Error, Sendable, Equatable {
    /// The named field of the configuration is out of range.
    case invalidConfiguration(field: String)
    /// A term or index is larger than any valid one.
    case outOfRange
    /// The entries have a gap, start at the wrong index, or their terms decrease.
    case brokenLog
    /// The commit index is beyond the end of the log, so durable entries have been lost.
    case commitBeyondLog(commit: LogIndex, lastIndex: LogIndex)
    /// The state machine has applied more than the log contains, or lacks entries that have been deleted.
    case appliedOutsideLog(applied: LogIndex, snapshotIndex: LogIndex, lastIndex: LogIndex)
    /// The membership violates the invariants of `ConfState`.
    case invalidConfState
}

/// Why a message was rejected. At most its term and the sender's leadership have been adopted.
package enum StepError: Error, Sendable, Equatable {
    /// The message is for another member, or its sender is this member or 0.
    case misaddressed
    /// Only members may send this message to the leader, and the sender is not one.
    case unknownPeer(MemberID)
    /// A number is larger than any correct member can reach, or the entries are not contiguous.
    case malformed
    /// There are two leaders in one term. Safety is violated: stop this member.
    case secondLeader(term: Term, known: MemberID, claims: MemberID)
    /// The leader has another entry in the place of a committed one. A majority has lost entries: do not follow it.
    case conflictBelowCommit(index: LogIndex, commit: LogIndex)
    /// The leader knows that this member had entries durably, but they are missing. Entries were lost: stop this
    /// member.
    case commitBeyondLog(commit: LogIndex, lastIndex: LogIndex)
    /// This member is not part of the snapshot's membership.
    case notInSnapshot
}

/// Why nothing was proposed. The log is unchanged, so it is safe to try again.
package enum ProposalError: Error, Sendable, Equatable {
    /// Send the proposal to the leader instead, if one is known.
    case notLeader(leader: MemberID?)
    /// Leadership is being transferred.
    case transferring(to: MemberID)
    /// `maxUncommittedBytes` has been reached.
    case uncommittedFull
    /// A payload exceeds `maxEntryBytes`.
    case payloadTooLarge(bytes: Int)
    /// The payload is empty. It would look like the first entry of a new leader.
    case emptyPayload
    /// An earlier membership change has not been applied yet.
    case configChangePending
    /// The leader has not committed an entry of its term yet. It must do so before a membership change (Ongaro,
    /// raft-dev 2015).
    case notCommittedInTerm
    /// The current membership does not allow the change.
    case configChangeRejected(ConfigChangeError)
}

/// Why a read request was not accepted.
package enum ReadIndexError: Error, Sendable, Equatable {
    /// No leader is known.
    case noLeader
    /// A request with this context is still pending.
    case duplicateContext
    /// `maxPendingReads` has been reached.
    case tooManyPending
}

/// Why leadership cannot be transferred.
package enum TransferError: Error, Sendable, Equatable {
    case notLeader(leader: MemberID?)
    /// The target is this member, which is already the leader.
    case alreadyLeader
    /// The target is not a member.
    case unknownMember
    /// The target is not a voter.
    case notVoter
}
