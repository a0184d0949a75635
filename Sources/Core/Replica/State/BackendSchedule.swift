import MoonraftBase
import MoonraftRaftCore

/// Tracks what the store in memory holds and the backend on disk does not have yet.
struct BackendSchedule {
    /// Entries applied and bytes written since the last freeze.
    private(set) var unfrozenEntries = 0
    private(set) var unfrozenBytes = 0
    /// Bytes handed to the backend but not yet committed.
    private(set) var frozenBytes = 0
    /// When the commit in progress began; nil if there is none.
    private(set) var committingSince: Instant?
    /// Whether the commit in progress deletes records.
    private(set) var isCommittingDeletions = false
    var nextCommit: Instant = .distantPast
    /// The backend holds everything up to this index.
    var releasedIndex: LogIndex

    var isCompacting = false
    /// The compaction that is reported to the operator once its records are deleted.
    var compaction: ActiveCompaction?
    var nextCompactionStep: Instant = .distantPast
    /// Until then the next step gives way to late writes, unless ``entriesSinceCompactionStep`` shows that it would fall behind them.
    var compactionGivesWayUntil: Instant = .distantPast
    var entriesSinceCompactionStep = 0
    /// Waiters for a physical compaction whose records are not all deleted yet.
    var compactionWaiters: [PendingResponse] = []
    /// Waiters that need everything applied so far in the backend.
    var commitWaiters: [PendingResponse] = []
    /// Waiters whose deletions or state are in the commit in progress.
    var committingWaiters: [PendingResponse] = []

    var isCommitting: Bool { committingSince != nil }
    var pendingBytes: Int { unfrozenBytes + frozenBytes }

    mutating func applied(bytes: Int) {
        unfrozenEntries += 1
        entriesSinceCompactionStep &+= 1
        unfrozenBytes += bytes
    }

    mutating func frozen(withDeletions: Bool, now: Instant) {
        isCommittingDeletions = withDeletions
        frozenBytes = unfrozenBytes
        unfrozenBytes = 0
        unfrozenEntries = 0
        committingSince = now
    }

    mutating func committed() {
        frozenBytes = 0
        committingSince = nil
        isCommittingDeletions = false
    }

    /// A snapshot has replaced the state, so nothing in memory waits for a commit any more.
    mutating func restarted(at index: LogIndex) {
        unfrozenEntries = 0
        unfrozenBytes = 0
        releasedIndex = index
        isCompacting = true
    }
}

/// A compaction whose records are not all deleted from the backend yet.
struct ActiveCompaction {
    var revision: Int64
    var by: Requester
    var since: Instant
    /// How many compactions this one stands for. A later compaction replaces an unfinished earlier one.
    var requests = 1
    var records = 0
    /// The commit in progress contains the last deletions.
    var isCommitting = false
}
