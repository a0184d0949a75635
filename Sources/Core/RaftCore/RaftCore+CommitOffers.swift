// Lets a distant follower commit without the round trip of its acknowledgement. docs/internals/replication.md,
// "Commit offers", describes the idea.
//
// Four rules make it safe:
//
// 1. The entries are committed. The follower takes an offer only in the term of that offer, and only up to an entry of
//    that term, so its log equals the leader's up to there. The rest of the quorum had stored that entry in the same
//    term. This is Raft's commit rule; only the member that counts is another. Every later leader therefore has the
//    entry.
// 2. The quorum is the right one. An offer ends before the first change of the membership that the leader has not
//    applied. So only the leader commits such a change, and its membership is the one at the offered index.
// 3. Reads see them. A client can have its response before the leader's commit index moves. So the read index is the
//    highest of that index and all offers. A new leader serves reads only after it has committed an entry of its own
//    term, which follows everything that followers have committed. If the leader changes while a read waits for an
//    offered entry, the read asks again, because that entry may be gone.
// 4. Leases see them. Renewals and queries wait for the same read index. A renewal need not wait for offered entries if
//    its lease exists and none of them is a revocation. Only the leader counts the time of a lease, and it begins when
//    it applies the grant, which can only lengthen the lease.
//
// A leader makes offers only while its quorum is at least 1 ms away and commits are quick. These measurements choose
// between two correct ways, so no response depends on a clock.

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
