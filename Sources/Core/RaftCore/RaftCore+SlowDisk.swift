// Lets a member with a slow disk keep up with the others (docs/internals/replication.md, "A slow disk").
//
// A committed entry is durable on a quorum, so a member may apply it before its own sync has ended. A follower's responses
// still wait for that sync, so two notices do their other work. Neither counts towards a quorum.
//
// After a crash, a member can lack entries that it has served. It has not acknowledged them to the leader, so it is
// only behind. Its earlier Hello messages named committed entries, which contradict no log of its lineage. A change
// feed repeats those events, and the archive is compared with the log only after a read index.
//
// A follower's late acknowledgements would still hold back its commit index and its next entries. So the leader tells
// it what is `committed`, and the follower reports what it has `received`. The follower accepts a commit index only if
// its entry there has the leader's term, which proves that the logs match. A lost notice only costs time.

import MoonraftBase

extension RaftCore {
    /// Lets `Ready.committed` run ahead of this member's disk, by at most `maxInflightBytes`, and up to the first membership
    /// change. The host must keep the effects of an entry off its disk until `log.stableIndex` has reached it.
    package mutating func applyEarly(while isAllowed: (Entry) -> Bool) {
        durability.earlyApply.extend(
            through: commitIndex, of: log, maxBytes: configuration.maxInflightBytes, while: isAllowed)
    }

    /// Handles a commit index that the leader has sent without knowing whether this log has the entry. An entry of the leader's
    /// term proves that the logs match up to there.
    mutating func handleCommitted(index: LogIndex, from sender: MemberID) {
        if sender == leader, log.term(at: index) == term { raiseCommit(to: index) }
    }

    /// Tells the leader how far its appends have arrived, if many of them wait for the disk.
    mutating func reportReceived(index: LogIndex, to leader: MemberID) {
        let isDue = durability.countAppend(
            noticeInterval: configuration.maxInflightMessages / 4, maxHeld: configuration.maxHeldMessages)
        if isDue { sendNow(.received(index: index), to: leader, term: term) }
    }

    mutating func handleReceived(index: LogIndex, from peer: MemberID) {
        guard role == .leader, let position = position(of: peer) else { return }
        progress[position].received(through: index)
        outbox.isReplicationDue = true
    }
}
