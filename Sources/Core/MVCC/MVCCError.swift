/// Why the store rejected a call.
package enum MVCCError: Error, Equatable, Sendable {
    /// The revision is below the compaction revision, or a compaction requests a revision that has been compacted
    /// already.
    case compacted(compactRevision: Int64)
    /// The revision has not happened yet.
    case futureRevision(current: Int64)
    /// Data from another cluster is being imported and cannot be read yet.
    case sealed
    /// A range needs more memory to sort its keys than `MVCCConfiguration.maxSortBytes`.
    case sortTooLarge(limit: Int)
    /// A stored record fails its checksum, is missing, or cannot be decoded.
    case corruptRecord(Revision)
}
