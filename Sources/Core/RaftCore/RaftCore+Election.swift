// Elections (thesis 3.4, 3.6.1, 9.6) and the changes of role.

import MoonraftBase

extension RaftCore {
    /// Advances time on a member that is not the leader.
    mutating func tickFollower() {
        if leader != nil, !isLeaderStalled { ticksWithoutHeartbeat += 1 }
        heartbeatElapsed += 1
        if heartbeatElapsed >= configuration.heartbeatTicks {
            heartbeatElapsed = 0
            forwardReadsAgain()
        }
        tickSuspicion()
        let delay = isHalted ? Self.haltedElectionDelay * configuration.electionTicks : 0
        let factor =
            isFasterThanQuorum && leader == nil
            ? ElectionBackoff.maxFactor : electionBackoff.factor(in: term, electionTicks: configuration.electionTicks)
        if electionElapsed >= (randomizedElectionTicks + delay) * factor {
            if isPromotable {
                electionElapsed = 0
                campaign()
            } else {
                // Nothing to do. Keep the counter from growing without limit.
                electionElapsed = randomizedElectionTicks
            }
        }
    }

    /// Starts an election. Does nothing if this member is the leader, cannot become leader, or must first apply a
    /// membership change that it knows to be committed: after that change the old members no longer decide.
    mutating func campaign(_ kind: CampaignKind) {
        guard role != .leader, isPromotable, term < RaftLog.maxTerm else { return }
        if hasUnappliedCommittedChange { return }
        guard coversLostEntries(index: log.lastIndex, term: log.lastTerm) else { return announceLogEnd() }
        let isPreVote = kind == .preVote
        if isPreVote { becomePreCandidate() } else { becomeCandidate() }
        let electionTerm = isPreVote ? term + 1 : term
        let request = Message.VoteRequest(
            isPreVote: isPreVote, isTransfer: kind == .transfer,
            lastIndex: log.lastIndex, lastTerm: log.lastTerm, known: commitPoint)
        for peer in progress where isAskedForVote(peer.id) {
            if isPreVote {
                sendNow(.voteRequest(request), to: peer.id, term: electionTerm)
            } else {
                sendWhenDurable(.voteRequest(request), to: peer.id, term: electionTerm)
            }
        }
        if isPreVote {
            record(vote: true, of: id)
        } else {
            // This member's own vote counts like any other, once it is durable.
            let vote = Message.VoteResponse(
                isPreVote: false, isGranted: true, known: commitPoint)
            sendWhenDurable(.voteResponse(vote), to: id, term: term)
        }
    }

    /// Whether `member` gets this member's requests for votes and pre-votes.
    ///
    /// The response of a learner does not count, but it reports a commit index. After the removed voters have left,
    /// a learner may be the only member that knows that their removal is committed.
    func isAskedForVote(_ member: MemberID) -> Bool {
        member != id && (confState.isVoter(member) || !unappliedConfigChanges.isEmpty)
    }

    /// Asks for a pre-vote without becoming a candidate.
    mutating func requestPreVote(of voter: MemberID) {
        let request = Message.VoteRequest(
            isPreVote: true, isTransfer: false, lastIndex: log.lastIndex, lastTerm: log.lastTerm, known: commitPoint)
        sendNow(.voteRequest(request), to: voter, term: term + 1)
    }

    /// Responds to a candidate. Every member responds in any role, because the candidate may know a later membership in
    /// which this member votes.
    mutating func respondToVote(_ request: Message.VoteRequest, from candidate: MemberID, term asked: Term) {
        noteLogEnd(request, of: candidate, term: asked)
        if asked == term + 1, contest(request, of: candidate) { return }
        let isFree =
            vote == candidate || (vote == 0 && leader == nil)
            || (request.isPreVote && asked > term)
        let isGranted =
            isFree && log.isUpToDate(index: request.lastIndex, term: request.lastTerm)
            && coversLostEntries(index: request.lastIndex, term: request.lastTerm)
        learnCommitted(request.known)
        let response = Message.VoteResponse(
            isPreVote: request.isPreVote, isGranted: isGranted, known: commitPoint)
        if isGranted, !request.isPreVote {
            vote = candidate
            electionElapsed = 0
        }
        sendWhenDurable(
            .voteResponse(response), to: candidate, term: isGranted ? asked : term)
    }

    /// Counts the response if it belongs to the current election.
    mutating func countVote(
        _ response: Message.VoteResponse, from voter: MemberID, term asked: Term
    ) {
        // A pre-vote is granted for the next term. A grant for the current term is an old response.
        if response.isPreVote, response.isGranted, asked != term + 1 { return }
        if role == (response.isPreVote ? .preCandidate : .candidate) {
            record(vote: response.isGranted, of: voter)
        } else if response.isPreVote {
            election.suspicion?.record(vote: response.isGranted, of: voter)
            campaignIfConfirmed()
        }
    }

    /// Backs off if `message` responds to an election that this member has abandoned.
    mutating func noteLateVote(_ message: Message) {
        guard case .voteResponse(let response) = message.body, !response.isPreVote else { return }
        if message.term < term || role == .preCandidate { electionBackoff.receivedLateVote(of: message.term) }
    }

    /// The last entry that this member knows to be committed.
    var commitPoint: Message.CommitPoint {
        Message.CommitPoint(index: commitIndex, term: log.term(at: commitIndex) ?? 0)
    }

    /// Marks `point` as committed if the log contains that entry.
    ///
    /// If this commits a membership change, the current election depends on the wrong members. The election ends,
    /// and a new one starts as soon as the change is applied.
    mutating func learnCommitted(_ point: Message.CommitPoint) {
        guard role != .leader, point.index > commitIndex,
            log.term(at: point.index) == point.term
        else { return }
        raiseCommit(to: point.index)
        if role != .follower, hasUnappliedCommittedChange {
            becomeFollower(term: term, leader: nil)
            election.postponedCampaign = configuration.preVote ? .preVote : .vote
        }
    }

    /// Whether a committed membership change has not been applied yet.
    var hasUnappliedCommittedChange: Bool {
        unappliedConfigChanges.first.map { $0 <= commitIndex } ?? false
    }

    /// Starts the election that was postponed because of a membership change, unless a leader is known by now.
    mutating func campaignIfPostponed() {
        guard let kind = election.postponedCampaign, !hasUnappliedCommittedChange else { return }
        election.postponedCampaign = nil
        if role == .follower, leader == nil || kind == .transfer { campaign(kind) }
    }

    /// Counts this member's own vote in `electionTerm` after it has become durable.
    mutating func countOwnVote(term electionTerm: Term) {
        guard role == .candidate, electionTerm == term else { return }
        record(vote: true, of: id)
    }

    /// Becomes a follower in `newTerm` and resets everything that belongs to a term.
    mutating func becomeFollower(term newTerm: Term, leader newLeader: MemberID?) {
        reset(term: newTerm)
        role = .follower
        leader = newLeader
    }

    private mutating func becomePreCandidate() {
        precondition(role != .leader, "a leader asks for pre-votes in term \(term)")
        abandonReads()
        election = Election()
        role = .preCandidate
        leader = nil
        electionElapsed = 0
        randomizeElectionTimeout()
    }

    private mutating func becomeCandidate() {
        precondition(role != .leader, "a leader campaigns in term \(term)")
        reset(term: term + 1)
        role = .candidate
        vote = id
    }

    private mutating func becomeLeader() {
        precondition(role == .candidate, "\(role) becomes leader in term \(term)")
        reset(term: term)
        role = .leader
        leader = id
        for position in progress.indices {
            progress[position].reset(next: log.lastIndex + 1)
        }
        // This entry commits the entries of earlier terms (thesis 3.6.2). Reads and membership changes wait for it.
        log.append(term: term, kind: .normal, data: configuration.firstEntry)
        updateOwnProgress()
        outbox.isReplicationDue = true
        leaveJointIfDue()
    }

    private mutating func record(vote isGranted: Bool, of voter: MemberID) {
        switch election.record(vote: isGranted, of: voter, in: confState) {
        case .pending:
            break
        case .won:
            if role == .preCandidate { campaign(.vote) } else { becomeLeader() }
        case .lost:
            becomeFollower(term: term, leader: nil)
        }
    }

    private mutating func reset(term newTerm: Term) {
        precondition(newTerm >= term, "term goes back from \(term) to \(newTerm)")
        if newTerm > term {
            term = newTerm
            ticksWithoutHeartbeat = 0
            vote = 0
        }
        leader = nil
        electionElapsed = 0
        heartbeatElapsed = 0
        randomizeElectionTimeout()
        election = Election()
        transferTarget = nil
        uncommittedBytes = 0
        durability.commitOffer = 0
        abandonReads()
    }

    mutating func randomizeElectionTimeout() {
        let ticks = configuration.electionTicks
        randomizedElectionTicks = Int.random(in: ticks..<ticks * 2, using: &random)
    }
}

/// Why an election is started.
enum CampaignKind: Sendable {
    /// Ask for votes first, without raising the term.
    case preVote
    case vote
    /// The leader requested it, or a majority suspects the leader. Members in contact with the leader vote as well.
    case transfer
}

/// A member's attempt to become the leader. It starts afresh with each role and each term.
struct Election: Sendable {
    private var votes: [(id: MemberID, isGranted: Bool)] = []
    /// An election to start once the committed membership changes have been applied.
    var postponedCampaign: CampaignKind?
    /// Set only on a follower that knows a leader.
    var suspicion: Suspicion?

    /// Counts the first response of each voter.
    mutating func record(vote isGranted: Bool, of voter: MemberID, in confState: ConfState) -> Quorum.Outcome {
        if !votes.contains(where: { $0.id == voter }) { votes.append((voter, isGranted)) }
        return Quorum.outcome(confState) { voter in votes.first { $0.id == voter }?.isGranted }
    }
}

/// Lengthens the election timeout of a member without a leader while votes are slow.
///
/// An election needs two syncs in a row: the candidate's and the voter's. If they take longer than the timeout, each election
/// is abandoned for the next one. Only evidence of slow votes counts. Silence does not, so an election after a partition is
/// as quick as any other.
struct ElectionBackoff: Sendable {
    /// With the default timeouts, a disk that needs more than this cannot complete a request in time either.
    static let maxFactor = 8

    /// How long this member has waited for its disk in `syncTerm`. The other disks are probably alike.
    private var syncTicks = 0
    private var syncTerm: Term = 0
    /// Doubles with each election that this member has abandoned too early. `lateTerm` is the last of them.
    private var lateFactor = 1
    private var lateTerm: Term = 0

    /// Counts a tick in which this member's term or vote was not durable.
    mutating func waitedForDisk(in term: Term) {
        syncTicks = term == syncTerm ? syncTicks + 1 : 1
        syncTerm = term
    }

    /// Records a response to the election of `term`, which this member has already abandoned.
    mutating func receivedLateVote(of term: Term) {
        guard term > lateTerm else { return }
        lateTerm = term
        lateFactor = min(lateFactor * 2, Self.maxFactor)
    }

    /// The factor for the timeout in `term`. It allows for two syncs, because a voter's disk may be busy with an earlier one.
    func factor(in term: Term, electionTicks: Int) -> Int {
        let syncFactor = term == syncTerm ? 1 + 2 * syncTicks / electionTicks : 1
        return min(max(syncFactor, lateFactor), Self.maxFactor)
    }
}

/// Raft's own random numbers: SplitMix64 (Steele, Lea, Flood 2014) with one word of state.
///
/// It is a stored value, so a core with the same seed and the same inputs repeats exactly.
struct SeededGenerator: RandomNumberGenerator, Sendable {
    private var state: UInt64

    init(seed: UInt64) { state = seed }

    mutating func next() -> UInt64 {
        state &+= 0x9E37_79B9_7F4A_7C15
        var word = state
        word = (word ^ (word >> 30)) &* 0xBF58_476D_1CE4_E5B9
        word = (word ^ (word >> 27)) &* 0x94D0_49BB_1331_11EB
        return word ^ (word >> 31)
    }
}
