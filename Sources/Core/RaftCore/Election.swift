import MoonraftBase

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
