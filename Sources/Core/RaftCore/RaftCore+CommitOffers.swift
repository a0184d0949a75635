// Lets a distant follower commit without the round trip of its acknowledgement. The argument is in
// docs/internals/replication.md, "Commit offers".

import MoonraftBase

extension RaftCore {
    /// On a leader: no member has committed more than this in the current term.
    var maxCommitIndex: LogIndex { progress.reduce(commitIndex) { max($0, $1.offeredCommit) } }

    /// Tells the member at `position` what is committed as soon as it has stored the entries in flight.
    mutating func offerCommit(at position: Int) {
        let peer = progress[position]
        guard peer.mayGetCommitOffer, hasCommittedInTerm else { return }
        let index = commitIndex(completedBy: peer)
        guard index > max(peer.offeredCommit, commitIndex) else { return }
        progress[position].offeredCommit = index
        sendNow(.commitOffer(index: index), to: peer.id, term: term)
    }

    /// The commit index that the acknowledgement of all entries in flight to `peer` would give.
    private func commitIndex(completedBy peer: Progress) -> LogIndex {
        let progress = progress
        let reached = Quorum.reached(confState) { voter in
            voter == peer.id ? peer.next - 1 : progress.first { $0.id == voter }?.match ?? 0
        }
        // An offer cannot be withdrawn, so it ends before the membership changes.
        let limit = unappliedConfigChanges.first.map { $0 - 1 } ?? .max
        return min(reached, limit, peer.next - 1)
    }

    mutating func acceptCommitOffer(index: LogIndex, from sender: MemberID) {
        guard leader == sender else { return }
        durability.commitOffer = max(durability.commitOffer, index)
        commitOfferedEntries()
    }

    /// Commits the offered entries that are durable here. An entry of the current term proves that the log is the leader's
    /// up to there.
    mutating func commitOfferedEntries() {
        let index = min(durability.commitOffer, log.stableIndex)
        if index > commitIndex, log.term(at: index) == term { raiseCommit(to: index) }
    }
}
