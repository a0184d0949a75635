import MoonraftBase
import MoonraftRaftCore
import MoonraftStorage

/// Tracks what the store in memory holds and the backend on disk does not have yet. It decides when a commit or a step of a
/// compaction is due, and which requests a commit completes.
struct BackendSchedule {
    /// What has reached the backend.
    struct Completion {
        var waiters: [CommitWaiter]
        /// The report about a compaction whose records are all deleted.
        var logEvent: NodeLogEvent?
    }

    /// A compaction whose records are not all deleted from the backend yet.
    private struct Compaction {
        var revision: Int64
        var by: Requester
        let since: Instant
        /// How many compactions this one stands for. A later compaction replaces an unfinished earlier one.
        var requests = 0
        var records = 0
        /// The commit in progress contains the last deletions.
        var isCommitting = false
    }

    /// What the log writes for an entry beside its payload, at most: its header and padding, and a record of the commit index.
    static var logBytesPerEntry: Int { 96 }

    private let configuration: ReplicaConfiguration
    /// Entries applied and bytes written since the last freeze.
    private var unfrozenEntries = 0
    private var unfrozenBytes = 0
    /// Bytes handed to the backend but not yet committed.
    private var frozenBytes = 0
    /// The memory that deletes have needed, which is several times their bytes.
    private var unfrozenDeleteBytes = 0
    private var frozenDeleteBytes = 0
    /// When the commit in progress began; nil if there is none.
    private(set) var committingSince: Instant?
    /// Whether the commit in progress deletes records.
    private(set) var isCommittingDeletions = false
    private var nextCommit: Instant = .distantPast
    /// The backend holds everything up to this index.
    private(set) var releasedIndex: LogIndex
    /// The growth of the log on disk since it was last cut back to the log in memory.
    private var logGrowthBytes = 0

    private(set) var isCompacting: Bool
    private var compaction: Compaction?
    private var compactionPausesUntil: Instant = .distantPast
    /// Until then the next step gives way to late writes, unless it would fall behind them.
    private var compactionGivesWayUntil: Instant = .distantPast
    private var entriesSinceCompactionStep = 0

    /// Waiters for a physical compaction whose records are not all deleted yet.
    private var compactionWaiters: [CommitWaiter] = []
    /// Waiters that need everything applied so far in the backend.
    private var commitWaiters: [CommitWaiter] = []
    /// Waiters whose deletions or state are in the commit in progress.
    private var committingWaiters: [CommitWaiter] = []

    init(_ configuration: ReplicaConfiguration, appliedIndex: LogIndex, isCompacting: Bool) {
        self.configuration = configuration
        releasedIndex = appliedIndex
        self.isCompacting = isCompacting
    }

    var isCommitting: Bool { committingSince != nil }
    var pendingBytes: Int { unfrozenBytes + frozenBytes }
    var isBacklogFull: Bool { pendingBytes > configuration.maxPendingBytes || isFullOfDeletes }
    /// The size of a delete in the log says nothing about its memory, so no limit on entries bounds that. And a member that
    /// catches up or replays its log meets deletes together that have arrived one by one.
    var isFullOfDeletes: Bool { unfrozenDeleteBytes + frozenDeleteBytes > configuration.maxPendingDeleteBytes }

    // MARK: What is due

    // Every turn asks these. They are `mutating` only to avoid copying the whole value out of the replica.

    mutating func nextWake(pendingDeletions: Int) -> Instant {
        if isBatch(pendingDeletions) { return isCommitting ? .distantFuture : .distantPast }
        let step = isCompacting ? nextCompactionStep() : .distantFuture
        guard !isCommitting, unfrozenEntries > 0 || !commitWaiters.isEmpty else { return step }
        return min(step, nextCommit)
    }

    mutating func isCompactionStepDue(pendingDeletions: Int, now: Instant) -> Bool {
        isCompacting && now >= nextCompactionStep() && !isBatch(pendingDeletions)
    }

    /// Whether a compaction must wait for the backend. Each deletion can rewrite a page of the database, which the
    /// backend holds in memory until it commits. A large commit would also delay the log's writes to the disk. Under
    /// load the batch grows, so that a compaction deletes faster than clients write.
    private mutating func isBatch(_ deletions: Int) -> Bool {
        deletions >= max(configuration.compactionBatch, 2 * min(unfrozenEntries, configuration.backendBatchRecords))
    }

    /// A compaction must delete at least twice as fast as clients write, however late their writes are.
    private mutating func nextCompactionStep() -> Instant {
        entriesSinceCompactionStep >= configuration.compactionBatch / 2
            ? compactionPausesUntil : max(compactionPausesUntil, compactionGivesWayUntil)
    }

    /// Whether to commit now. If so, the next interval begins.
    mutating func takeDueCommit(pendingDeletions: Int, now: Instant) -> Bool {
        guard !isCommitting,
            now >= nextCommit || isBatch(pendingDeletions) || unfrozenEntries >= configuration.backendBatchRecords
                || unfrozenBytes >= configuration.backendBatchBytes
        else { return false }
        nextCommit = now + configuration.backendInterval
        return true
    }

    // MARK: Commits

    mutating func applied(bytes: Int) {
        unfrozenEntries += 1
        entriesSinceCompactionStep &+= 1
        unfrozenBytes += bytes
    }

    mutating func deleted(needing bytes: Int) {
        unfrozenDeleteBytes += bytes
        if isFullOfDeletes { requestCommit() }
    }

    /// Makes the next commit due at once.
    mutating func requestCommit() { nextCommit = .distantPast }

    /// Holds a request until the next commit has ended. The one in progress may not hold everything applied.
    ///
    /// - Returns: false if too many requests wait.
    mutating func holdUntilCommitted(_ waiter: CommitWaiter) -> Bool {
        guard commitWaiters.count < configuration.maxCommitWaiters else { return false }
        commitWaiters.append(waiter)
        requestCommit()
        return true
    }

    mutating func beginCommit(deletions: Int, now: Instant) {
        precondition(!isCommitting, "a commit begins while one of \(frozenBytes) bytes is in progress")
        committingSince = now
        isCommittingDeletions = deletions > 0
        frozenBytes = exchange(&unfrozenBytes, with: 0)
        frozenDeleteBytes = exchange(&unfrozenDeleteBytes, with: 0)
        unfrozenEntries = 0
        compaction?.records += deletions
        if !isCompacting { compaction?.isCommitting = true }
        let covered = takeCoveredWaiters()
        committingWaiters += covered
    }

    /// The wait for the log does not count against the backend.
    mutating func commitHandedOut(now: Instant) { committingSince = now }

    /// Takes the place of a commit if the backend already has everything.
    mutating func skipCommit(now: Instant) -> Completion {
        Completion(waiters: takeCoveredWaiters(), logEvent: isCompacting ? nil : endCompaction(now: now))
    }

    mutating func committed(now: Instant) -> Completion {
        endCommit()
        let logEvent = compaction?.isCommitting == true ? endCompaction(now: now) : nil
        return Completion(waiters: exchange(&committingWaiters, with: []), logEvent: logEvent)
    }

    /// Ends the commit in progress without completing its waiters.
    mutating func endCommit() {
        frozenBytes = 0
        frozenDeleteBytes = 0
        committingSince = nil
        isCommittingDeletions = false
    }

    mutating func logGrew(bytes: Int) { logGrowthBytes &+= bytes }

    /// What the log may delete now that the backend holds `applied`; nil if the last release is too recent.
    ///
    /// A number of entries does not limit their bytes. So after `maxLogGrowthBytes`, the log on disk is cut back to the log
    /// in memory. That one has a limit in bytes, and holds everything that followers and a consumer can still get.
    ///
    /// - Parameter compactedIndex: the entry before the first one in memory. It stays, because recovery needs its term.
    mutating func releaseLog(
        through applied: WALSnapshot, commitIndex: LogIndex, compactedIndex: LogIndex
    ) -> LogRelease? {
        let isTooLarge = logGrowthBytes >= configuration.maxLogGrowthBytes
        guard isTooLarge || applied.index >= releasedIndex &+ configuration.snapshotCount else { return nil }
        releasedIndex = applied.index
        var keepFrom = applied.index > configuration.catchUpEntries ? applied.index - configuration.catchUpEntries : 1
        if isTooLarge {
            logGrowthBytes = 0
            keepFrom = max(keepFrom, min(compactedIndex, applied.index))
        }
        return LogRelease(applied: applied, keepFrom: keepFrom, commit: commitIndex)
    }

    /// A snapshot has replaced the state, so nothing in memory waits for a commit any more.
    ///
    /// - Returns: the requests that waited for a compaction of the old state.
    mutating func restart(at index: LogIndex) -> [CommitWaiter] {
        unfrozenEntries = 0
        unfrozenBytes = 0
        unfrozenDeleteBytes = 0
        releasedIndex = index
        isCompacting = true
        return exchange(&compactionWaiters, with: [])
    }

    mutating func takeAllWaiters() -> [CommitWaiter] {
        exchange(&committingWaiters, with: []) + exchange(&compactionWaiters, with: [])
            + exchange(&commitWaiters, with: [])
    }

    /// The waiters that a commit of the present state completes.
    private mutating func takeCoveredWaiters() -> [CommitWaiter] {
        let compacted = isCompacting ? [] : exchange(&compactionWaiters, with: [])
        return compacted + exchange(&commitWaiters, with: [])
    }

    // MARK: Compactions

    mutating func beginCompaction() { isCompacting = true }

    /// Reports the compaction to the operator once its records are deleted.
    mutating func reportWhenCompacted(revision: Int64, by requester: Requester, now: Instant) {
        var latest = compaction ?? Compaction(revision: revision, by: requester, since: now)
        latest.revision = revision
        latest.by = requester
        latest.requests += 1
        latest.isCommitting = false
        compaction = latest
    }

    mutating func holdUntilCompacted(_ waiter: CommitWaiter) { compactionWaiters.append(waiter) }

    /// - Parameter isScanning: whether the compaction only looks for records so far, which needs no pause.
    mutating func compactionStepped(hasMore: Bool, isScanning: Bool, now: Instant) {
        precondition(isCompacting, "a step without a compaction at \(now.uptime)")
        entriesSinceCompactionStep = 0
        if !hasMore {
            isCompacting = false
            if !compactionWaiters.isEmpty { requestCommit() }
        } else if !isScanning {
            compactionPausesUntil = now + configuration.compactionPause
        }
    }

    mutating func slowDownCompaction(by factor: Double, now: Instant) {
        compactionGivesWayUntil = max(now, compactionPausesUntil) + configuration.compactionPause * factor
    }

    private mutating func endCompaction(now: Instant) -> NodeLogEvent? {
        guard let done = compaction.take() else { return nil }
        return .compacted(
            revision: done.revision, records: done.records, requests: done.requests, took: now - done.since, by: done.by
        )
    }
}

/// Measures whether a leader's entries are committed quickly. Only then may new entries wait for earlier ones
/// (`ReplicationPolicy.gathersEntries`). Over a slow network or with slow disks they must be pipelined.
struct CommitPacer {
    /// One quick commit is remembered this long. Under load most commits are slower, and batching helps most there.
    private static let memory: Duration = .seconds(1)

    /// The entry that is being measured, and when it was handed out.
    private var measured: (index: LogIndex, since: Instant)?
    private var quickUntil: Instant = .distantPast
    /// The longest time that a measured entry has taken since ``takeLatency()``.
    private var latency: Duration?
    /// The time that the last measured entry has taken.
    private var lastLatency = Duration.zero

    /// How long a commit takes now.
    func commitTime(now: Instant) -> Duration { max(lastLatency, waited(now: now) ?? .zero) }

    mutating func takeLatency() -> Duration? { latency.take() }

    /// How long the measured entry has been waiting for its commit; nil if there is none.
    func waited(now: Instant) -> Duration? { measured.map { now - $0.since } }

    mutating func handedOut(_ index: LogIndex, now: Instant) {
        if measured == nil { measured = (index, now) }
    }

    /// Whether a recent commit took less than `limit`.
    mutating func isQuick(commit: LogIndex, limit: Duration, now: Instant) -> Bool {
        if let (index, since) = measured, commit >= index {
            if now - since < limit { quickUntil = now + Self.memory }
            lastLatency = now - since
            latency = max(latency ?? .zero, lastLatency)
            measured = nil
        }
        return now < quickUntil
    }
}

/// How much a member stores, and for how long. An operator can change it while the member runs.
package struct StoragePolicy: Sendable {
    /// As `StateMachineConfiguration.quotaBytes`.
    package var quotaBytes: Int64 = 0
    package var autoCompaction = AutoCompaction.off
    package var quotaCompaction = QuotaCompaction()
    /// Whether the log keeps applied entries until a consumer has them.
    package var retainsEntries = false

    package init() {}
}
