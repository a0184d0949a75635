import MoonraftBase
import MoonraftMVCC

/// What a member knows about damage to its own database.
struct DatabaseHealth {
    private struct Repair {
        var since: Instant
        /// When to ask the leader for a snapshot again.
        var nextRequest: Instant = .distantPast
        /// When the operator was last told that the repair has not finished.
        var reportedAt: Instant?
    }

    /// The maximum number of damaged records that a sole voter names in its log.
    private static let maxReportedRecords = 1_000
    /// Election timeouts before the operator hears of an unfinished repair, and between two such reports.
    private static let reportDelays: (first: Int, later: Int) = (10, 60)

    /// Whether the database of a sole voter is damaged. It has nobody to ask, and serves the intact records.
    private(set) var isUnrepairable = false
    private var repair: Repair?
    private var reportedRecords: Set<Revision> = []
    private let electionTimeout: Duration

    init(electionTimeout: Duration) { self.electionTimeout = electionTimeout }

    var isRepairing: Bool { repair != nil }
    var isDamaged: Bool { isRepairing || isUnrepairable }

    /// The damaged records that the operator has not been told of.
    mutating func unreported(_ revisions: [Revision]) -> [Revision] {
        let room = Self.maxReportedRecords - reportedRecords.count
        let new = Array(revisions.filter { !reportedRecords.contains($0) }.prefix(room))
        reportedRecords.formUnion(new)
        return new
    }

    mutating func beginRepair(now: Instant) {
        precondition(repair == nil, "a second repair begins at \(now.uptime)")
        repair = Repair(since: now)
    }

    mutating func markUnrepairable() { isUnrepairable = true }

    /// Whether to ask the leader for a snapshot now. A member asks once in each election timeout.
    mutating func takeRequest(now: Instant) -> Bool {
        guard let due = repair?.nextRequest, now >= due else { return false }
        repair?.nextRequest = now + electionTimeout
        return true
    }

    mutating func leaderChanged() { repair?.nextRequest = .distantPast }

    /// How long the repair has taken, if the operator should be told now.
    mutating func takeOverdueReport(now: Instant) -> Duration? {
        guard let repair else { return nil }
        let delay = repair.reportedAt == nil ? Self.reportDelays.first : Self.reportDelays.later
        guard now - (repair.reportedAt ?? repair.since) >= electionTimeout * delay else { return nil }
        self.repair?.reportedAt = now
        return now - repair.since
    }

    /// The database is intact again.
    ///
    /// - Returns: how long the repair has taken; nil if there was none.
    @discardableResult
    mutating func markIntact(now: Instant) -> Duration? {
        isUnrepairable = false
        reportedRecords = []
        return repair.take().map { now - $0.since }
    }
}
