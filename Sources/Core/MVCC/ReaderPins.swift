// The revisions that running reads still need. A long read releases the lock between chunks; its pin stops
// compaction from removing the records that it has not read yet.

import Synchronization

/// Pinned revisions. Reads take pins under the read lock, and compaction checks them under the write lock. It therefore
/// sees every pin that was taken before.
final class ReaderPins: Sendable {
    /// The number of reads for each revision.
    private let counts = Mutex<[Int64: Int]>([:])

    func pin(_ revision: Int64) { counts.withLock { $0[revision, default: 0] += 1 } }

    func unpin(_ revision: Int64) {
        counts.withLock { counts in
            guard let count = counts[revision] else { preconditionFailure("revision \(revision) is not pinned") }
            counts[revision] = count > 1 ? count - 1 : nil
        }
    }

    /// The lowest pinned revision; `Int64.max` if there is none.
    var oldest: Int64 { counts.withLock { $0.keys.min() ?? .max } }
}
