// Managed membership: the leader observes the members, and takes one step of the plan at a tick
// (Managed/MembershipPlan.swift). The plan has no memory, so a new leader continues where the last one stopped.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    func want(_ wanted: WantedMembers?) {
        membership.management.want(wanted)
        announce { $0.wanted = wanted?.summary ?? WantedMembers.Summary() }
    }

    /// The process asks every member, so a follower need not forward the request.
    func handle(_ request: JoinRequest, now: Instant) {
        if raft.role == .leader, !machine.isRemoved(request.id) { membership.management.receive(request, now: now) }
    }

    /// Runs at each tick of a leader.
    func manageMembers(_ now: Instant) {
        guard let wanted = membership.management.wanted else { return }
        var plan = MembershipPlan(wanted: wanted, leader: raft.id, members: machine.members.map(observe))
        let up = machine.members.filter { isReachable($0.id) }
        plan.requests = membership.management.openRequests(now: now, responding: up, isRemoved: machine.isRemoved)
        if let learner = plan.members.first(where: \.member.isLearner) {
            plan.isLearnerStalled = membership.management.isStalled(
                learner: learner.id, isReachable: learner.isReachable, now: now)
        }
        plan.doMembersDiffer = machine.hasCorruptAlarm
        if !plan.wantsToShrink { integrity.comparison.forgetVerification() }
        guard isSoleVoter || membership.management.isSettled(now: now), !membership.hasChanges,
            raft.transferTarget == nil, stopDeadline == nil, !isDamaged, let step = plan.nextStep,
            mayProposeChange
        else { return }
        if let done = perform(step) { effects.logEvents.append(.note(.info, "managed membership: \(done)")) }
    }

    private func observe(_ member: Member) -> MembershipPlan.Observed {
        let known = member.id == raft.id ? peerInfo : participation.info(of: member.id)
        let stopped = otherVoters.compactMap(participation.info).flatMap(\.stoppedVoters)
        return MembershipPlan.Observed(
            member: member, isReachable: isReachable(member.id),
            isCaughtUp: raft.hasReplicated(membership.management.caughtUpIndex, to: member.id),
            isStopping: known?.isStopping ?? stopped.contains(member.id),
            wanted: known?.wanted ?? WantedMembers.Summary(),
            isVerified: integrity.comparison.verified.contains(member.id))
    }

    /// - Returns: what was begun, for the log; nil if there is nothing to report yet.
    private func perform(_ step: MembershipPlan.Step) -> String? {
        switch step {
        case .add, .promote, .remove:
            guard let (change, text) = step.change(describe: view.describe) else { return nil }
            return propose(change) ? text : nil
        case .verify:
            guard integrity.comparison.requestVerification() else { return nil }
            return "a shrink waits until the members have verified their databases"
        case .handOver(let staying):
            return handOver(.unwanted, among: staying) ? "handing over, because this member is not wanted" : nil
        }
    }

    private func propose(_ change: MembershipChange) -> Bool {
        let list = ChangeList([change])
        guard machine.checkMembership(change) == nil, let encoded = list.encoded else { return false }
        let proposal = ConfigChange(list.steps, context: EntryTag.managed.bytes + encoded)
        return (try? raft.proposeConfigChange(proposal)) != nil
    }

    // MARK: A stop that waits

    func announceStop(_ now: Instant) {
        if membership.management.announceStop(now: now) { announce { $0.isStopping = true } }
    }

    /// Whether a member that has announced its stop is no longer needed. It first waits two ticks, so that of two members that
    /// stop at once, at least one hears of the other.
    package var mayStop: Bool {
        guard let announced = membership.management.stopAnnouncedAt else { return false }
        guard raft.confState.voters.contains(raft.id), !otherVoters.isEmpty else { return true }
        guard ticker.lastTick >= announced + configuration.tickInterval * 2 else { return false }
        return stopRule.mayStop
    }

    /// Runs at each tick. Remembers the stops of others while this member waits for its own.
    func followStops() {
        guard membership.management.stopAnnouncedAt != nil else { return }
        membership.management.observeStops(of: stopRule.others)
        let stopped = otherVoters.filter { !liveness.isConnected($0) && participation.info(of: $0)?.isStopping == true }
        announce { $0.stoppedVoters = stopped }
    }

    private var otherVoters: [MemberID] { raft.confState.voters.filter { $0 != raft.id } }

    private var stopRule: StopRule { StopRule(raft, machine, membership.management, participation, liveness) }
}
