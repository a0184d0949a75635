import MoonraftBase

/// The owner of a log. It is stored in every segment and fixed when the log is created.
package struct WALMetadata: Equatable, Sendable {
    package let clusterID: UInt64
    package let memberID: MemberID
    /// A random number that clients cannot know, chosen when the log is created. It is part of every checksum. When a
    /// damaged log is searched for records, a value stored by a client can therefore never be mistaken for one.
    package let salt: UInt64

    package init(clusterID: UInt64, memberID: MemberID, salt: UInt64) {
        self.clusterID = clusterID
        self.memberID = memberID
        self.salt = salt
    }
}

/// Raft's persistent state other than the entries (Raft thesis, figure 3.1). The commit index is only a hint.
package struct WALHardState: Equatable, Sendable {
    package var term: UInt64
    /// The member voted for in `term`; 0 for none.
    package var vote: MemberID
    package var commit: UInt64

    package init(term: UInt64 = 0, vote: MemberID = 0, commit: UInt64 = 0) {
        self.term = term
        self.vote = vote
        self.commit = commit
    }
}

/// The last entry that a durable state machine contains.
package struct WALSnapshot: Equatable, Sendable {
    package var index: UInt64
    package var term: UInt64

    package init(index: UInt64 = 0, term: UInt64 = 0) {
        self.index = index
        self.term = term
    }
}

/// One log entry. The caller owns the payload, which is valid only during the call.
package struct WALEntry {
    package let index: UInt64
    package let term: UInt64
    /// The caller's entry type. The log stores it without interpreting it.
    package let kind: UInt8
    package let payload: UnsafeRawBufferPointer

    package init(index: UInt64, term: UInt64, kind: UInt8, payload: UnsafeRawBufferPointer) {
        self.index = index
        self.term = term
        self.kind = kind
        self.payload = payload
    }
}

/// A step of the replay, in log order.
package enum WALReplayStep {
    /// The next entry. Its index is one above the previous entry's index, unless it is the first one after a
    /// discard.
    case entry(WALEntry)
    /// Drop all replayed entries from this index on. They were overwritten later, or (index 0) a received snapshot
    /// replaced the log.
    case discard(from: UInt64)
}

/// What the log contained when it was opened.
package struct WALReplay: Sendable {
    package let metadata: WALMetadata
    package let hardState: WALHardState
    package let snapshot: WALSnapshot
    /// The lowest index that the log can still replay; one above `lastIndex` when it holds no entries.
    package let firstIndex: UInt64
    package let lastIndex: UInt64
    /// The term of the entry at `lastIndex`, even if that entry is no longer in the log.
    package let lastTerm: UInt64
    /// What was cut off the end; nil when nothing was.
    package let cut: WALCut?
}

/// Bytes after the last readable record of a log.
package struct WALCut: Equatable, Sendable {
    package enum Cause: Sendable {
        /// A sector of the next record was never written, so its batch was never acknowledged.
        case tornWrite
        /// The next record was written completely and has changed since.
        case damage
        /// Both are possible.
        case unknown
    }

    package let position: WALPosition
    package let cause: Cause
    package let metadata: WALMetadata
    /// The term up to `position`.
    package let term: UInt64
}

/// A position in the log, for messages.
package struct WALPosition: Equatable, Sendable, CustomStringConvertible {
    /// The file name of the segment.
    package let segment: String
    package let offset: UInt64

    package var description: String { "\(segment) at byte \(offset)" }
}

/// Counters since the log was opened. The caller measures durations, because there is no clock here.
package struct WALStatistics: Equatable, Sendable {
    package var bytesWritten: UInt64 = 0
    package var segmentsCut: UInt64 = 0
    package var segmentsRecycled: UInt64 = 0
    package var segmentsRemoved: UInt64 = 0
}
