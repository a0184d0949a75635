import MoonraftBase
import MoonraftRaftCore

/// Which member should lead, as a pure function of what the leader knows (docs/internals/replication.md, "Hand-overs").
struct LeaderRanking {
    /// A voter to which Raft could transfer leadership.
    struct Candidate {
        var id: MemberID
        /// Its last Hello.
        var info = PeerInfo()
        var match: LogIndex = 0
        var isConnected = true
        /// Whether it responds, and stores entries, well within the time that a transfer may take.
        var keepsUp = true
        /// Whether it has been healthy for a while.
        var isSteady = true
        var failedTransfers = 0

        var candidacy: Candidacy { info.candidacy }
        /// Whether it would have to hand over again.
        var isUnfit: Bool { info.isDamaged || info.isDiskFull || info.isStopping }
        var isHealthy: Bool { isConnected && keepsUp && !isUnfit }
    }

    /// By how much a time must exceed another to count as slower. A member loses its role by the wide margin, and gains it
    /// only within the narrow one, so a time near either limit moves nothing back and forth.
    enum Margin {
        case narrow, wide

        func isSlower(_ time: Duration, than other: Duration) -> Bool {
            switch self {
            case .narrow: time > other * 3 / 2 + .milliseconds(5)
            case .wide: time > other * 2 + .milliseconds(10)
            }
        }
    }

    var leader: Candidacy
    /// By ascending id.
    var candidates: [Candidate]

    /// The best of the eligible candidates. Each criterion decides only among those that the earlier ones have left.
    func best(where isEligible: (Candidate) -> Bool = { _ in true }) -> MemberID? {
        var field = candidates.filter(isEligible)
        field.prefer(\.isConnected)
        field.preferHighest { -$0.failedTransfers }
        field.prefer { !$0.info.isDamaged }
        let maxMatch = field.map(\.match).max()
        field.prefer { $0.keepsUp || $0.match == maxMatch }
        field.prefer { !$0.isUnfit }
        field.prefer(\.keepsUp)
        field.prefer(\.isSteady)
        field.prefer(reachesEnoughVoters)
        field.prefer { !hasSlowDisk($0.candidacy, by: .narrow) }
        field.preferHighest(\.candidacy.priority)
        guard let shortest = field.map({ commitTime(of: $0.candidacy) }).min() else { return nil }
        field.prefer { !Margin.narrow.isSlower(commitTime(of: $0.candidacy), than: shortest) }
        field.preferHighest(\.match)
        return field.first?.id
    }

    /// The successor of a leader that resigns. It gets no time to catch up, and only the longest log is sure of all votes.
    var bestWithLongestLog: MemberID? {
        let maxMatch = candidates.map(\.match).max()
        return best { $0.match == maxMatch }
    }

    /// Why a working leader should make way for this candidate; nil unless the candidate is clearly better.
    func advantage(of candidate: Candidate) -> HandOverReason? {
        let other = candidate.candidacy
        guard candidate.isHealthy, other.quorumRoundTrip != nil, !hasSlowDisk(other, by: .narrow) else { return nil }
        if hasSlowDisk(leader, by: .wide) {
            return .slowDisk(syncTime: syncTime(of: leader), successor: syncTime(of: other))
        }
        guard other.priority >= leader.priority else { return nil }
        if Margin.wide.isSlower(commitTime(of: leader), than: commitTime(of: other)) {
            return .slowCommits(commitTime: commitTime(of: leader), successor: commitTime(of: other))
        }
        return other.priority > leader.priority ? .lowerPriority : nil
    }

    /// Whether clients suffer enough under this leader that waiting costs more than a needless hand-over.
    func isFarFaster(_ candidate: Candidate) -> Bool {
        commitTime(of: leader) > commitTime(of: candidate.candidacy) + .milliseconds(250)
    }

    /// A member serves no writes without a link to the leader.
    func reachesEnoughVoters(_ candidate: Candidate) -> Bool {
        candidate.candidacy.reachedVoters >= leader.reachedVoters
    }

    /// An estimate for a member as the leader. An unknown part counts as the present leader's, so it is no reason to move.
    func commitTime(of member: Candidacy) -> Duration {
        syncTime(of: member) + (member.quorumRoundTrip ?? leader.quorumRoundTrip ?? .zero)
    }

    private func syncTime(of member: Candidacy) -> Duration { member.syncTime ?? leader.syncTime ?? .zero }

    /// Whether another member has a faster disk, and does not lose that lead by its distance.
    private func hasSlowDisk(_ member: Candidacy, by margin: Margin) -> Bool {
        ([leader] + candidates.filter(\.isHealthy).map(\.candidacy)).contains { other in
            guard let otherSyncTime = other.syncTime else { return false }
            return margin.isSlower(syncTime(of: member), than: otherSyncTime)
                && margin.isSlower(commitTime(of: member), than: commitTime(of: other))
        }
    }
}

extension [LeaderRanking.Candidate] {
    /// Keeps the candidates that meet a condition, or all if none does.
    fileprivate mutating func prefer(_ isPreferred: (Element) -> Bool) {
        if contains(where: isPreferred) { removeAll { !isPreferred($0) } }
    }

    fileprivate mutating func preferHighest(_ value: (Element) -> some Comparable) {
        let highest = map(value).max()
        removeAll { value($0) != highest }
    }
}

/// Derives this member's `Candidacy` from its measurements. Leaders and followers measure alike, and outside the queues of
/// requests, so their figures can be compared.
struct OwnCandidacy {
    /// The sync time is the median of the last samples. The host takes about one in a second.
    static let maxSyncSamples = 9
    static let minSyncSamples = 5

    var priority: Int
    private var syncTimes: [Duration] = []
    private var held: (candidacy: Candidacy, until: Instant)?
    private(set) var current = Candidacy()

    init(priority: Int) {
        self.priority = priority
        current.priority = priority
    }

    mutating func measured(syncTime: Duration) { syncTimes = syncTimes.suffix(Self.maxSyncSamples - 1) + [syncTime] }

    /// As a follower, this member will claim no better times than now. If the leader's work has made it slow, its successor
    /// will be as slow, and must not hand back.
    mutating func holdTimes(until end: Instant) { held = (current, end) }

    /// - Parameter roundTrips: one for each other voter; nil if it is not reached.
    mutating func update(roundTrips: [Duration?], isLeader: Bool, now: Instant) {
        var roundTrip = Self.quorumRoundTrip(roundTrips)
        var syncTime = syncTimes.count < Self.minSyncSamples ? nil : syncTimes.sorted()[(syncTimes.count - 1) / 2]
        if let held, now < held.until, !isLeader {
            roundTrip = roundTrip.map { max($0, held.candidacy.quorumRoundTrip ?? .zero) }
            syncTime = syncTime.map { max($0, held.candidacy.syncTime ?? .zero) }
        }
        current.priority = priority
        current.reachedVoters = roundTrips.count { $0 != nil }
        if Self.differs(roundTrip, from: current.quorumRoundTrip) { current.quorumRoundTrip = roundTrip }
        if Self.differs(syncTime, from: current.syncTime) { current.syncTime = syncTime }
    }

    /// The commit time by the latest samples alone. `current` needs several samples to show that this member has become slow.
    func latestCommitTime(roundTrips: [Duration?]) -> Duration {
        (syncTimes.last ?? .zero) + (Self.quorumRoundTrip(roundTrips) ?? .zero)
    }

    private static func quorumRoundTrip(_ roundTrips: [Duration?]) -> Duration? {
        // This member is the nearest one of its quorum.
        ([.zero] + roundTrips.compactMap { $0 }.sorted()).dropFirst((roundTrips.count + 1) / 2).first
    }

    /// Each change costs a Hello to every peer, so noise does not count.
    private static func differs(_ new: Duration?, from old: Duration?) -> Bool {
        guard let new, let old else { return new != old }
        return max(new, old) > min(new, old) * 9 / 8 + .milliseconds(1)
    }
}
