import MoonraftBase
import MoonraftDisk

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

/// The limits of a log.
package struct WALConfiguration: Sendable {
    /// The size of a segment file in bytes: a multiple of 8 from 512 to 1 GiB. It limits the largest entry
    /// (`maxEntryBytes`), the unused space at the end of the log, and the work of one `truncate`.
    package var segmentBytes: Int
    /// A smaller size for a small disk, in whole blocks. Only a segment that begins with a larger entry exceeds it, so the
    /// disk of a member does not decide which entries it can take.
    package var reducedSegmentBytes: Int?
    /// The maximum number of encoded bytes held before `flush`. When an append reaches this limit, it writes them out
    /// but does not sync them.
    package var bufferBytes: Int

    package init(segmentBytes: Int = 64 << 20, bufferBytes: Int = 4 << 20) {
        self.segmentBytes = segmentBytes
        self.bufferBytes = bufferBytes
    }

    /// The size of a new segment file.
    package var fileBytes: Int { reducedSegmentBytes ?? segmentBytes }

    /// The largest payload of an entry: it must fit into an empty segment with its header and the end record.
    package var maxEntryBytes: Int {
        segmentBytes - WALFormat.segmentHeaderBytes - WALFormat.endRecordBytes
            - WALFormat.recordHeaderBytes - WALFormat.entryFieldsBytes
    }
}

/// Why the log cannot be opened or used.
package enum WALError: Error, Equatable, Sendable {
    /// A disk operation failed. The log is then unusable: stop the process, and trust only what the next replay
    /// reads.
    case disk(DiskError)
    /// An earlier operation failed with this error.
    case poisoned(DiskError)
    /// Data is missing or damaged.
    case corrupt(segment: String, offset: UInt64, reason: String)
    /// The log no longer has the entries that the state machine needs next. Either of them may be at fault.
    case beginsTooLate(segment: String, firstIndex: UInt64, needed: UInt64)
    /// Written by another release.
    case unsupportedVersion(segment: String, found: UInt32)
    /// There is no log in the directory.
    case missing(directory: String)
    /// There already is a log in the directory.
    case exists(directory: String)
    /// The entry does not fit into a segment. Nothing was appended.
    case entryTooLarge(bytes: Int, limit: Int)
    case invalidConfiguration(String)
}

extension WALError: CustomStringConvertible {
    /// One line for the log: what failed, where, and why.
    package var description: String {
        switch self {
        case .disk(let error):
            return "write-ahead log: \(error)"
        case .poisoned(let error):
            return "write-ahead log: unusable after an earlier failure: \(error)"
        case .corrupt(let segment, let offset, let reason):
            return "write-ahead log: segment \(segment) is damaged at byte \(offset): \(reason)"
        case .beginsTooLate(let segment, let firstIndex, let needed):
            return "write-ahead log: the log begins at index \(firstIndex) in segment \(segment), "
                + "but the state machine needs entries from \(needed) on"
        case .unsupportedVersion(let segment, let found):
            return "write-ahead log: segment \(segment) \(StoredFormats.problem(ofLog: found))"
        case .missing(let directory):
            return "write-ahead log: no log in \"\(directory)\""
        case .exists(let directory):
            return "write-ahead log: \"\(directory)\" already holds a log"
        case .entryTooLarge(let bytes, let limit):
            return "write-ahead log: entry of \(bytes) bytes; at most \(limit) fit into a segment"
        case .invalidConfiguration(let reason):
            return "write-ahead log: \(reason)"
        }
    }
}

/// Runs disk operations and turns their errors into log errors.
func onDisk<Result>(_ body: () throws(DiskError) -> Result) throws(WALError) -> Result {
    do throws(DiskError) {
        return try body()
    } catch {
        throw .disk(error)
    }
}
