// Validates every message before it is dispatched by kind: its form, and its term against this member's term.

import MoonraftBase

extension RaftCore {
    /// Rejects messages that no correct member sends. Afterwards, arithmetic on their numbers is safe.
    func checkForm(of message: Message) throws(StepError) {
        guard message.to == id, message.from != id, message.from != 0 else { throw .misaddressed }
        guard message.isWellFormed else { throw .malformed }
    }

    /// Handles a message with a higher term. Returns whether to process the message.
    mutating func acceptHigherTerm(_ message: Message) -> Bool {
        switch message.body {
        case .voteRequest(let request):
            // While a leader works, members ignore candidates that have only lost contact, or that were removed and
            // do not know it (thesis 4.2.3). An election requested by the leader itself is allowed.
            if isInContactWithLeader, !request.isTransfer { return false }
            // The grant would leave together with this member's vote, and depose the leader that this vote elects.
            if request.isPreVote, vote != 0, durability.isSyncingVote { return false }
            // A pre-vote request changes nothing here.
            if request.isPreVote { break }
            // A member that is halted or backs off waits longer than the others. A candidate that cannot win must not
            // restart that wait, so only a granted vote does.
            let elapsed = electionElapsed
            becomeFollower(term: message.term, leader: nil)
            electionElapsed = elapsed
        case .voteResponse(let response) where response.isPreVote && response.isGranted:
            // The vote was granted for the next term, which this member has not started yet.
            return (role == .preCandidate || election.suspicion != nil) && message.term == term + 1
        case .append, .heartbeat, .snapshot:
            becomeFollower(term: message.term, leader: message.from)
        case .voteResponse, .appendResponse, .heartbeatResponse, .newerTerm, .timeoutNow,
            .readRequest, .readResponse, .commitOffer, .committed, .received:
            // Only members may send these messages. A removed member may have a higher term, which must not depose
            // the leader.
            guard position(of: message.from) != nil else { return false }
            becomeFollower(term: message.term, leader: nil)
        }
        return true
    }

    /// Responds to a message with a lower term if the sender needs to know the current term.
    ///
    /// A leader of an old term must learn it. Otherwise a member that returned with a higher term would ignore that
    /// leader forever, while all others follow it. A candidate of an old term must learn it, or it would keep asking in
    /// vain.
    mutating func respondToLowerTerm(_ message: Message) {
        switch message.body {
        case .append, .heartbeat, .snapshot:
            sendWhenDurable(.newerTerm, to: message.from, term: term)
        case .voteRequest(let request):
            let rejection = Message.VoteResponse(
                isPreVote: request.isPreVote, isGranted: false, known: commitPoint)
            sendWhenDurable(.voteResponse(rejection), to: message.from, term: term)
        case .voteResponse, .appendResponse, .heartbeatResponse, .newerTerm, .timeoutNow,
            .readRequest, .readResponse, .commitOffer, .committed, .received:
            break
        }
    }

    /// Accepts `sender` as the leader of the current term.
    mutating func follow(_ sender: MemberID) throws(StepError) {
        if let leader, leader != sender {
            throw .secondLeader(term: term, known: leader, claims: sender)
        }
        if role != .follower { becomeFollower(term: term, leader: sender) }
        leader = sender
        electionElapsed = 0
        if election.suspicion != nil { election.suspicion = nil }
    }

    /// Whether this member is the leader or has recently heard from a leader that it does not suspect.
    var isInContactWithLeader: Bool {
        configuration.checkQuorum && leader != nil && election.suspicion == nil
            && electionElapsed < configuration.electionTicks
    }
}
