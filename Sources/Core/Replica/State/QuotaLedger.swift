import DequeModule
import MoonraftRaftCore
import MoonraftStateMachine

/// The quota cost of the entries that a leader has appended but not applied.
struct QuotaLedger {
    /// The term of this leadership.
    private(set) var term: Term = 0
    private(set) var unappliedCost: Int64 = 0
    /// One element for each batch, ascending by the index of its last entry. The unapplied log limits their number.
    private var charges = Deque<(index: LogIndex, cost: Int64)>()

    init(term: Term = 0) { self.term = term }

    /// A new leader inherits the unapplied entries of its predecessors.
    init(_ raft: RaftCore, _ machine: StateMachine) {
        term = raft.term
        for index in stride(from: machine.appliedIndex + 1, through: raft.lastIndex, by: 1) {
            guard let entry = raft.log.entry(at: index), entry.kind == .normal else { continue }
            charge(QuotaCost.entry(entry.data, store: machine.store), through: index)
        }
    }

    mutating func charge(_ cost: Int64, through index: LogIndex) {
        if cost == 0 { return }
        charges.append((index, cost))
        unappliedCost += cost
    }

    mutating func release(through applied: LogIndex) {
        while let first = charges.first, first.index <= applied {
            unappliedCost -= first.cost
            charges.removeFirst()
        }
    }
}

/// The leader's decision about a batch of commands.
struct SpaceDecision {
    /// Positions in the batch of the commands that must not be appended now, ascending.
    var postponed: [Int] = []
    /// Whether those commands are rejected instead, because the disks are full.
    var isDiskFull = false
    /// The cost of the other commands. Charge it to `quotaLedger` once they are in the log.
    var cost: Int64 = 0

    /// The elements of the batch that may be appended.
    func admitted<Element>(of batch: [Element]) -> [Element] {
        if postponed.isEmpty { return batch }
        let skipped = Set(postponed)
        return batch.indices.filter { !skipped.contains($0) }.map { batch[$0] }
    }
}

/// The space that a leader has for further writes.
struct QuotaBudget {
    enum Verdict {
        case fits
        /// The write may fit once earlier writes have been measured, or a compaction has ended.
        case uncertain
        case full
        /// No quorum has room on its disks. That needs no alarm.
        case diskFull
    }

    /// The leader's limit is this fraction above its quota. The databases of the members differ a little in size, and
    /// the member that receives a write should normally be the one that rejects it.
    static let marginDivisor: Int64 = 16
    /// A record can take twice its size in the database, for example if it is slightly larger than half a page.
    private static let worstGrowth: Int64 = 2

    private let freeBytes: Int64
    private let isCompacting: Bool
    private let disk: DiskPressure
    private var unmeasuredBytes: Int64

    /// - Parameters:
    ///   - measuredBytes: the bytes in use after the last commit of the backend.
    ///   - unmeasuredBytes: the cost of the writes that were appended or applied since.
    init(quotaBytes: Int64?, measuredBytes: Int64, unmeasuredBytes: Int64, isCompacting: Bool, disk: DiskPressure) {
        freeBytes = if let quotaBytes { quotaBytes &+ quotaBytes / Self.marginDivisor &- measuredBytes } else { .max }
        self.disk = disk
        self.unmeasuredBytes = unmeasuredBytes
        self.isCompacting = isCompacting
    }

    /// Takes the space for a write if it fits.
    mutating func claim(_ cost: Int64) -> Verdict {
        if cost == 0 { return .fits }
        if disk.rejectsWrites { return .diskFull }
        // The headroom of the disk takes the last write. So a write of any size either fits, or finds the disk full.
        if disk.room.isFull || unmeasuredBytes > disk.room.maxUnmeasuredBytes { return .uncertain }
        // Only a measurement justifies an alarm. Unmeasured writes may fail, or need less space than their cost.
        if cost > freeBytes { return isCompacting ? .uncertain : .full }
        if Self.worstGrowth * unmeasuredBytes + cost > freeBytes { return .uncertain }
        unmeasuredBytes += cost
        return .fits
    }
}
