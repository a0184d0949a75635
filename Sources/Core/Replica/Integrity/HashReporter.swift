import MoonraftBase
import MoonraftRaftCore

/// A hash of the history that the host must compute.
package struct HistoryHashJob: Sendable, Equatable {
    /// The hash covers the records from `compactRevision` to `revision`.
    package let revision: Int64
    package let compactRevision: Int64
    /// Whether the host must also verify the whole database, and find it intact, before it reports the hash.
    package let verifiesFile: Bool
    fileprivate let report: HashReport
    fileprivate let database: UInt64
}

/// A member's side of the comparison of hashes.
struct HashReporter {
    enum Step: Equatable {
        case report(HashReport)
        case compute(HistoryHashJob)
    }

    /// The request that waits for its entry.
    private var pending: HashRequest?
    /// The last deep round in which the present database has taken part.
    private var deepRound: UInt64?
    /// Counts the databases of this process. A hash of an earlier one must not be reported.
    private var database: UInt64 = 0

    /// The entry after which `respond` must be called; nil if no request waits.
    var awaitedIndex: LogIndex? { pending?.index }

    /// A member that lags keeps the older request. Otherwise it might never reach the index of any.
    mutating func receive(_ request: HashRequest, appliedIndex: LogIndex) {
        guard request.index >= appliedIndex, pending.map({ request.depth > $0.depth }) ?? true else { return }
        pending = request
    }

    /// Whether the request says that this database had the same history as all voters.
    func isConfirmed(by request: HashRequest) -> Bool { request.agreedRound == deepRound }

    /// Responds to the request that waits. Call it directly after its entry has been applied.
    mutating func respond(runningHash: UInt32, origin: MemberID, revision: Int64, compactRevision: Int64) -> Step? {
        guard let request = pending.take() else { return nil }
        let report = HashReport(round: request.round, hash: UInt64(runningHash), origin: origin)
        if request.depth == .state { return .report(report) }
        return .compute(
            HistoryHashJob(
                revision: revision, compactRevision: compactRevision, verifiesFile: request.depth == .file,
                report: report,
                database: database))
    }

    /// The report for a finished job; nil if the database has been replaced meanwhile.
    mutating func finish(_ job: HistoryHashJob, hash: UInt32) -> HashReport? {
        guard job.database == database else { return nil }
        deepRound = job.report.round
        var report = job.report
        report.hash |= UInt64(hash) << 32
        return report
    }

    mutating func leaderChanged() { pending = nil }

    /// The database is damaged, or a snapshot has replaced it.
    mutating func databaseChanged() {
        pending = nil
        deepRound = nil
        database &+= 1
    }
}
