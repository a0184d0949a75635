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

// Signs of life on a slow link.
//
// A large message can take longer than an election timeout, so its first bytes already show that the sender is alive.
// But they only show that it was alive when it sent them. If a leader hangs or has resigned, its queued appends may
// keep arriving for a minute. Heartbeats overtake that queue, so data replaces them only for a limited time. After that
// the follower ignores the leader's data until the next heartbeat, and its election timeout runs.

extension RaftCore {
    /// Records that a part of a message has arrived from `peer`.
    package mutating func receiving(from peer: MemberID) {
        if role == .leader {
            if let position = position(of: peer) { progress[position].heard() }
        } else if leader == peer, !isLeaderStalled {
            electionElapsed = 0
            election.suspicion = nil
        }
    }

    /// Whether the leader of this term has sent nothing but data for too long.
    var isLeaderStalled: Bool {
        ticksWithoutHeartbeat >= configuration.electionTicks * RaftConfiguration.maxTimeoutsWithoutHeartbeat
    }
}

// Giving up leadership (thesis 3.10): once the successor has caught up, or at once.

extension RaftCore {
    /// Transfers leadership to a voter (thesis 3.10).
    ///
    /// Proposals are rejected until the target is the leader or an election timeout has passed. A new target replaces
    /// an earlier one.
    package mutating func transferLeadership(to target: MemberID) throws(TransferError) {
        guard role == .leader else { throw .notLeader(leader: leader) }
        guard target != id else { throw .alreadyLeader }
        guard let position = position(of: target) else { throw .unknownMember }
        guard confState.isVoter(target) else { throw .notVoter }
        if transferTarget == target { return }
        transferTarget = target
        electionElapsed = 0
        if progress[position].match == log.lastIndex {
            requestCampaign(at: position)
        } else {
            progress[position].requestAppend()
            outbox.isReplicationDue = true
        }
    }

    /// Asks the member at `position` to start an election. Sends it the commit index first: without knowing that a
    /// membership change is committed, it could not win.
    mutating func requestCampaign(at position: Int) {
        announceCommit(at: position)
        sendNow(.timeoutNow, to: progress[position].id, term: term)
    }

    /// The voters that could take over and were heard from within an election timeout, by ascending id. Empty on a follower.
    ///
    /// Excludes voters that are about to leave a joint configuration, because they would have to transfer
    /// leadership again, and members that are halted or receiving a snapshot, because they cannot lead.
    package var transferCandidates: [Progress] {
        guard role == .leader else { return [] }
        return progress.filter { peer in
            guard peer.id != id, peer.isRecentlyActive, !peer.isHalted else { return false }
            if case .snapshot = peer.state { return false }
            // A halted leader cannot bring new voters up to date, so it may depend on one that leaves.
            return isHalted ? confState.isVoter(peer.id) : confState.voters.contains(peer.id)
        }
    }

    /// How far the other voters have shown that they could commit without this leader's disk.
    ///
    /// A voter that responds but does not follow the log counts like the best one. It may be waiting for a snapshot from this
    /// very disk, and a successor would bring it up to date. At the start of a term, a slow voter looks the same.
    package var indexWithinReachOfOthers: LogIndex {
        let best = transferCandidates.map(\.match).max() ?? 0
        return Quorum.reached(confState) { voter in
            guard voter != id, let peer = progress.first(where: { $0.id == voter }) else { return 0 }
            return peer.isRecentlyActive && peer.state != .replicate && hasCommittedInTerm ? best : peer.match
        }
    }

    /// Gives up leadership at once because the host cannot work as leader, for example because its disk does not
    /// respond. Does nothing on a follower.
    ///
    /// The successor is asked to start an election without waiting for its timeout, whether or not it has all
    /// entries. It should have what the other active voters are known to have, and everything sent to it before
    /// arrives before the request. If it lacks an entry that may be committed, the members that have the entry withhold
    /// their votes (thesis 3.6.1), and a normal election follows. Entries that are not replicated yet may be lost, as
    /// with any leader that fails.
    ///
    /// This member does not start an election itself before an election timeout has passed.
    package mutating func resign(to successor: MemberID?) {
        guard role == .leader else { return }
        replicate()
        if let successor { sendNow(.timeoutNow, to: successor, term: term) }
        becomeFollower(term: term, leader: nil)
    }

    /// Whether this leader heard from `member` within the last election timeout. Always true for itself, always
    /// false on a follower.
    package func isRecentlyActive(_ member: MemberID) -> Bool {
        guard role == .leader else { return false }
        return progress.contains { $0.id == member && ($0.id == id || $0.isRecentlyActive) }
    }
}
