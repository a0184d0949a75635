// An election without the election timeout, after the leader's process has ended (docs/internals/replication.md, "A dead
// leader").
//
// The host's evidence may be false. So a follower only suspects its leader: it asks for pre-votes and grants them, but keeps
// its role, its leader and its election timer. The suspicion ends with the leader's next heartbeat or data, with a new term,
// or after the election timeout, when the ordinary rules take over.
//
// - A majority must agree. A member that trusts its leader ignores the request, so one cut link causes no election. A
//   follower does not ask voters whose connections have failed too, because that points to the network.
// - The best follower campaigns: that with the longest log, and then the lowest id. It responds to a worse one with its
//   own request, and the worse one yields. So no timer staggers them, and it does not matter who notices first.
// - It waits for all connected voters, but for at most two ticks. Otherwise two of five voters could each get a
//   majority of pre-votes, and split the vote.

import MoonraftBase

extension RaftCore {
    /// Records evidence that the process of `peer` has ended. Call it after the last message of that process.
    ///
    /// - Parameter unreachable: the members to which the host has no connection.
    package mutating func reportGone(_ peer: MemberID, unreachable: [MemberID]) {
        guard role == .follower, leader == peer, isInContactWithLeader else { return }
        election.suspicion = Suspicion(own: id, absent: unreachable + [peer])
        askAwaitedVoters()
    }

    /// Repeats the requests, because a voter ignores them until it has evidence of its own.
    mutating func tickSuspicion() {
        if electionElapsed >= configuration.electionTicks { election.suspicion = nil }
        election.suspicion?.tick()
        campaignIfConfirmed()
        askAwaitedVoters()
    }

    /// Decides between this member and a rival that asks for a pre-vote: the longer log wins, and then the lower id. The winner
    /// responds with its own request, because the rival may have ignored the first one.
    ///
    /// - Returns: whether this member has won and responded.
    mutating func contest(_ request: Message.VoteRequest, of rival: MemberID) -> Bool {
        guard request.isPreVote, seeksSuccession else { return false }
        guard (log.lastTerm, log.lastIndex, rival) > (request.lastTerm, request.lastIndex, id) else {
            election.suspicion?.yieldToRival()
            return false
        }
        requestPreVote(of: rival)
        return true
    }

    /// The new term deposes the leader in any case. So members that still trust it must vote too, as in a transfer.
    mutating func campaignIfConfirmed() {
        if seeksSuccession, election.suspicion?.isConfirmed(by: confState) == true { campaign(.transfer) }
    }

    /// Whether this member suspects its leader and could replace it now.
    private var seeksSuccession: Bool {
        election.suspicion?.hasYielded == false && isPromotable && !isHalted && !isLogIncomplete
            && !durability.isStalled
            && !hasUnappliedCommittedChange && term < RaftLog.maxTerm
    }

    private mutating func askAwaitedVoters() {
        guard seeksSuccession, let suspicion = election.suspicion else { return }
        for voter in suspicion.awaitedVoters(in: confState) { requestPreVote(of: voter) }
    }
}
