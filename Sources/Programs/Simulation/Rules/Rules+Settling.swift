// The second phase of a run whose lineage may have forked. The members need not become equal, because only an operator may
// choose between two lineages. But at most one lineage serves, it does serve if it can, and alarms report the rest.

import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine

extension Simulation {
    /// A member remembers a diverged peer for 10 s and surveys its peers every 3 s. The rest is for elections.
    private var meetingTime: Nanoseconds { 15 * second + 10 * knobs.electionTimeout }

    func settleAfterFork() {
        pass(meetingTime)
        let since = now
        let hasSettled = wait(atMost: restLimit) {
            checkOneLineageServes()
            return now > since + 5 * knobs.electionTimeout
                && (!canServe || ledger.lastSuccess > since && havePodsJoined)
        }
        checker.require(hasSettled, "a quorum of one history runs, but it does not recover: \(restReport)")
        // Hashes are compared once a second, and an alarm takes a round trip.
        pass(3 * second + 3 * knobs.electionTimeout)
        checkOneLineageServes()
        checkWrongCopiesAreReported()
        if let leader = servingLeader, let process = leader.process { checkLostWritesAreReported(by: leader, process) }
    }

    /// Whether a majority of some member's voters runs with that member's lineage, and no alarm forbids writes.
    private var canServe: Bool {
        !hasCorruptAlarm
            && members.contains { member in
                guard let process = member.process, !hasConcededToFork(process) else { return false }
                let voters = process.replica.raft.confState.voters
                return voters.count { self.member($0)?.process.map { isOneLineage(process, $0) } == true } > voters
                    .count / 2
            }
    }

    /// A concession to a restored or forced cluster, or from one, stands as long as a member of the winner runs. It stands even
    /// if the winner loses its quorum, because clients would otherwise move back and forth.
    private func hasConcededToFork(_ process: MemberProcess) -> Bool {
        let replica = process.replica
        return replica.serving == .otherHistory
            && members.compactMap(\.process).contains { other in
                other.replica.serving != .otherHistory
                    && (!other.replica.machine.lineage.isSame(as: replica.machine.lineage)
                        || !replica.raft.confState.isVoter(other.replica.raft.id))
            }
    }

    private func isOneLineage(_ one: MemberProcess, _ other: MemberProcess) -> Bool {
        let own = one.replica.peerInfo
        let theirs = other.replica.peerInfo
        return one.clusterID == other.clusterID && !own.isWaiting && !theirs.isWaiting
            && own.lineage.flatMap { theirs.lineage?.agrees(with: $0) } != false
            && own.incarnations.conflict(with: theirs.incarnations) == nil
            && (theirs.incarnations[one.replica.raft.id] ?? own.incarnation) == own.incarnation
            && (own.incarnations[other.replica.raft.id] ?? theirs.incarnation) == theirs.incarnation
            && !past(of: one).diverges(from: past(of: other))
    }

    /// Whether every wanted pod votes, unless its data belongs to another lineage or cluster.
    private var havePodsJoined: Bool {
        guard let leader = servingLeader?.process else { return pods.isEmpty }
        return pods.prefix(wantedSize).allSatisfy { pod in
            guard let process = pod.member?.process else {
                return pod.former.map { $0.clusterID != leader.clusterID } ?? false
            }
            return leader.replica.raft.confState.isVoter(process.replica.raft.id) || !isOneLineage(leader, process)
        }
    }
}
