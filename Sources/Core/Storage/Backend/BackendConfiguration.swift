/// The limits of a backend.
package struct BackendConfiguration: Sendable {
    /// The largest size of the file in bytes, rounded up to whole pages. This only reserves address space; the file
    /// grows as it is used. The size is fixed while the backend is open, because LMDB would move the mapping while
    /// readers use it. Choose the quota plus room for pinned pages.
    package var mapBytes: UInt64
    /// The maximum number of readers that can exist at the same time.
    package var maxReaders: UInt32
    /// How much the file may grow during a ``LongRead``, in bytes. Nil: to twice its content or by 64 MiB, whichever is more,
    /// but at most by a quarter of the map. In any case the read ends before the map or the disk is full.
    package var maxGrowthUnderSnapshot: UInt64?
    /// Whether new records are compressed where that saves space.
    package var compression = true
    /// The memory of the process, in which the system also caches the file (``PageCache``).
    package var memoryBytes = Int.max
    /// A ``LongRead`` without progress for this long is ended (`storage.reader-timeout`).
    package var readerTimeout: Duration = .seconds(30)

    package init(mapBytes: UInt64 = 64 << 30, maxReaders: UInt32 = 126) {
        self.mapBytes = mapBytes
        self.maxReaders = maxReaders
    }
}
