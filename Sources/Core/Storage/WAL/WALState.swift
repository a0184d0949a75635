/// The state that results from the records so far. The writer and the replay check every record against the same
/// rules. A violation is a bug of the caller in the writer, and damage to the log in the replay.
struct WALState: Equatable {
    /// `commit` is between `snapshot.index` and `lastIndex`. No entry has a term above `term`.
    var hardState: WALHardState
    var snapshot: WALSnapshot
    var lastIndex: UInt64
    var lastTerm: UInt64

    /// The rule that a record violates.
    enum Violation: String, Error {
        case gap = "entry index leaves a gap"
        case overwritesCommitted = "entry overwrites a committed one"
        case termDecreases = "entry term is below that of the entry before it"
        case termAboveHardState = "term of an entry or snapshot is above the current term"
        case hardStateTermDecreases = "term decreases"
        case voteChanges = "vote changes within a term"
        case commitDecreases = "commit index decreases"
        case commitAboveLog = "commit index is above the last entry"
        case snapshotDecreases = "snapshot index decreases"
        case snapshotAboveLog = "snapshot index is above the last entry"
    }

    /// Adds an entry. Returns whether it replaces the end of the log.
    mutating func admitEntry(index: UInt64, term: UInt64) throws(Violation) -> Bool {
        guard term <= hardState.term else {
            throw .termAboveHardState
        }
        let overwrites = index <= lastIndex
        if overwrites {
            guard index > hardState.commit else {
                throw .overwritesCommitted
            }
        } else {
            guard index == lastIndex &+ 1 else {
                throw .gap
            }
            guard term >= lastTerm else {
                throw .termDecreases
            }
        }
        lastIndex = index
        lastTerm = term
        return overwrites
    }

    mutating func admitHardState(_ next: WALHardState) throws(Violation) {
        guard next.term >= hardState.term else {
            throw .hardStateTermDecreases
        }
        guard next.term > hardState.term || hardState.vote == 0 || next.vote == hardState.vote else {
            throw .voteChanges
        }
        guard next.commit >= hardState.commit else {
            throw .commitDecreases
        }
        guard next.commit <= lastIndex else {
            throw .commitAboveLog
        }
        hardState = next
    }

    /// Adds a snapshot marker. A marker that restarts the log also advances the commit index, because other members
    /// have committed what the snapshot contains.
    mutating func admitSnapshot(_ next: WALSnapshot, restartsLog: Bool) throws(Violation) {
        guard next.index >= snapshot.index else {
            throw .snapshotDecreases
        }
        guard next.term <= hardState.term else {
            throw .termAboveHardState
        }
        if restartsLog {
            guard next.index >= hardState.commit else {
                throw .overwritesCommitted
            }
            lastIndex = next.index
            lastTerm = next.term
            hardState.commit = next.index
        } else {
            guard next.index <= hardState.commit else {
                throw .snapshotAboveLog
            }
        }
        snapshot = next
    }
}
