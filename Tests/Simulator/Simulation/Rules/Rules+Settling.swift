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
        checker.require(hasSettled, "a quorum of one lineage runs, but it does not recover: \(restReport)")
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
                guard let process = member.process, !hasConcededForGood(process) else { return false }
                let voters = process.replica.raft.confState.voters
                return voters.count { self.member($0)?.process.map { isOneLineage(process, $0) } == true } > voters
                    .count / 2
            }
    }

    /// A recorded concession stands even if the winner is gone. But two sides must not have conceded to each other. An empty
    /// cluster does not serve beside a member with data.
    private func hasConcededForGood(_ process: MemberProcess) -> Bool {
        let machine = process.replica.machine
        let others = members.compactMap(\.process).filter { !isOneLineage(process, $0) }.map(\.replica)
        if machine.isUnused { return others.contains { !$0.machine.isUnused } }
        guard let winner = machine.lineage.concededTo else { return false }
        return !others.contains { other in
            let isVoter = process.replica.raft.confState.isVoter(other.raft.id)
            return other.machine.lineage.id == winner
                && (other.machine.hasConceded || (winner == machine.lineage.id && isVoter))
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
