// The leader's proposals, heartbeats and commit rule.

import MoonraftBase

extension RaftCore {
    /// Appends one entry for each payload, all or none, and returns their indexes.
    ///
    /// The payloads are shared, not copied. The entries belong to the current `term`. If another entry appears at
    /// one of these indexes, the proposal is lost.
    package mutating func propose(
        _ payloads: [[UInt8]]
    ) throws(ProposalError) -> Range<LogIndex> {
        try checkMayPropose()
        var bytes = 0
        for payload in payloads {
            if payload.isEmpty { throw .emptyPayload }
            if payload.count > configuration.maxEntryBytes {
                throw .payloadTooLarge(bytes: payload.count)
            }
            bytes += payload.count
        }
        if uncommittedBytes > 0, uncommittedBytes + bytes > configuration.maxUncommittedBytes {
            throw .uncommittedFull
        }
        let first = log.lastIndex + 1
        uncommittedBytes += bytes
        for payload in payloads { log.append(term: term, kind: .normal, data: payload) }
        if !payloads.isEmpty { noteAppended() }
        return first..<log.lastIndex + 1
    }

    /// Advances time on the leader.
    mutating func tickLeader() {
        for position in progress.indices where progress[position].id != id {
            progress[position].tick(electionTicks: configuration.electionTicks)
        }
        if configuration.checkQuorum, !hasHeardQuorum {
            return becomeFollower(term: term, leader: nil)
        }
        if electionElapsed >= configuration.electionTicks {
            electionElapsed = 0
            transferTarget = nil
            leaveJointIfDue()
        }
        heartbeatElapsed += 1
        if heartbeatElapsed >= configuration.heartbeatTicks {
            heartbeatElapsed = 0
            reads.isHeartbeatDue = true
            outbox.isReplicationDue = true
        }
    }

    /// Throws if this member may not append proposals now.
    func checkMayPropose() throws(ProposalError) {
        guard role == .leader else { throw .notLeader(leader: leader) }
        if let transferTarget { throw .transferring(to: transferTarget) }
    }

    /// Schedules new entries to be sent.
    mutating func noteAppended() {
        updateOwnProgress()
        outbox.isReplicationDue = true
    }

    /// Whether the leader holds back its new entries. This cannot deadlock: the earlier entries belong to this term and
    /// have been handed out, so they commit without the new ones.
    var isGathering: Bool {
        policy.gathersEntries && commitIndex < log.handedOutIndex && role == .leader && confState.voters.count > 1
            && log.lastIndex - log.handedOutIndex < configuration.maxGatheredEntries
            && !durability.isBatchRequired && transferTarget == nil && hasCommittedInTerm
    }

    /// Updates this member's own progress from its durable entries.
    ///
    /// The leader sends entries while it writes them itself. It must not count itself before they are durable.
    mutating func updateOwnProgress() {
        guard let position = position(of: id) else { return }
        progress[position].becomeSelf(stable: log.stableIndex, lastIndex: log.lastIndex)
    }

    /// Commits the entries that a majority has durably, if the last of them belongs to the current term.
    ///
    /// Entries of earlier terms are never committed by counting, because a later leader could still replace them
    /// (thesis, figure 3.7). They are committed together with the first entry of this term.
    mutating func advanceCommit() {
        guard role == .leader else { return }
        let progress = progress
        let reached = Quorum.reached(confState) { voter in
            progress.first { $0.id == voter }?.match ?? 0
        }
        guard reached > commitIndex, log.term(at: reached) == term else { return }
        raiseCommit(to: reached)
        outbox.isReplicationDue = true
        startDeferredReads()
    }

    /// Advances the commit index. It never decreases and never exceeds the log.
    mutating func raiseCommit(to index: LogIndex) {
        guard index > commitIndex else { return }
        precondition(
            index <= log.lastIndex, "commit \(index) beyond the log's end \(log.lastIndex)")
        commitIndex = index
    }

    func position(of id: MemberID) -> Int? { progress.firstIndex { $0.id == id } }

    /// Whether a quorum was heard from within the last election timeout. Members that the leader has only just
    /// begun to wait for count as heard.
    private var hasHeardQuorum: Bool {
        let id = id
        let progress = progress
        let limit = configuration.electionTicks
        return Quorum.outcome(confState) { voter in
            voter == id || progress.contains { $0.id == voter && $0.silentTicks < limit }
        } == .won
    }
}
