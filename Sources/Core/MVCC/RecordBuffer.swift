import DequeModule

/// All records in memory: released ones that are kept for a while, frozen ones that the backend is committing, and
/// the active run to which `put` and `delete` append. Guarded by the store's lock.
///
/// Together the runs contain every record from `oldestMain` on, in ascending order and without gaps.
final class RecordBuffer {
    /// Rare writes make a run each. Without this limit they would fill the memory for recent records over hours, and
    /// lookups would search hundreds of runs.
    private static let maxRecentRuns = 16

    private let configuration: MVCCConfiguration
    private(set) var active: PendingRecords
    /// Frozen runs that have not been released, oldest first.
    private var frozen: Deque<PendingRecords> = []
    /// Released runs, oldest first.
    private var recent: Deque<PendingRecords> = []
    private var recentBytes = 0
    /// All runs in ascending order without reference counting, for lookups.
    private var row: UnsafeMutablePointer<Unmanaged<PendingRecords>>
    private var rowCapacity = 16
    private var rowCount = 0
    /// The main revision of the first record in memory; `Int64.max` when there is none.
    private(set) var oldestMain = Int64.max

    init(_ configuration: MVCCConfiguration) {
        self.configuration = configuration
        active = Self.run(configuration)
        row = .allocate(capacity: rowCapacity)
        rebuildRow()
    }

    deinit { row.deallocate() }

    static func run(_ configuration: MVCCConfiguration) -> PendingRecords {
        PendingRecords(
            chunkBytes: configuration.recordChunkBytes,
            maxChunkBytes: configuration.maxRecordChunkBytes)
    }

    /// Bytes of records that are not committed to the backend.
    var pendingBytes: Int { frozen.reduce(active.recordBytes) { $0 + $1.recordBytes } }
    /// Memory used, including recent records.
    var memoryBytes: Int { frozen.reduce(active.reservedBytes + recentBytes) { $0 + $1.reservedBytes } }

    @inline(__always) func append(
        _ revision: Revision, isTombstone: Bool, length: Int, author: [UInt8] = []
    ) -> UnsafeMutableRawPointer {
        if oldestMain == .max { oldestMain = revision.main }
        return active.append(revision, isTombstone: isTombstone, length: length, author: author)
    }

    /// The first record in memory. Records of one revision can be in different runs if they came from another cluster, so
    /// the ones before it may have left memory.
    var oldest: Revision {
        for position in 0..<rowCount {
            let run = row[position].takeUnretainedValue()
            if run.count > 0 { return run.items[0].revision }
        }
        return Revision(main: .max, sub: 0)
    }

    /// The record at exactly this revision; nil when it is not in memory.
    @inline(__always) func find(_ revision: Revision) -> UnsafeRawBufferPointer? {
        if revision.main < oldestMain { return nil }
        var position = rowCount &- 1
        while position >= 0 {
            let hit: UnsafeRawBufferPointer?? = row[position]._withUnsafeGuaranteedRef { run in
                if run.count == 0 || revision < run.items[0].revision { return nil }
                return .some(run.find(revision))
            }
            if let hit { return hit }
            position &-= 1
        }
        return nil
    }

    /// Visits the records in memory with a revision >= `from` in ascending order, until `body` returns false.
    func scan(
        from: Revision, _ body: (Revision, _ isTombstone: Bool, UnsafeRawBufferPointer) -> Bool
    ) {
        for position in 0..<rowCount {
            let run = row[position].takeUnretainedValue()
            if run.count == 0 || run.items[run.count - 1].revision < from { continue }
            for item in run.lowerBound(from)..<run.count {
                let found = run.items[item]
                if !body(found.revision, found.isTombstone, found.record) { return }
            }
        }
    }

    /// Returns the records written since the last freeze; nil when there are none.
    func freeze() -> PendingRecords? {
        if active.count == 0 { return nil }
        let run = active
        frozen.append(run)
        active = Self.run(configuration)
        rebuildRow()
        return run
    }

    /// Call it when the backend has committed `run`, so that readers can find the records there.
    func release(_ run: PendingRecords) {
        guard let first = frozen.first, first === run else {
            preconditionFailure("released out of order: \(frozen.count) frozen runs")
        }
        frozen.removeFirst()
        recent.append(run)
        recentBytes += run.reservedBytes
        while recentBytes > configuration.recentRecordBytes || recent.count > Self.maxRecentRuns,
            let oldest = recent.first
        {
            recentBytes -= oldest.reservedBytes
            recent.removeFirst()
        }
        rebuildRow()
    }

    private func rebuildRow() {
        let runs = recent + frozen + [active]
        if runs.count > rowCapacity {
            row.deallocate()
            rowCapacity = runs.count * 2
            row = .allocate(capacity: rowCapacity)
        }
        for (position, run) in runs.enumerated() {
            (row + position).initialize(to: Unmanaged.passUnretained(run))
        }
        rowCount = runs.count
        oldestMain = runs.first { $0.count > 0 }.map { $0.items[0].main } ?? .max
    }
}
