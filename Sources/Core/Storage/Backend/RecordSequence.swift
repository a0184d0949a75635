import MoonraftKVCodec

/// Notices records that a scan of bucket `key` skips. A damaged page can hide records, and a watcher would then miss
/// their events. Above the last compaction, the revisions have no gaps.
///
/// The end of a transaction is not marked, so this misses a gap that covers only the last records of one revision. The
/// summary shows that one when the whole bucket is read.
struct RecordSequence {
    private let completeAfter: Int64
    private let newest: RevisionKey
    /// The last record that the scan has passed; nil before the first one of a scan without a start.
    private var previous: RevisionKey?

    /// - Parameter start: the first revision that the scan may return.
    init(_ summary: BackendSummary, from start: RevisionKey?) {
        completeAfter = summary.completeAfter
        newest = summary.newest
        // With sub revision -1, only the first record of the start's own main revision follows.
        previous = start.map { RevisionKey(main: $0.main, sub: $0.sub &- 1) }
    }

    /// Passes the next record. Returns a revision that should have come before it; nil when there is none.
    mutating func missing(before revision: RevisionKey) -> RevisionKey? {
        defer { previous = revision }
        guard let previous else { return nil }
        guard previous.precedes(revision) else { return revision }
        let expected = nextTransaction(after: previous)
        if revision.main <= completeAfter { return nil }
        if revision.main == previous.main {
            return revision.follows(previous) ? nil : RevisionKey(main: previous.main, sub: previous.sub &+ 1)
        }
        return revision.main == expected.main && revision.sub == 0 ? nil : expected
    }

    /// A revision that should have come before the end of the bucket; nil when there is none.
    var missingAtEnd: RevisionKey? {
        guard let previous, newest.main > completeAfter, previous.precedes(newest) else { return nil }
        return newest
    }

    /// The first record of the first main revision after `previous` that must exist.
    private func nextTransaction(after previous: RevisionKey) -> RevisionKey {
        RevisionKey(main: max(previous.sub < 0 ? previous.main : previous.main &+ 1, completeAfter &+ 1), sub: 0)
    }
}
