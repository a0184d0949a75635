/// The limits of a store.
package struct MVCCConfiguration: Sendable {
    /// The maximum number of keys (or records, for history and hash) read per hold of the read lock.
    package var rangeChunkKeys = 1_000
    /// The maximum number of record bytes copied per hold of the read lock.
    package var rangeChunkBytes = 1 << 20
    /// The memory in which one range may sort or filter its keys.
    package var maxSortBytes = 256 << 20
    /// The quota of the key index. The store only reports its use; it accepts every write.
    package var indexQuotaBytes = Int.max
    /// Above this use of the index, a member begins to reject some writes.
    package var indexSoftQuotaBytes: Int { indexQuotaBytes - indexQuotaBytes / 4 }
    /// A compaction collects about this many revisions, of 16 bytes each, before it deletes their records.
    package var obsoleteRecords = 2_000_000
    /// First and largest size of a chunk in the record buffer. Larger records get their own chunk.
    package var recordChunkBytes = 16 << 10
    package var maxRecordChunkBytes = 256 << 10
    /// Memory for recent records that are already committed to the backend. 0 keeps none.
    package var recentRecordBytes = 8 << 20
    /// Largest chunk of index memory. Use a multiple of the huge page size for large stores.
    package var indexChunkBytes = 2 << 20

    package init() {}
}
