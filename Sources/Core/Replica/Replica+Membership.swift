// Membership changes. The leader checks each change. Changes go through the log one at a time
// and take effect when they are applied (thesis, chapter 4). A change that cannot be proposed yet waits in a queue;
// every change gets a response.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    /// Queues a change if this member is the leader. Otherwise forwards it to the leader.
    func changeMembership(_ changes: [MembershipChange], _ requester: RequestOrigin<[Member]>, since: Instant) {
        if requester.isAbandoned(at: ticker.lastTick) { return reject(requester, .timedOut) }
        let list = ChangeList(changes)
        // A new member could not get a snapshot of damaged data.
        guard let encoded = list.encoded, !integrity.isUnrepairable, serving.level != .nothing else {
            return reject(requester, .unhealthyCluster)
        }
        if raft.role == .leader {
            let change = Membership.QueuedChange(list: list, requester: requester, since: since)
            if !membership.enqueue(change) { reject(requester, .tooManyRequests) }
            return
        }
        guard case .local(let waiter) = requester else {
            return reject(requester, .leaderChanged)
        }
        forward(.changeMembership(encoded), as: .changes(changes, waiter, since: since))
    }

    /// Proposes queued changes until one of them has to wait.
    func proposeChanges() {
        membership.beginAttempt()
        guard mayProposeChange else { return }
        while let next = membership.nextChange {
            if let error = next.requester.isAbandoned(at: ticker.lastTick) ? .timedOut : rejection(of: next.list) {
                membership.dequeueChange()
                reject(next.requester, error)
                continue
            }
            guard propose(next) else { return }
            membership.dequeueChange()
        }
    }

    /// Whether this leader knows the members against which a change will be applied. Its own check of the change is then
    /// final, which a halted member relies on.
    var mayProposeChange: Bool {
        raft.role == .leader && hasAppliedInTerm
            && !stride(from: raft.appliedIndex + 1, through: raft.lastIndex, by: 1).contains { index in
                raft.log.entry(at: index).map { $0.kind == .normal && Command.kind(of: $0.data) == .memberURLs } == true
            }
    }

    /// - Returns: false when the change has to wait.
    private func propose(_ next: Membership.QueuedChange) -> Bool {
        guard let encoded = next.list.encoded else { return true }
        let tag: EntryTag
        switch next.requester {
        case .local: tag = proposals.nextTag
        case .peer(_, let run, let number): tag = EntryTag(run: run, number: number)
        }
        let change = ConfigChange(next.list.steps, context: tag.bytes + encoded)
        // A change cannot carry a time. Without one, nobody could tell whether it came before a force or a restore.
        if !raft.hasUnappliedChange, clock.needsStamp(term: raft.term) { proposeTime(ticker.lastTick) }
        do throws(ProposalError) {
            _ = try raft.proposeConfigChange(change)
            if case .local(let waiter) = next.requester {
                proposals.track(.changes(next.list.changes, waiter, since: next.since), term: raft.term)
            }
            return true
        } catch {
            switch error {
            case .configChangePending, .notCommittedInTerm, .transferring, .notLeader: return false
            case .configChangeRejected(.learnerBehind):
                reject(next.requester, .learnerNotReady)
            case .uncommittedFull: reject(next.requester, .tooManyRequests)
            case .configChangeRejected, .payloadTooLarge, .emptyPayload:
                reject(next.requester, .unhealthyCluster)
            }
            return true
        }
    }

    /// Empties the queue after this member has lost leadership. Local changes wait for the next leader; changes of
    /// other members are rejected, and those members try again.
    func rejectQueuedChanges() {
        for queued in membership.takeChanges() {
            switch queued.requester {
            case .local(let waiter):
                proposals.park(.changes(queued.list.changes, waiter, since: queued.since))
            case .peer: reject(queued.requester, .leaderChanged)
            }
        }
    }

    // MARK: Checks of the leader

    /// Why the leader rejects these changes; nil when it proposes them.
    private func rejection(of list: ChangeList) -> NodeError? {
        if let error = machine.checkMembership(list.changes) { return NodeError(error) }
        if list.changes.exceeds(maxLearners: configuration.maxLearners, with: machine.members) {
            return .tooManyLearners
        }
        guard configuration.strictReconfiguration else { return nil }
        let voters = machine.members.filter { !$0.isLearner }.map {
            // A quorum that needs a withheld snapshot could not even commit the end of the alarm.
            let isStuck = machine.isDisputed($0.id) && raft.needsSnapshot($0.id)
            return QuorumGuard.Voter(
                id: $0.id, hasStarted: !$0.name.isEmpty, isReachable: isReachable($0.id) && !isStuck)
        }
        return list.changes.compactMap(QuorumGuard(voters: voters).rejection(of:)).first
    }

    /// Whether this member has heard from `id` within an election timeout.
    func isReachable(_ id: MemberID) -> Bool {
        id == raft.id || liveness.hasHeard(from: id, within: configuration.electionTimeout, now: ticker.lastTick)
    }
}

// Managed membership: the leader observes the members, and takes one step of the plan at a tick
// (Managed/MembershipPlan.swift). The plan has no memory, so a new leader continues where the last one stopped.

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

// The leader raises the cluster's feature level (StateMachine/FeatureLevel.swift) once all members can follow.

extension Replica {
    /// Whether a command that needs this level may enter the log now. It may directly follow the entry that raises the level.
    func mayUse(_ level: FeatureLevel) -> Bool { level <= max(machine.featureLevel, leaderState.proposedFeatureLevel) }

    /// The highest level that every member supports and permits. A member that is not connected permits none, because
    /// somebody may be taking it back to an earlier release. All permit the oldest one, because no release below it can take part.
    private var commonFeatureLevel: FeatureLevel {
        let levels = machine.members.map { member -> FeatureLevel in
            if member.id == raft.id { return peerInfo.permittedFeatureLevel }
            if let level = participation.permittedFeatureLevel(ofDivergedPeer: member.id) { return level }
            return isConnected(member.id)
                ? participation.info(of: member.id)?.permittedFeatureLevel ?? .oldest : .oldest
        }
        return levels.min() ?? .oldest
    }

    /// Runs at each tick of a leader, and when a member connects to it.
    func raiseFeatureLevel(_ now: Instant) {
        // A member that is being added has not said yet what it supports.
        guard !mayUse(peerInfo.supportedFeatureLevel), !raft.hasUnappliedChange else { return }
        let level = commonFeatureLevel
        guard !mayUse(level) else { return }
        let before = leaderState.raiseFeatureLevel(to: level)
        if !proposeOwn([Command.raiseFeatureLevel(to: level)], now: now) { leaderState.revertFeatureLevel(to: before) }
    }
}
