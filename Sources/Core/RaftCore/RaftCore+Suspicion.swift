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

/// The pre-vote of a follower that has evidence that its leader's process has ended (RaftCore+Suspicion.swift).
struct Suspicion: Sendable {
    /// The first tick can come at once, so two ticks ensure a wait of one interval.
    static let maxTicksForAllResponses = 2

    /// The leader, and the members whose connections have failed. They are neither asked nor awaited, even if they return:
    /// the fault may then have been in the network, and the leader is about to return too.
    private var absent: Set<MemberID>
    private var responses: [MemberID: Bool]
    private var ticks = 0
    /// Whether this member has left the election to a better candidate.
    private(set) var hasYielded = false

    init(own: MemberID, absent: [MemberID]) {
        responses = [own: true]
        self.absent = Set(absent)
    }

    mutating func tick() { ticks += 1 }

    mutating func yieldToRival() { hasYielded = true }

    mutating func lostConnection(to peer: MemberID) { absent.insert(peer) }

    mutating func record(vote isGranted: Bool, of voter: MemberID) { responses[voter] = isGranted }

    /// The voters that can be reached and have not responded.
    func awaitedVoters(in confState: ConfState) -> [MemberID] {
        confState.members.filter { confState.isVoter($0) && responses[$0] == nil && !absent.contains($0) }
    }

    /// Whether the election may begin. Of five voters, the second best can get a majority too, and the two would split the
    /// vote. So a candidate briefly waits for all responses.
    func isConfirmed(by confState: ConfState) -> Bool {
        Quorum.outcome(confState) { responses[$0] } == .won
            && (ticks >= Self.maxTicksForAllResponses || awaitedVoters(in: confState).isEmpty)
    }
}
