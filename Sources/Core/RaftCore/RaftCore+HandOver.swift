// Giving up leadership (thesis 3.10): once the successor has caught up, or at once.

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
