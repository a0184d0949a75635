import HeapModule
import MoonraftKVCodec

/// The progress of the physical compaction.
///
/// It alternates between two phases. The scan removes versions from the index in the order of their keys. Then their
/// records are deleted in the order of their revisions, which is the order of the database. So each page of the
/// database is rewritten once, and not once for each of its records.
struct CompactionState {
    /// One step deletes at most this many records for each run that it may delete.
    private static let recordsPerRun = 16

    /// The revision that is being compacted; nil when there is nothing to do.
    var target: Int64?
    /// The running scan: its revision, and the key at which it continues.
    var scan: (revision: Int64, cursor: [UInt8])?
    /// The revision of the last complete scan. It is below the target if a read still needed older versions, or if
    /// the target has been raised since.
    var scanned: Int64 = -1
    /// Versions that have left the index, and whose records have not been deleted.
    var obsolete = Heap<Revision>()
    var isDeleting = false
    /// The last revision whose physical compaction is complete.
    var finished: Int64 = -1

    init(finished: Int64 = -1) {
        self.finished = finished
        scanned = finished
    }

    /// Takes the oldest obsolete records. A run of neighbours shares its pages, so the limit counts runs.
    mutating func takeObsolete(maxRuns: Int) -> [Revision] {
        var taken: [Revision] = []
        var runs = 0
        var previous: RevisionKey?
        while let next = obsolete.min, taken.count / Self.recordsPerRun < maxRuns {
            let key = RevisionKey(main: next.main, sub: next.sub)
            if previous.map(key.follows) != true { runs += 1 }
            previous = key
            if runs > maxRuns { break }
            taken.append(obsolete.removeMin())
        }
        // A heap keeps its memory.
        if obsolete.isEmpty {
            obsolete = Heap()
            isDeleting = false
        }
        return taken
    }
}
