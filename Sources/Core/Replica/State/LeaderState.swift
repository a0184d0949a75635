import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

/// What a member knows only as the leader. It is replaced whenever Raft reports a new role, term or leader.
///
/// A follower has an idle value instead of none, because Raft accepts proposals before it reports that it has won.
struct LeaderState {
    /// How an activation of plugins ends.
    enum ActivationOutcome: Equatable {
        /// All members have agreed, except these, which cannot be reached.
        case agreed(absent: [MemberID])
        case timedOut(waitingFor: MemberID)
    }

    /// The activation in progress. A new leader restarts its timeout.
    private struct Activation {
        let id: UInt64
        let since: Instant
        /// When the leader last proposed to end it. The proposal may be lost.
        var endedAt: Instant?
    }

    // These four keep their own state private.
    var expiryHorizon = ExpiryHorizon()
    var pace = CommitPacer()
    var quotaLedger = QuotaLedger()
    var repairRequests = RepairRequests()

    /// The end of the last batch that had a large delete.
    var largeDeleteIndex: LogIndex = 0

    /// Whether this leader has applied an entry of its term, and therefore all that earlier leaders have committed.
    private(set) var hasAppliedInTerm = false
    /// The level that this leader has put into its log in this term.
    private(set) var proposedFeatureLevel = FeatureLevel(number: 0)
    /// The last reported lag of the followers.
    private(set) var reportedLag: [FollowerLag] = []
    private var logAges = LogAges()
    private var nextLineageCheck: Instant = .distantPast
    private var activation: Activation?
    /// How far the log was searched for revocations of leases, and the last one found.
    private var revocations: (searched: LogIndex, last: LogIndex) = (0, 0)

    init() {}

    /// The state for a new role. Everything starts afresh unless it is named here.
    init(after previous: LeaderState) {
        // A new leader may have appended entries before Raft reported its role.
        quotaLedger = previous.quotaLedger
        // The next tick compares with what the host was told.
        reportedLag = previous.reportedLag
        logAges = previous.logAges
    }

    mutating func firstEntryApplied(term: Term) {
        precondition(!hasAppliedInTerm, "the leader of term \(term) takes over twice")
        hasAppliedInTerm = true
    }

    /// The entry that must be applied before a confirmed query is served.
    ///
    /// Offered entries take another round trip to commit here, or as long as a disk hangs. So a renewal does not wait for them
    /// unless they may grant or end its lease. Each entry is examined at most once.
    mutating func awaitedIndex(
        of query: LeaderQuery, readIndex: LogIndex, _ raft: borrowing RaftCore, _ machine: StateMachine
    ) -> LogIndex {
        guard case .renew(let id, _) = query, machine.isGranted(lease: id) else { return readIndex }
        for index in stride(from: max(revocations.searched, raft.appliedIndex) + 1, through: readIndex, by: 1) {
            if let entry = raft.log.entry(at: index), Command.kind(of: entry.data) == .leaseRevoke {
                revocations.last = index
            }
            revocations.searched = index
        }
        return revocations.last > raft.appliedIndex ? readIndex : min(readIndex, raft.commitIndex)
    }

    /// The leader's state is damaged, so it must not act on it.
    mutating func halt() { hasAppliedInTerm = false }

    // MARK: The leader's own entries

    /// Permits the commands of a level, starting with the one that raises it.
    ///
    /// - Returns: the level to go back to if that command does not enter the log.
    mutating func raiseFeatureLevel(to level: FeatureLevel) -> FeatureLevel {
        precondition(level > proposedFeatureLevel, "level \(level) is proposed after \(proposedFeatureLevel)")
        return exchange(&proposedFeatureLevel, with: level)
    }

    mutating func revertFeatureLevel(to level: FeatureLevel) { proposedFeatureLevel = level }

    /// Begins a check for a missing lineage id and for diverged peers, at most once in `interval`.
    ///
    /// - Returns: the time of the previous check; nil if none is due.
    mutating func beginLineageCheck(interval: Duration, now: Instant) -> Instant? {
        guard now >= nextLineageCheck else { return nil }
        return exchange(&nextLineageCheck, with: now + interval) - interval
    }

    // MARK: Activations of plugins

    /// The outcome to propose now; nil while the leader waits for members or for its last proposal.
    ///
    /// - Parameters:
    ///   - silent: the members that have not agreed.
    ///   - absent: those of them that cannot be reached.
    mutating func concludeActivation(
        _ id: UInt64, silent: [MemberID], absent: [MemberID], _ configuration: ReplicaConfiguration, now: Instant
    ) -> ActivationOutcome? {
        assert(absent.allSatisfy(silent.contains), "\(absent) are absent, but only \(silent) are silent")
        if activation?.id != id { activation = Activation(id: id, since: now) }
        guard let watched = activation, watched.endedAt.map({ now - $0 >= configuration.electionTimeout }) ?? true
        else { return nil }
        let waited = now - watched.since
        // A new leader has not heard from every member yet.
        let isSettled = silent.isEmpty || waited >= configuration.electionTimeout * 2
        let late = silent.first { !absent.contains($0) }
        guard late == nil ? isSettled : waited >= configuration.activationTimeout else { return nil }
        activation?.endedAt = now
        return late.map { .timedOut(waitingFor: $0) } ?? .agreed(absent: absent)
    }

    mutating func activationEnded() { activation = nil }

    // MARK: Followers

    /// How far the followers are behind; nil if that has not changed.
    ///
    /// - Parameter followers: the end of each one's log; empty if this member leads nobody.
    mutating func updateLag(of followers: [(member: MemberID, index: LogIndex)], lastIndex: LogIndex, now: Instant)
        -> [FollowerLag]?
    {
        if let slowest = followers.map(\.index).min() {
            logAges.forget(through: slowest)
            logAges.note(lastIndex, at: now)
        } else {
            logAges = LogAges()
        }
        let lag = followers.map { member, index in
            let missing = lastIndex - min(lastIndex, index)
            return FollowerLag(
                member: member, entries: missing, since: missing == 0 ? nil : logAges.time(of: index + 1))
        }
        guard lag != reportedLag else { return nil }
        reportedLag = lag
        return lag
    }
}
