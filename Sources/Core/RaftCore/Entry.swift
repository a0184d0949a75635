import MoonraftBase

/// An election term (Ongaro's thesis 3.3). It never decreases and is 0 before the first election.
package typealias Term = UInt64

/// A position in the replicated log. The first entry has index 1.
package typealias LogIndex = UInt64

/// How the host interprets the payload of an entry.
package enum EntryKind: UInt8, Sendable, Equatable {
    /// A command of the host. An empty payload is the first entry of a new leader and has no effect.
    case normal = 0
    /// An encoded `ConfigChange`.
    case configChange = 1
}

/// One entry of the replicated log.
///
/// Copies of an entry share its payload. Raft neither reads nor copies the payload.
package struct Entry: Sendable, Equatable {
    package var index: LogIndex
    package var term: Term
    package var data: [UInt8]
    package var kind: EntryKind

    /// Makes an entry as it is read back from disk or received from a peer.
    package init(index: LogIndex, term: Term, kind: EntryKind = .normal, data: [UInt8]) {
        self.index = index
        self.term = term
        self.data = data
        self.kind = kind
    }
}

/// The state other than the log that must survive a restart (thesis, figure 3.1).
///
/// `term` and `vote` must be durable before any response that depends on them is sent. `commit` is a hint that saves a
/// round after a restart. It may lag and is only written together with other data.
package struct HardState: Sendable, Equatable {
    package var term: Term
    /// The candidate voted for in `term`; 0 when none.
    package var vote: MemberID
    package var commit: LogIndex

    /// The hard state of an initial member that has never run. Use it with `RaftLog.bootstrap`.
    package static let bootstrap = HardState(term: 1, vote: 0, commit: 1)

    /// Makes a hard state. The defaults are those of a node that has never run.
    package init(term: Term = 0, vote: MemberID = 0, commit: LogIndex = 0) {
        self.term = term
        self.vote = vote
        self.commit = commit
    }
}

/// The position of a snapshot of the state machine, and the membership at that position.
package struct SnapshotMetadata: Sendable, Equatable {
    package var index: LogIndex
    package var term: Term
    package var confState: ConfState

    /// Makes the metadata of a state machine that has applied exactly the entries up to `index`.
    package init(index: LogIndex, term: Term, confState: ConfState) {
        self.index = index
        self.term = term
        self.confState = confState
    }
}
