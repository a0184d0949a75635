// Compares the members' data. The leader asks all members for their running hash at one log index, every few seconds.
// That hash covers the current state. The history is hashed on request too, but rarely, because that reads every record.
// After a compaction the members also send a hash of their history, and repeat it in
// case a message was lost.
//
// A member that differs from a majority repairs itself (Replica+Repair.swift). Without a majority nobody knows which copy
// is right, so the leader raises a CORRUPT alarm.

import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    // MARK: The running hash

    /// Starts a round of comparison when it is due. No member has applied beyond the leader's last entry yet.
    func requestHashes(_ now: UInt64) {
        guard raft.role == .leader, hasAppliedInTerm, !isDamaged, allSupportRepairs, raft.progress.count > 1,
            now >= integrity.nextComparison
        else { return }
        integrity.nextComparison = now &+ configuration.hashComparisonMilliseconds &* 1_000_000
        // The time identifies the round, also against those of earlier terms and runs.
        let round = Int64(truncatingIfNeeded: now)
        let includesHistory = isHistoryComparisonDue(now)
        for peer in raft.progress where peer.id != raft.id && supportsRepairs(peer.id) {
            send(.hashRequest(round: round, index: raft.lastIndex, includesHistory: includesHistory), to: peer.id)
        }
        hashRequested((round, raft.lastIndex, includesHistory), now: now)
    }

    /// A leader compares the histories once in its run, and then at the configured interval. Checksums find all later
    /// damage, but not what a file held before it got them. The first time waits until all members can take part.
    private func isHistoryComparisonDue(_ now: UInt64) -> Bool {
        guard let due = integrity.nextHistoryComparison, now >= due else { return false }
        if due == 0, raft.progress.contains(where: { !$0.isRecentlyActive || $0.match < raft.commitIndex }) {
            return false
        }
        integrity.nextHistoryComparison = configuration.historyComparisonNanoseconds.map { now &+ $0 }
        return true
    }

    /// A member that lags keeps the older request. Otherwise it might never reach the index of any.
    func hashRequested(_ request: (round: Int64, index: LogIndex, includesHistory: Bool), now: UInt64) {
        guard !awaitsSnapshot, integrity.hashRequest == nil, request.index >= machine.appliedIndex else { return }
        integrity.hashRequest = request
        if request.index == machine.appliedIndex { reportRunningHash(now) }
    }

    /// Runs directly after the requested entry has been applied.
    func reportRunningHash(_ now: UInt64) {
        guard let request = integrity.hashRequest.take(), let leader = raft.leader else { return }
        if request.includesHistory {
            effects.hashHistory = HistoryHashRequest(
                round: request.round, revision: machine.store.currentRevision,
                compactRevision: machine.store.compactRevision)
        }
        let body = IntegrityMessage.Body.hash(round: request.round, hash: machine.runningHash)
        // The leader's own hash waits for the next tick, because a comparison can halt it in the middle of a batch.
        if leader == raft.id { integrity.ownHash = body } else { send(body, to: leader) }
    }

    func compareRunningHash(of member: NodeID, round: Int64, hash: UInt32, now: UInt64) {
        guard mayCompare(member) else { return }
        statistics.hashComparisons &+= 1
        let differ = integrity.runningHashes.add(member, revision: round, hash: hash, voters: raft.confState.voters)
        accuse(differ, "after the same log entry", now)
    }

    // MARK: The hash of the history

    func historyHashed(round: Int64, hash: UInt32, now: UInt64) {
        guard !isDamaged, let leader = raft.leader else { return }
        if leader == raft.id { return compareHistory(of: leader, round: round, hash: hash, now: now) }
        send(.historyHash(round: round, hash: hash), to: leader)
    }

    func compareHistory(of member: NodeID, round: Int64, hash: UInt32, now: UInt64) {
        guard mayCompare(member) else { return }
        let differ = integrity.historyHashes.add(member, revision: round, hash: hash, voters: raft.confState.voters)
        accuse(differ, "in its history", now)
    }

    // MARK: The hash of a compaction

    func compactionHashed(_ revision: Int64, _ hash: UInt32, now: UInt64) {
        if isRepairing { return }
        ownReport = (revision, hash)
        reportAt = now
        resendReport(now)
    }

    /// Sends the newest hash to the leader, every five election timeouts.
    func resendReport(_ now: UInt64) {
        guard let ownReport, now >= reportAt, let leader = raft.leader else { return }
        reportAt = now &+ 5 &* configuration.electionNanoseconds
        if leader == raft.id {
            compare(raft.id, ownReport.revision, ownReport.hash, now: now)
        } else {
            effects.messages.append(
                .report(
                    CompactionReport(
                        from: raft.id, to: leader, compactRevision: ownReport.revision,
                        hash: ownReport.hash)))
        }
    }

    func compare(_ member: NodeID, _ revision: Int64, _ hash: UInt32, now: UInt64) {
        guard mayCompare(member) else { return }
        let differ = divergence.add(member, revision: revision, hash: hash, voters: raft.confState.voters)
        accuse(differ, "at compaction \(revision)", now)
    }

    // MARK: Consequences

    /// No alarm can be proposed during a leadership transfer. The member will report again.
    private func mayCompare(_ member: NodeID) -> Bool {
        raft.role == .leader && raft.transferTarget == nil && !isDamaged && raft.confState.contains(member)
    }

    private func accuse(_ members: [NodeID], _ place: @autoclosure () -> String, _ now: UInt64) {
        let isRepairable = allSupportRepairs && !raft.confState.voters.allSatisfy(members.contains)
        for member in members where isRepairable || !machine.alarms.contains(Alarm(member: member, type: .corrupt)) {
            effects.complaint = "member \(String(member, radix: 16)) has other data than the cluster \(place())"
            if !isRepairable {
                let alarm = Command.alarm(.activate, member: member, type: .corrupt, origin: .core)
                proposals.append(QueuedProposal(proposal: Proposal(entry: alarm, waiter: nil), since: lastTick))
            } else if member == raft.id {
                found(.diverged, now: now)
            } else {
                send(.diverged, to: member)
            }
        }
    }
}
