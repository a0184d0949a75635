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
