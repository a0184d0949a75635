import MoonraftBase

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
