// A member whose state machine is damaged. Its log is intact, so it still stores entries and votes: the cluster keeps
// its quorum, and nothing that the member has acknowledged is lost. It applies nothing until a snapshot has replaced its
// state.
//
// It may have the only log with the newest entries, so it must be able to win an election. For that it follows the committed
// membership changes, ahead of its state. The snapshot takes it back to the membership of the new state.

import MoonraftBase

extension RaftCore {
    /// A halted member waits this many election timeouts longer than the others before it campaigns. It must campaign in
    /// the end, because it may be the only one with the newest entries. As leader it sends them, and then hands over.
    static let haltedElectionDelay = 3

    /// Stops handing out entries until a snapshot is installed. Entries that were handed out but not reported with
    /// `applied(to:)` are taken back.
    package mutating func halt() {
        isHalted = true
        deliveredIndex = appliedIndex
        election.postponedCampaign = nil
    }

    /// The next committed membership change that keeps this halted member from campaigning; nil if there is none.
    package var changeWhileHalted: Entry? {
        guard isHalted, pendingInstall == nil, role != .leader, !confState.voters.isEmpty,
            let index = unappliedConfigChanges.first, index <= min(commitIndex, log.stableIndex)
        else { return nil }
        return log.entry(at: index)
    }

    /// Lets `changeWhileHalted` take effect. As for `applyConfigChange(_:at:)`, nil stands for a rejected change.
    package mutating func adoptWhileHalted(_ change: ConfigChange?) {
        precondition(changeWhileHalted != nil, "no change is due among \(unappliedConfigChanges), halted \(isHalted)")
        unappliedConfigChanges.removeFirst()
        if let change, let result = try? confState.applying(change) { adopt(result) }
    }

    /// Records on the leader whether a member is halted. Leadership is not handed over to such a member.
    package mutating func report(_ peer: MemberID, isHalted: Bool) {
        guard role == .leader, let position = position(of: peer) else { return }
        progress[position].isHalted = isHalted
    }

    /// Whether the snapshot that is being installed restarts the log. Otherwise no batch carries it, and the host installs
    /// it as soon as `log.stableIndex` has reached its index.
    package var installRestartsLog: Bool { durability.snapshot != nil }

    /// Whether a halted member can take its state from this snapshot and keep its log. The state must not go back,
    /// because watchers have seen it.
    func repairs(_ snapshot: SnapshotMetadata) -> Bool {
        isHalted && pendingInstall == nil && snapshot.index >= appliedIndex
            && log.term(at: snapshot.index) == snapshot.term && snapshot.confState.contains(id)
    }

    /// Accepts a snapshot that `repairs`. The entries after it stay, because the leader may have counted them.
    mutating func beginRepair(with snapshot: SnapshotMetadata) {
        raiseCommit(to: snapshot.index)
        pendingInstall = snapshot
        confState = snapshot.confState
        unappliedConfigChanges = []
        for index in stride(from: snapshot.index + 1, through: log.lastIndex, by: 1)
        where log.entry(at: index)?.kind == .configChange {
            unappliedConfigChanges.append(index)
        }
        rebuildProgress()
    }
}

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
