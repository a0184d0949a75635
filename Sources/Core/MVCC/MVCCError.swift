/// Why the store refused a call.
package enum MVCCError: Error, Equatable, Sendable {
    /// The revision is below the compaction revision, or a compaction requests a revision that has been compacted
    /// already.
    case compacted(compactRevision: Int64)
    /// The revision has not happened yet.
    case futureRevision(current: Int64)
    /// Another cluster's data is moving in, and nobody may read it yet.
    case sealed
    /// A stored record cannot be decoded.
    case corruptRecord(Revision)
}
