// Giving up leadership (thesis 3.10): to a chosen member, to the best one, or at once.

import MoonraftBase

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

    /// The best target for a transfer: of the voters heard from within an election timeout, the one with the
    /// longest log, and among equals the one with the lowest id. Nil on a follower and when there is no candidate.
    ///
    /// Excludes voters that are about to leave a joint configuration, because they would have to transfer
    /// leadership again, and members that are halted or receiving a snapshot, because they cannot lead.
    package var bestTransferTarget: MemberID? {
        guard role == .leader else { return nil }
        var best: Progress?
        for peer in progress where peer.id != id && peer.isRecentlyActive && !peer.isHalted {
            if case .snapshot = peer.state { continue }
            // A halted leader cannot bring new voters up to date, so it may depend on one that leaves.
            guard isHalted ? confState.isVoter(peer.id) : confState.voters.contains(peer.id) else { continue }
            if let best, peer.match <= best.match { continue }
            best = peer
        }
        return best?.id
    }

    /// How far the other voters have shown that they could commit without this leader's disk.
    ///
    /// A voter that responds but does not follow the log counts like the best one. It may be waiting for a snapshot from this
    /// very disk, and a successor would bring it up to date. At the start of a term, a slow voter looks the same.
    package var indexWithinReachOfOthers: LogIndex {
        let best = bestTransferTarget.flatMap(position).map { progress[$0].match } ?? 0
        return Quorum.reached(confState) { voter in
            guard voter != id, let peer = progress.first(where: { $0.id == voter }) else { return 0 }
            return peer.isRecentlyActive && peer.state != .replicate && hasCommittedInTerm ? best : peer.match
        }
    }

    /// Gives up leadership at once because the host cannot work as leader, for example because its disk does not
    /// respond. Does nothing on a follower.
    ///
    /// The best successor is asked to start an election without waiting for its timeout, whether or not it has all
    /// entries. It has at least what the other active voters are known to have, and everything sent to it before
    /// arrives before the request. If it lacks an entry that may be committed, the members that have the entry withhold
    /// their votes (thesis 3.6.1), and a normal election follows. Entries that are not replicated yet may be lost, as
    /// with any leader that fails.
    ///
    /// This member does not start an election itself before an election timeout has passed.
    package mutating func resign() {
        guard role == .leader else { return }
        let successor = bestTransferTarget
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
