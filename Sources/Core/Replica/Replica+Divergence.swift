// The replica's part in the comparison of hashes. It sends its own hash to the leader, and repeats it in case a
// message was lost. The leader raises a CORRUPT alarm for members that differ.

import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    func compactionHashed(_ revision: Int64, _ hash: UInt32, now: UInt64) {
        ownReport = (revision, hash)
        reportAt = now
        resendReport(now)
    }

    /// Sends the newest hash to the leader, every five election timeouts.
    func resendReport(_ now: UInt64) {
        guard let ownReport, now >= reportAt, let leader = raft.leader else { return }
        reportAt = now &+ 5 &* configuration.electionNanoseconds
        if leader == raft.id {
            compare(raft.id, ownReport.revision, ownReport.hash)
        } else {
            effects.messages.append(
                .report(
                    CompactionReport(
                        from: raft.id, to: leader, compactRevision: ownReport.revision,
                        hash: ownReport.hash)))
        }
    }

    func compare(_ member: NodeID, _ revision: Int64, _ hash: UInt32) {
        // No alarm can be proposed during a leadership transfer. The member will repeat its report.
        guard raft.role == .leader, raft.transferTarget == nil, raft.confState.contains(member)
        else { return }
        let differ = divergence.add(
            member, revision: revision, hash: hash, voters: raft.confState.voters)
        for member in differ {
            effects.complaint =
                "member \(String(member, radix: 16)) has other data than the cluster at compaction \(revision)"
            proposals.append(
                QueuedProposal(
                    proposal: Proposal(
                        entry: Command.alarm(
                            .activate, member: member, type: .corrupt, origin: .core), waiter: nil),
                    since: lastTick))
        }
    }
}
