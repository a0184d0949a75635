import MoonraftBase
import MoonraftMVCC
import MoonraftRaftCore

/// What a member knows about damage to its database and its log, and what follows from it. It ensures that the hash of a
/// damaged or replaced database never counts for a majority.
struct Integrity {
    /// What a member does about damage to its database.
    enum Reaction: Equatable {
        /// The repair has begun before, or a sole voter goes on serving the intact records.
        case proceed
        /// Stop applying, and ask the leader for a snapshot.
        case halt
        case exit(reason: String)
    }

    /// When all members are up, they normally have a leader after this many election timeouts.
    private static let usualElectionTimeouts = 5

    /// The leader's side of the comparison. It keeps its own state private.
    var comparison: HashComparison
    private var health: DatabaseHealth
    private var reporter = HashReporter()
    /// The leader's reports to itself, until the next tick.
    private var ownReports: [HashReport] = []
    private let lastIndexAtStart: LogIndex
    /// Set while the log may lack entries that this member has acknowledged (RaftCore+Repair.swift).
    private var logRepair: (since: Instant, hasReportedWait: Bool)?
    private let electionTimeout: Duration

    init(_ configuration: ReplicaConfiguration, lastIndex: LogIndex, compactRevision: Int64, now: Instant) {
        comparison = HashComparison(configuration, compactRevision: compactRevision, now: now)
        health = DatabaseHealth(electionTimeout: configuration.electionTimeout)
        lastIndexAtStart = lastIndex
        electionTimeout = configuration.electionTimeout
    }

    mutating func leaderChanged() {
        health.leaderChanged()
        comparison.leaderChanged()
        reporter.leaderChanged()
    }

    // MARK: The database

    @inline(__always) var isRepairing: Bool { health.isRepairing }
    @inline(__always) var isDamaged: Bool { health.isDamaged }
    var isUnrepairable: Bool { health.isUnrepairable }

    /// Whether an earlier run may have applied this entry.
    func mayBeReplay(_ index: LogIndex) -> Bool { index <= lastIndexAtStart }

    /// - Parameter keys: finds the keys of damaged records.
    /// - Returns: the reaction, and what the operator has not been told yet.
    mutating func found(
        _ damage: Damage, isSoleVoter: Bool, now: Instant, keys: (Set<Revision>) -> [Revision: [UInt8]]
    ) -> (reaction: Reaction, logEvents: [NodeLogEvent]) {
        if isRepairing { return (.proceed, []) }
        if isSoleVoter, case .failedCommit(let reason) = damage { return (.exit(reason: reason), []) }
        let logEvents = report(damage, isRepairable: !isSoleVoter, keys: keys)
        if isSoleVoter {
            health.markUnrepairable()
            return (.proceed, logEvents)
        }
        health.beginRepair(now: now)
        reporter.databaseChanged()
        return (.halt, logEvents)
    }

    private mutating func report(_ damage: Damage, isRepairable: Bool, keys: (Set<Revision>) -> [Revision: [UInt8]])
        -> [NodeLogEvent]
    {
        switch damage {
        case .records(let revisions):
            let new = health.unreported(revisions)
            if new.isEmpty { return [] }
            let found = keys(Set(new))
            return new.map { .recordDamaged(revision: $0.main, key: found[$0], isRepairable: isRepairable) }
        case .file(let reason), .failedCommit(let reason):
            return isUnrepairable ? [] : [.databaseDamaged(reason: reason, isRepairable: isRepairable)]
        }
    }

    /// The scrub has read the whole file without finding damage. On a sole voter, a compaction may have deleted it.
    ///
    /// - Returns: whether known damage is gone.
    mutating func foundNoDamage(now: Instant) -> Bool {
        guard isUnrepairable, !isRepairing else { return false }
        health.markIntact(now: now)
        return true
    }

    /// Whether to ask the leader for a snapshot now.
    mutating func takeRepairRequest(now: Instant) -> Bool { health.takeRequest(now: now) }

    /// How long the repair has taken, if the operator should be told now.
    mutating func takeOverdueReport(now: Instant) -> Duration? { health.takeOverdueReport(now: now) }

    /// - Returns: how long the repair has taken; nil if there was none.
    mutating func snapshotInstalled(now: Instant) -> Duration? {
        reporter.databaseChanged()
        return health.markIntact(now: now)
    }

    // MARK: This member's hashes

    /// Whether the leader wants a hash directly after this entry.
    @inline(__always) func isHashDue(after index: LogIndex) -> Bool { reporter.awaitedIndex == index }

    /// - Returns: whether the request says that this database had the same history as all voters.
    mutating func receive(_ request: HashRequest, appliedIndex: LogIndex) -> Bool {
        precondition(!isRepairing, "a member under repair takes part in round \(request.round)")
        reporter.receive(request, appliedIndex: appliedIndex)
        return reporter.isConfirmed(by: request)
    }

    mutating func hash(runningHash: UInt32, origin: MemberID, revision: Int64, compactRevision: Int64) -> HashReporter
        .Step?
    {
        let step = reporter.respond(
            runningHash: runningHash, origin: origin, revision: revision, compactRevision: compactRevision)
        if case .report = step, isDamaged { return nil }
        return step
    }

    mutating func finish(_ job: HistoryHashJob, hash: UInt32) -> HashReport? {
        let report = reporter.finish(job, hash: hash)
        return isDamaged ? nil : report
    }

    /// The leader's own report waits for the next tick, because a comparison can halt it in the middle of a batch.
    mutating func keepOwnReport(_ report: HashReport) {
        precondition(!isDamaged, "a damaged member reports a hash in round \(report.round)")
        ownReports.append(report)
    }

    mutating func takeOwnReports() -> [HashReport] { exchange(&ownReports, with: []) }

    // MARK: The log

    /// Runs at each tick, and returns what the operator should know about the repair of the log.
    ///
    /// - Parameter awaited: the voters without which no leader can be elected; empty if there is a leader.
    mutating func followLogRepair(isLogIncomplete: Bool, awaited: [MemberName], now: Instant) -> NodeLogEvent? {
        guard isLogIncomplete else { return logRepair.take().map { .logRepaired(took: now - $0.since) } }
        let repair = logRepair ?? (since: now, hasReportedWait: false)
        logRepair = repair
        guard !repair.hasReportedWait, !awaited.isEmpty,
            now - repair.since >= electionTimeout * Self.usualElectionTimeouts
        else { return nil }
        logRepair?.hasReportedWait = true
        return .logRepairWaits(for: awaited)
    }
}

/// The leader's record of the members that have asked for a repair.
struct RepairRequests {
    /// The members that have asked, and when they last did.
    private var halted: [(id: MemberID, at: Instant)] = []
    /// The members that got a snapshot, and when each may get the next one; `.distantFuture` during the transfer.
    private var nextSnapshot: [MemberID: Instant] = [:]

    var isTransferring: Bool { nextSnapshot.values.contains(.distantFuture) }

    mutating func received(from peer: MemberID, now: Instant) {
        halted.removeAll { $0.id == peer }
        halted.append((peer, now))
    }

    /// Whether a transfer to the member may begin. If so, it counts as begun.
    mutating func beginTransfer(to peer: MemberID, now: Instant) -> Bool {
        guard now >= nextSnapshot[peer] ?? .distantPast else { return false }
        nextSnapshot[peer] = .distantFuture
        return true
    }

    mutating func transferEnded(to peer: MemberID, nextAt: Instant) {
        if nextSnapshot[peer] != nil { nextSnapshot[peer] = nextAt }
    }

    /// Forgets and returns the members that have not asked since `deadline`.
    mutating func takeRepaired(silentSince deadline: Instant) -> [MemberID] {
        let repaired = halted.filter { $0.at < deadline }.map(\.id)
        halted.removeAll { $0.at < deadline }
        return repaired
    }
}
