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
        plan.requests = membership.management.openRequests(now: now, isRemoved: machine.isRemoved)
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
        var reported = known ?? PeerInfo()
        if known == nil {
            reported.isStopping = otherVoters.contains {
                participation.info(of: $0)?.stoppedVoters.contains(member.id) == true
            }
        }
        return MembershipPlan.Observed(
            member: member, isReachable: isReachable(member.id),
            isCaughtUp: raft.hasReplicated(membership.management.caughtUpIndex, to: member.id),
            isStopping: reported.isStopping,
            wanted: reported.wanted, isVerified: integrity.comparison.verified.contains(member.id))
    }

    /// - Returns: what was begun, for the log; nil if there is nothing to report yet.
    private func perform(_ step: MembershipPlan.Step) -> String? {
        switch step {
        case .add(let request):
            let member = Member(id: request.id, name: "", peerURLs: request.peerURLs, clientURLs: [], isLearner: true)
            return propose(.add(member), "adding \(request.peerURLs.joined(separator: ",")) as a learner")
        case .promote(let id): return propose(.promote(id), "promoting \(view.describe(id)), which has caught up")
        case .remove(let id, .lostData):
            return propose(.remove(id), "replacing \(view.describe(id)), which lost its data")
        case .remove(let id, .stalled):
            return propose(.remove(id), "removing \(view.describe(id)), a learner that is silent while others wait")
        case .remove(let id, .unwanted(let size)):
            return propose(.remove(id), "removing \(view.describe(id)), which is not among the \(size) wanted members")
        case .verify:
            guard integrity.comparison.requestVerification() else { return nil }
            return "a shrink waits until the members have verified their databases"
                + (mayUse(.version06) ? "" : ", which needs version 0.6 or later")
        case .handOver(let target):
            guard (try? raft.transferLeadership(to: target)) != nil else { return nil }
            return "transferring leadership to \(view.describe(target)), because this member is not wanted"
        }
    }

    private func propose(_ change: MembershipChange, _ text: String) -> String? {
        let list = ChangeList([change])
        guard machine.checkMembership(change) == nil, let encoded = list.encoded,
            (try? raft.proposeConfigChange(ConfigChange(list.steps, context: EntryTag.managed.bytes + encoded))) != nil
        else { return nil }
        return text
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
        let rule = StopRule(
            others: otherVoters.map(stopping),
            position: membership.management.wanted == nil ? 0 : position(of: raft.id) ?? .max,
            hasSeenFirstStop: membership.management.hasSeenFirstStop)
        return rule.mayStop
    }

    /// Runs at each tick. Remembers the stops of others while this member waits for its own.
    func followStops() {
        guard membership.management.stopAnnouncedAt != nil else { return }
        let voters = otherVoters.map(stopping)
        membership.management.observeStops(of: voters)
        let stopped = otherVoters.filter { !liveness.isConnected($0) && participation.info(of: $0)?.isStopping == true }
        announce { $0.stoppedVoters = stopped }
    }

    private var otherVoters: [MemberID] { raft.confState.voters.filter { $0 != raft.id } }

    private func position(of id: MemberID) -> Int? {
        machine.member(id).flatMap { membership.management.wanted?.position(of: $0) }
    }

    private func stopping(_ id: MemberID) -> StopRule.Voter {
        let reported = participation.info(of: id)
        return StopRule.Voter(
            isConnected: liveness.isConnected(id), isStopping: reported?.isStopping == true,
            isFirst: position(of: id) == 0, wantedSize: reported?.wanted.size ?? 0)
    }
}
