// Compares the members' data (Integrity/HashComparison.swift), and draws the consequences. A member that differs from a
// majority of independent copies repairs itself (Replica+Repair.swift). Otherwise nobody knows which copy is right: the
// leader raises the CORRUPT alarm, and no copy is replaced until more members, or the operator, have decided.
//
// A database becomes its own origin after a round in which the histories of all voters were equal. The leader starts
// such a round when two members report the same origin. A member that has found damage reports nothing, so its copy
// never counts.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    // MARK: Every member

    func hashRequested(_ request: HashRequest) {
        guard !awaitsSnapshot else { return }
        let isConfirmed = integrity.receive(request, appliedIndex: machine.appliedIndex)
        if isConfirmed, machine.origin != raft.id {
            machine.origin = raft.id
            backend.schedule.applied(bytes: 0)
        }
        if integrity.isHashDue(after: machine.appliedIndex) { reportHash() }
    }

    /// Runs directly after the requested entry has been applied.
    func reportHash() {
        let step = integrity.hash(
            runningHash: machine.runningHash, origin: machine.origin, revision: machine.store.currentRevision,
            compactRevision: machine.store.compactRevision)
        switch step {
        case .report(let report): send(report)
        case .compute(let job): effects.hashHistory = job
        case nil: break
        }
    }

    func historyHashed(_ job: HistoryHashJob, hash: UInt32) {
        if let report = integrity.finish(job, hash: hash) { send(report) }
    }

    private func send(_ report: HashReport) {
        guard let leader = raft.leader else { return }
        if leader == raft.id { integrity.keepOwnReport(report) } else { send(.hashReport(report), to: leader) }
    }

    // MARK: The leader

    /// Runs at each tick.
    func compareHashes(_ now: Instant) {
        for report in integrity.takeOwnReports() { compare(report, of: raft.id, now: now) }
        guard raft.role == .leader, hasAppliedInTerm, !isDamaged, raft.progress.count > 1 else { return }
        guard machine.hasComparableHash else { return }
        let peers = raft.progress.filter { participation.info(of: $0.id) != nil }
        let current = peers.filter {
            isReachable($0.id) && raft.hasReplicated(membership.management.caughtUpIndex, to: $0.id)
                && participation.info(of: $0.id)?.isDamaged != true
        }
        let disputes = machine.alarms.filter { $0.type == .dispute }
        if integrity.comparison.takeSettlement() {
            for alarm in disputes {
                proposeOwn(Command.alarm(.deactivate, member: alarm.member, type: .dispute, origin: .core), now: now)
            }
        }
        let situation = HashComparison.Situation(
            lastIndex: raft.lastIndex, compactRevision: machine.store.compactRevision, voters: raft.confState.voters,
            current: current.map(\.id) + [raft.id], isDisputed: !disputes.isEmpty)
        guard !peers.isEmpty, let request = integrity.comparison.nextRequest(situation, now: now) else { return }
        for peer in peers { send(.hashRequest(request), to: peer.id) }
        hashRequested(request)
    }

    func compare(_ report: HashReport, of member: MemberID, now: Instant) {
        // No alarm can be proposed during a leadership transfer. The next leader compares again.
        guard raft.role == .leader, raft.transferTarget == nil, !isDamaged, raft.confState.contains(member) else {
            return
        }
        statistics.hashComparisons &+= 1
        switch integrity.comparison.add(report, of: member, now: now) {
        case .open: break
        case .outvoted(let members):
            for member in members where !machine.alarms.contains(where: { $0.type == .corrupt }) {
                effects.warnings.append(
                    "member \(member) has other data than the cluster after the same log entry")
                if member == raft.id { found(.diverged, now: now) } else { send(.diverged, to: member) }
            }
        case .unclear:
            if !machine.hasCorruptAlarm {
                effects.warnings.append(
                    "the members have other data after the same log entry, and too few independent copies agree to tell who is "
                        + "right; see \"The members differ\" in \(MemberView.mistakesPage)")
            }
            for voter in raft.confState.voters { raiseAlarm(.dispute, for: voter, now: now) }
        }
    }
}
