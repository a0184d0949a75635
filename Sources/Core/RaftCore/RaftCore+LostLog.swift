// A member whose disk has lost a part of the log (Alagappan and others, "Protocol-Aware Recovery for Consensus-Based
// Storage", FAST 2018).
//
// The member may have acknowledged entries and cast votes that it no longer knows. It knows only a bound: none of them
// had a term above `lostTerm`. Three rules keep Raft's guarantees:
//
// 1. It continues in a term above `lostTerm`, so it cannot vote twice in a term. A leader that still counts on its lost
//    entries has a lower term and steps down. The next leader finds out where the log ends now.
// 2. It votes as if its log ended with an infinite index in `lostTerm`, and that includes its vote for itself. The rule
//    ends with the first entry of a later term: the leader of that term had all committed entries, and has sent them.
// 3. If too many members follow rule 2, nobody can win. But their vote requests say where their logs end. A member that
//    has heard this from all other voters votes for a log that is as up to date as each of them. If an intact copy of a
//    committed entry exists, that log has it.

import MoonraftBase

/// What a member knows about a loss in its log.
struct LostLog: Sendable {
    struct LogEnd: Sendable {
        var voter: MemberID
        var index: LogIndex
        var term: Term
    }

    /// 0 when nothing was lost.
    var lostTerm: Term = 0
    /// Whether the host cut off a write that looked unfinished.
    var hasTornTail = false
    /// The latest report of each other voter.
    var ends: [LogEnd] = []
}

extension RaftCore {
    /// Says what happened to the log on disk. Call it before the first input of every run.
    ///
    /// - Parameters:
    ///   - lostTerm: entries and votes of all terms up to this one may be missing; 0 if the log never lost anything.
    ///   - hasTornTail: whether a write that looked unfinished was cut off at this start.
    package mutating func restore(lostTerm: Term, hasTornTail: Bool) {
        lostLog.hasTornTail = hasTornTail
        if lostTerm > 0 { noteLoss(through: lostTerm) }
    }

    /// Whether the log may lack entries that this member has acknowledged.
    package var isLogIncomplete: Bool { lostLog.lostTerm > 0 && log.lastTerm <= lostLog.lostTerm }

    /// The voters that have not reported the end of their logs. Empty unless `isLogIncomplete`.
    package var awaitedVoters: [MemberID] {
        guard isLogIncomplete else { return [] }
        return confState.members.filter { member in
            member != id && confState.isVoter(member) && !lostLog.ends.contains { $0.voter == member }
        }
    }

    /// Whether a log that ends at `(index, term)` has every committed entry that this member may have lost.
    func coversLostEntries(index: LogIndex, term: Term) -> Bool {
        guard isLogIncomplete, term <= lostLog.lostTerm else { return true }
        // A member without a membership does not know whom it has to hear.
        return !confState.voters.isEmpty && awaitedVoters.isEmpty
            && lostLog.ends.allSatisfy { (term, index) >= ($0.term, $0.index) }
    }

    /// Records where a candidate's log ends.
    mutating func noteLogEnd(_ request: Message.VoteRequest, of voter: MemberID, term asked: Term) {
        // In an earlier term, the sender can still accept entries that this member has lost.
        let current = request.isPreVote ? asked - 1 : asked
        guard isLogIncomplete, current > lostLog.lostTerm, confState.isVoter(voter) else { return }
        lostLog.ends = lostLog.ends.filter { $0.voter != voter && confState.isVoter($0.voter) }
        lostLog.ends.append(LostLog.LogEnd(voter: voter, index: request.lastIndex, term: request.lastTerm))
    }

    /// Reports the end of this log to the other voters, instead of an election. A follower counts no responses.
    mutating func announceLogEnd() {
        becomeFollower(term: term, leader: nil)
        for member in confState.members where isAskedForVote(member) { requestPreVote(of: member) }
    }

    /// Handles a leader that knows more entries of this member than the log has. If a torn write was cut off, that
    /// write had been acknowledged, and the disk has lost a whole sector of it.
    mutating func noteMissingEntries(through commit: LogIndex) throws(StepError) {
        guard lostLog.hasTornTail else { throw .commitBeyondLog(commit: commit, lastIndex: log.lastIndex) }
        lostLog.hasTornTail = false
        noteLoss(through: term)
    }

    private mutating func noteLoss(through lostTerm: Term) {
        lostLog.lostTerm = min(lostTerm, RaftLog.maxTerm - 1)
        lostLog.ends = []
        if term <= lostLog.lostTerm { becomeFollower(term: lostLog.lostTerm + 1, leader: nil) }
    }
}
