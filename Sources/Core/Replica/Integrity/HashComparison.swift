// The leader's side of the comparison of hashes.
//
// In each round the leader names its last log index, which no member has applied yet, and each member reports its hash
// directly after that entry. Most rounds compare only the running hash. A deep round reads every record, so it needs a
// reason: a compaction, the configured interval, members that share an origin, a shrink, a dispute, or a leader that
// has not compared the histories yet. Checksums find later damage, but not what a file held before it got them.

import MoonraftBase
import MoonraftRaftCore

/// The rounds of a leader, and what they have shown.
struct HashComparison {
    /// What the leader knows at a tick.
    struct Situation {
        var lastIndex: LogIndex
        var compactRevision: Int64
        var voters: [MemberID]
        /// The members that respond, know of no damage and have every committed entry, the leader included.
        var current: [MemberID]
        /// Whether the alarm `dispute` is active.
        var isDisputed = false
    }

    private struct Round {
        var request: HashRequest
        var situation: Situation
        var reports: HashVerdict.Reports = []
        /// A round is concluded for each member once.
        var outvoted: [MemberID] = []

        var isUnanimous: Bool { reports.allSatisfy { $0.report.hash == reports[0].report.hash } }

        func includes(_ members: [MemberID]) -> Bool {
            members.allSatisfy { id in reports.contains { $0.member == id } }
        }
    }

    /// Rounds of each depth for which late reports still count.
    private static let maxRounds = 10

    /// The members whose files were verified, and found equal to those of a majority.
    private(set) var verified: [MemberID] = []
    private var rounds: [Round] = []
    private var nextRound: Instant = .distantPast
    private var nextDeepRound: Instant = .distantPast
    private var deepRetries: Backoff
    private var agreedRound: UInt64 = 0
    private var isDisputeSettled = false

    // The reasons for a deep round.
    private var isVerificationWanted = false
    private var areOriginsShared = false
    private var hasComparedHistories = false
    private var comparedCompaction: Int64
    private var nextPeriodicRound: Instant
    private let configuration: ReplicaConfiguration

    init(_ configuration: ReplicaConfiguration, compactRevision: Int64, now: Instant) {
        self.configuration = configuration
        deepRetries = Backoff(first: configuration.electionTimeout * 2, max: configuration.electionTimeout * 600)
        comparedCompaction = compactRevision
        nextPeriodicRound = configuration.historyComparisonInterval.map { now + $0 } ?? .distantFuture
    }

    /// Forgets what belongs to one leader.
    mutating func leaderChanged() {
        rounds = []
        verified = []
        isVerificationWanted = false
        areOriginsShared = false
        agreedRound = 0
        isDisputeSettled = false
        nextDeepRound = .distantPast
        deepRetries.reset()
    }

    /// Asks for a round that verifies the members' files.
    ///
    /// - Returns: whether this is the first request for the present shrink.
    @discardableResult
    mutating func requestVerification() -> Bool { !exchange(&isVerificationWanted, with: true) && verified.isEmpty }

    /// A later shrink must verify the files again.
    mutating func forgetVerification() {
        isVerificationWanted = false
        verified = []
    }

    /// Whether a deep round has ended the dispute since the last call: a majority of independent copies agree.
    mutating func takeSettlement() -> Bool { exchange(&isDisputeSettled, with: false) }

    /// Starts a round if one is due.
    mutating func nextRequest(_ situation: Situation, now: Instant) -> HashRequest? {
        // Writes wait for the end of a dispute, so a member that has returned is asked at once.
        if situation.isDisputed, let last = rounds.last?.situation,
            !last.isDisputed || !situation.current.allSatisfy(last.current.contains)
        {
            deepRetries.reset()
            nextDeepRound = .distantPast
        }
        let depth = now >= nextDeepRound ? wantedDepth(situation, now: now) : .state
        guard depth > .state || now >= nextRound else { return nil }
        nextRound = now + configuration.hashComparisonInterval
        if depth > .state {
            nextDeepRound = now + deepRetries.next()
        }
        if rounds.count(where: { $0.request.depth == depth }) == Self.maxRounds,
            let oldest = rounds.firstIndex(where: { $0.request.depth == depth })
        {
            rounds.remove(at: oldest)
        }
        let request = HashRequest(
            round: now.nanoseconds, index: situation.lastIndex, depth: depth, agreedRound: agreedRound)
        rounds.append(Round(request: request, situation: situation))
        return request
    }

    private func wantedDepth(_ situation: Situation, now: Instant) -> HashRequest.Depth {
        guard situation.current.count > 1 else { return .state }
        if situation.isDisputed { return .history }
        if isVerificationWanted { return .file }
        if situation.compactRevision > comparedCompaction || now >= nextPeriodicRound { return .history }
        // Only all voters together can settle the other reasons.
        let areAllCurrent = situation.voters.allSatisfy(situation.current.contains)
        return areAllCurrent && (areOriginsShared || !hasComparedHistories) ? .history : .state
    }

    /// Adds a member's report. An outvoted member is named once in a round.
    mutating func add(_ report: HashReport, of member: MemberID, now: Instant) -> HashVerdict {
        guard let position = rounds.firstIndex(where: { $0.request.round == report.round }),
            !rounds[position].includes([member])
        else { return .open }
        rounds[position].reports.append((member, report))
        let round = rounds[position]
        if round.request.depth > .state {
            concludeDeep(round, now: now)
        } else if round.includes(round.situation.voters), round.request.agreedRound == agreedRound {
            // An earlier round would show the origins from before the last agreement.
            areOriginsShared = Set(round.reports.map(\.report.origin)).count < round.reports.count
        }
        // A member that has reported in the round before only lags a little, and is worth waiting for.
        let expected = round.situation.current + (rounds[..<position].last?.reports.map(\.member) ?? [])
        let verdict = HashVerdict(round.reports, voters: round.situation.voters, expected: expected)
        guard case .outvoted(let members) = verdict else { return verdict }
        rounds[position].outvoted = members
        return .outvoted(members.filter { !round.outvoted.contains($0) })
    }

    private mutating func concludeDeep(_ round: Round, now: Instant) {
        let voters = round.situation.voters
        if round.situation.isDisputed {
            // Copies of one copy must not become witnesses now, so this round counts for nothing else.
            isDisputeSettled = HashVerdict.hashOfIndependentMajority(round.reports, voters: voters) != nil
            hasComparedHistories = false
            return
        }
        if round.request.depth == .file, isVerificationWanted || !verified.isEmpty {
            let members = round.reports.map(\.member)
            verified = round.isUnanimous && members.count(where: voters.contains) > voters.count / 2 ? members : []
            // The plan asks again if it needs more members.
            if !verified.isEmpty { isVerificationWanted = false }
        }
        guard round.isUnanimous, round.includes(round.situation.current) else { return }
        comparedCompaction = max(comparedCompaction, round.situation.compactRevision)
        nextPeriodicRound = configuration.historyComparisonInterval.map { now + $0 } ?? .distantFuture
        deepRetries.reset()
        nextDeepRound = .distantPast
        guard round.includes(voters) else { return }
        hasComparedHistories = true
        areOriginsShared = false
        agreedRound = round.request.round
        // The next request tells the members that they are independent now.
        nextRound = .distantPast
    }
}

// Says who is right when the members' hashes differ.
//
// A snapshot copies the errors of its sender, so two members that agree may be one witness. Each database therefore names
// its origin, and a snapshot carries that name along. Only different origins count. A member becomes its own origin again
// once all voters have had the same history, because every later error is then its own.

/// The conclusion from the reports of one round.
enum HashVerdict: Equatable {
    /// The reports so far are equal, or too few.
    case open
    /// These members differ from a majority of independent copies.
    case outvoted([MemberID])
    /// Voters differ, and the voters that can report do not show which of them is right.
    case unclear

    typealias Reports = [(member: MemberID, report: HashReport)]

    /// - Parameter expected: the members that are able to report.
    init(_ reports: Reports, voters: [MemberID], expected: [MemberID]) {
        guard reports.contains(where: { $0.report.hash != reports[0].report.hash }) else {
            self = .open
            return
        }
        let hashes = reports.filter { voters.contains($0.member) }.map(\.report.hash)
        let doVotersDiffer = hashes.contains { $0 != hashes[0] }
        let hashOfAllVoters = hashes.count == voters.count && !doVotersDiffer ? hashes.first : nil
        if let right = hashOfAllVoters ?? Self.hashOfIndependentMajority(reports, voters: voters) {
            self = .outvoted(reports.filter { $0.report.hash != right }.map(\.member))
        } else {
            let isComplete = voters.filter(expected.contains).allSatisfy(reports.map(\.member).contains)
            self = doVotersDiffer && isComplete ? .unclear : .open
        }
    }

    static func hashOfIndependentMajority(_ reports: Reports, voters: [MemberID]) -> UInt64? {
        let votes = reports.filter { voters.contains($0.member) }.map(\.report)
        return votes.map(\.hash).first { hash in
            Set(votes.filter { $0.hash == hash }.map(\.origin)).count > voters.count / 2
        }
    }
}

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
