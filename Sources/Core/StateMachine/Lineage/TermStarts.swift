// The places at which the terms of a log begin. They outlive the compaction of the log and travel with snapshots, so two
// members can tell whether they have committed the same entries, however far apart they are.
//
// Suppose A has applied entry 60 of term 2, and B says that term 3 begins at entry 11. Terms never decrease along a log,
// so these are two logs: a majority has forgotten A's entries. Such a majority can also elect a second leader for
// term 2. The checksums then differ, because each leader begins its term with an entry that holds a random number.

import MoonraftFormats

/// The first applied entries of the latest terms. Any of them may be missing; each one is a fact by itself.
package struct TermStarts: Equatable, Sendable {
    struct Start: Equatable, Sendable {
        var index: UInt64
        var term: UInt64
        /// The term of the entry before it.
        var previousTerm: UInt64
        /// CRC32C of its command.
        var checksum: UInt32

        func isSameEntry(as other: Start) -> Bool {
            (index, term, previousTerm, checksum) == (other.index, other.term, other.previousTerm, other.checksum)
        }
    }

    /// A member that was away for more elections cannot be compared.
    static let maxCount = 256

    /// Ascending.
    private(set) var starts: [Start] = []

    package init() {}

    mutating func append(_ start: Start) {
        if starts.count == Self.maxCount { starts.removeFirst() }
        starts.append(start)
    }

    /// Whether any of the entries whose terms are known satisfies `predicate`.
    func containsEntry(where predicate: ((index: UInt64, term: UInt64)) -> Bool) -> Bool {
        starts.contains { predicate(($0.index &- 1, $0.previousTerm)) || predicate(($0.index, $0.term)) }
    }

    /// Whether the two begin a term with different entries.
    func differs(from other: TermStarts, through term: UInt64 = .max) -> Bool {
        starts.contains { own in
            own.term <= term && other.starts.contains { $0.term == own.term && !$0.isSameEntry(as: own) }
        }
    }
}

extension TermStarts: ProtobufRepresentable {
    package init(proto: Format_TermStarts) {
        starts = proto.starts.suffix(Self.maxCount).map {
            Start(
                index: $0.index, term: $0.term, previousTerm: $0.previousTerm, checksum: $0.checksum)
        }
    }

    package var proto: Format_TermStarts {
        var message = Format_TermStarts()
        for start in starts {
            message.starts.append(
                .with {
                    $0.index = start.index
                    $0.term = start.term
                    $0.previousTerm = start.previousTerm
                    $0.checksum = start.checksum
                })
        }
        return message
    }
}
