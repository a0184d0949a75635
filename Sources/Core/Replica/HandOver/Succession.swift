// Three rules prevent the leadership from flapping:
//
// - Two margins. A leader counts as slower beyond twice another's time plus 10 ms, a candidate already beyond 1.5 times
//   plus 5 ms. All members rank by the same announced figures, so constant figures lead to a member that stays.
// - Backoff. The other member must be healthy and better at every tick of a wait. Each attempt doubles that wait.
// - Held figures. A leader that goes because it is slow announces no better times for five minutes. If the slowness
//   follows the role, its successor finds no reason to hand back. This time doubles with the wait.

import MoonraftBase
import MoonraftRaftCore

/// Decides when a leader hands over, why, and to whom. It gives `LeaderRanking` its memory: for how long a member has been
/// healthy or better, which transfers have failed, and whether an operator has chosen this leader.
struct Succession {
    /// What the replica knows at this moment.
    struct Situation {
        let raft: RaftCore
        let participation: Participation
        let liveness: PeerLiveness
        let now: Instant

        var otherVoters: [MemberID] { raft.confState.voters.filter { $0 != raft.id } }
    }

    struct Attempt {
        let target: MemberID
        let reason: HandOverReason
    }

    /// The times are sums of ticks, so a pause of this process proves nothing.
    private struct Record {
        var healthyTime = Duration.zero
        var betterTime = Duration.zero
        var failedTransfers = 0
    }

    private enum ManualMove {
        /// The operator has accepted this commit time.
        case holds(commitTime: Duration)
        /// A priority has changed since, and the later wish counts.
        case superseded
    }

    /// What is known only for one term as the leader. The dictionaries are never iterated.
    private struct Tenure {
        var records: [MemberID: Record] = [:]
        var priorities: [MemberID: Int] = [:]
        /// The commit index at each tick of the last half election timeout.
        var recentCommits: [LogIndex] = []
        var time = Duration.zero
        var attempt: Attempt?
        /// A transfer holds up writes, so they get some time after one has failed.
        var pausedUntil = Instant.distantPast
        var manualMove: ManualMove?
    }

    /// The wait for a preferred member, as a multiple of that for a faster one.
    private static let priorityFactor = 3
    /// A slow leader's figures count against it for this many times its wait. So terms grow longer if the slowness follows the
    /// role, which matters because each new leader extends leases.
    private static let holdFactor = 30
    /// The longest pause after a failed transfer, in election timeouts.
    private static let maxPauseTimeouts = 8

    var own: OwnCandidacy
    private let configuration: ReplicaConfiguration
    private var tenure = Tenure()
    private var pauses: Backoff
    // Two values, so a preferred member that keeps crashing does not delay the escape from a slow disk.
    private var speedBackoff: HandOverBackoff
    private var priorityBackoff: HandOverBackoff

    init(_ configuration: ReplicaConfiguration) {
        self.configuration = configuration
        own = OwnCandidacy(priority: configuration.handOver.priority)
        let timeout = configuration.electionTimeout
        pauses = Backoff(first: timeout, max: timeout * Self.maxPauseTimeouts)
        speedBackoff = HandOverBackoff(configuration.handOver.minWait)
        priorityBackoff = HandOverBackoff(configuration.handOver.minWait * Self.priorityFactor)
    }

    /// The reason for the transfer that Raft is running.
    var reason: HandOverReason { tenure.attempt?.reason ?? .requested }

    mutating func leaderChanged() {
        tenure = Tenure()
        pauses.reset()
    }

    /// A client's transfer has replaced any other.
    mutating func transferRequested() { tenure.attempt = nil }

    /// A client's move has succeeded. If it has confirmed this leader, it holds anew.
    mutating func moveCompleted() { tenure.manualMove = nil }

    // MARK: Observing

    func ranking(in situation: Situation) -> LeaderRanking {
        let candidates = situation.raft.transferCandidates.map { peer in
            let record = tenure.records[peer.id] ?? Record()
            let responds = situation.liveness.hasHeard(
                from: peer.id, within: configuration.electionTimeout / 2, now: situation.now)
            return LeaderRanking.Candidate(
                id: peer.id, info: situation.participation.info(of: peer.id) ?? PeerInfo(), match: peer.match,
                isConnected: situation.liveness.isConnected(peer.id),
                keepsUp: responds && peer.match >= tenure.recentCommits.first ?? situation.raft.commitIndex,
                isSteady: record.healthyTime >= configuration.handOver.minWait, failedTransfers: record.failedTransfers
            )
        }
        return LeaderRanking(leader: own.current, candidates: candidates)
    }

    /// Call it in every role.
    ///
    /// - Returns: the transfer that Raft has given up in this tick.
    mutating func tick(in situation: Situation) -> Attempt? {
        let raft = situation.raft
        let roundTrips = situation.otherVoters.map(situation.liveness.roundTrip)
        own.update(roundTrips: roundTrips, isLeader: raft.role == .leader, now: situation.now)
        guard raft.role == .leader else { return nil }
        tenure.time += configuration.tickInterval
        tenure.recentCommits = tenure.recentCommits.suffix(configuration.electionTicks / 2) + [raft.commitIndex]
        let ranking = ranking(in: situation)
        followOperator(ranking, in: situation)
        updateRecords(ranking)
        guard raft.transferTarget == nil, let failed = tenure.attempt.take() else { return nil }
        let failures = tenure.records[failed.target]?.failedTransfers ?? 0
        tenure.records[failed.target] = Record(failedTransfers: failures + 1)
        tenure.pausedUntil = situation.now + pauses.next()
        return failed
    }

    private mutating func followOperator(_ ranking: LeaderRanking, in situation: Situation) {
        let raft = situation.raft
        let participation = situation.participation
        let earlierPriorities = exchange(&tenure.priorities, with: [:])
        for id in raft.confState.voters {
            guard let info = id == raft.id ? participation.peerInfo : participation.info(of: id) else { continue }
            if info.manualMoveTerm == raft.term, tenure.manualMove == nil {
                let roundTrips = situation.otherVoters.map(situation.liveness.latestRoundTrip)
                let latest = own.latestCommitTime(roundTrips: roundTrips)
                tenure.manualMove = .holds(commitTime: max(latest, ranking.commitTime(of: ranking.leader)))
            }
            tenure.priorities[id] = info.candidacy.priority
            if let earlier = earlierPriorities[id], earlier != info.candidacy.priority {
                tenure.manualMove = .superseded
                priorityBackoff.reset()
            }
        }
    }

    private mutating func updateRecords(_ ranking: LeaderRanking) {
        let earlierRecords = exchange(&tenure.records, with: [:])
        for candidate in ranking.candidates {
            var record = earlierRecords[candidate.id] ?? Record()
            let isBetter = !holdsManualMove(ranking) && ranking.advantage(of: candidate) != nil
            record.betterTime = isBetter ? record.betterTime + configuration.tickInterval : .zero
            record.healthyTime = candidate.isHealthy ? record.healthyTime + configuration.tickInterval : .zero
            if candidate.isSteady { record.failedTransfers = 0 }
            tenure.records[candidate.id] = record
        }
    }

    /// A move holds unless the leader has become clearly slower since, and so slow that another member is clearly faster.
    private func holdsManualMove(_ ranking: LeaderRanking) -> Bool {
        guard case .holds(let accepted) = tenure.manualMove,
            let shortest = ranking.candidates.map({ ranking.commitTime(of: $0.candidacy) }).min()
        else { return false }
        let commitTime = ranking.commitTime(of: ranking.leader)
        return !LeaderRanking.Margin.wide.isSlower(commitTime, than: max(accepted, shortest))
    }

    // MARK: Deciding

    /// Decides at a tick whether the leader must hand over, or should because another member has been better for long enough.
    ///
    /// - Returns: the target of the transfer to begin.
    mutating func review(_ backend: BackendWork, isStalled: Bool, isServing: Bool, in situation: Situation) -> MemberID?
    {
        let raft = situation.raft
        if raft.isHalted { return begin(.damaged, in: situation) }
        if isStalled { return begin(backend.schedule.isBacklogFull ? .backendStalled : .logStalled, in: situation) }
        if backend.disk.shouldHandOver { return begin(.diskFull, in: situation) }
        guard isServing, !raft.hasUnappliedChange, !raft.confState.isJoint else { return nil }
        return makeWayForBetterMember(in: situation)
    }

    /// - Parameter permitted: limits the choice.
    /// - Returns: the target of the transfer to begin; nil if nobody can take over now.
    mutating func begin(_ reason: HandOverReason, among permitted: [MemberID]? = nil, in situation: Situation)
        -> MemberID?
    {
        let raft = situation.raft
        guard mayBegin(reason, in: situation) else { return nil }
        let target = ranking(in: situation).best { candidate in
            permitted?.contains(candidate.id) != false && Self.helps(candidate, with: reason, raft)
        }
        if let target { tenure.attempt = Attempt(target: target, reason: reason) }
        return target
    }

    private func mayBegin(_ reason: HandOverReason, in situation: Situation) -> Bool {
        guard let running = situation.raft.transferTarget else {
            return reason.isUrgent || situation.now >= tenure.pausedUntil
        }
        // A stop has only one attempt, so it does not rely on another's choice.
        return reason == .stopping
            || reason.isUrgent && !situation.raft.transferCandidates.contains { $0.id == running }
    }

    private static func helps(_ candidate: LeaderRanking.Candidate, with reason: HandOverReason, _ raft: RaftCore)
        -> Bool
    {
        switch reason {
        // Otherwise its disk may hang too.
        case .logStalled: candidate.match > raft.log.stableIndex
        // A transfer to a member that lags would hold up deletes too.
        case .diskFull:
            candidate.isConnected && !candidate.info.isDiskFull && !candidate.info.isDamaged
                && candidate.match >= raft.commitIndex
        default: true
        }
    }

    private mutating func makeWayForBetterMember(in situation: Situation) -> MemberID? {
        let ranking = ranking(in: situation)
        let target = ranking.best { candidate in
            guard let reason = ranking.advantage(of: candidate), let record = tenure.records[candidate.id] else {
                return false
            }
            let backoff = reason == .lowerPriority ? priorityBackoff : speedBackoff
            // A slow member may win an election. But if all disks become slow, its figure may only be the first to show it.
            let isUrgent = tenure.time < configuration.handOver.minWait && ranking.isFarFaster(candidate)
            let hurry = isUrgent ? configuration.handOver.hurryFactor : 1
            return record.betterTime * hurry >= backoff.time(at: situation.now)
                && ranking.reachesEnoughVoters(candidate)
        }
        guard let candidate = ranking.candidates.first(where: { $0.id == target }),
            let reason = ranking.advantage(of: candidate), mayBegin(reason, in: situation)
        else { return nil }
        tenure.attempt = Attempt(target: candidate.id, reason: reason)
        if reason == .lowerPriority {
            priorityBackoff.attempted(now: situation.now)
        } else {
            own.holdTimes(until: situation.now + speedBackoff.time(at: situation.now) * Self.holdFactor)
            speedBackoff.attempted(now: situation.now)
        }
        return target
    }
}

/// How long another member must be better before a leader hands over. Each attempt doubles it, whether it succeeds or not,
/// because an attempt that has helped needs no repetition.
struct HandOverBackoff {
    static let maxFactor = 32
    /// Attempts are forgotten after this many times the longest wait without one.
    static let forgettingFactor = 8

    private let initial: Duration
    private var factor = 1
    private var forgottenAt = Instant.distantPast

    init(_ initial: Duration) { self.initial = initial }

    func time(at now: Instant) -> Duration { now < forgottenAt ? initial * factor : initial }

    mutating func attempted(now: Instant) {
        factor = now < forgottenAt ? min(factor * 2, Self.maxFactor) : 2
        forgottenAt = now + initial * Self.maxFactor * Self.forgettingFactor
    }

    mutating func reset() { forgottenAt = .distantPast }
}
