// Everything that is triggered by time: Raft's ticks, request timeouts, the leader's work on leases and compaction,
// and leaving after removal.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    /// Does everything that is due at `now`. May be called at any time and must be called at `nextWake`.
    package func tick(now: Instant) {
        if let pause = ticker.tick(now: now) {
            runTimers(after: pause, now: now)
        } else if now >= leases.nextWake {
            checkLeases(now: now)
        }
        advanceBackend(now)
    }

    private func runTimers(after pause: Duration, now: Instant) {
        if pause > configuration.electionTimeout { effects.logEvents.append(.stoodStill(pause)) }
        countLateHeartbeats(pause)
        leadership.tick()
        raft.report(isDiskStalled: isStalled)
        raft.isFasterThanQuorum = raft.leader == nil && syncLeadOverQuorum > configuration.electionTimeout
        if participation.isWaiting {
            continueBootstrapWait(now)
        } else if !participation.isEvicted {
            raft.tick()
            holdFirstElection(now)
        }
        reviewPrecedence(now)
        effects.handshakes += participation.dropPeers(below: machine.featureLevel)
        membership.management.tick(commitIndex: raft.commitIndex, now: now)
        followStops()
        adaptToDistance(now)
        advanceSnapshots(now)
        checkIntegrity(now)
        expire(now)
        checkTransfer(now)
        relieveDisk()
        reviewLeadership(now)
        noteLag(now)
        reportLogRepair(now)
        publish(now)
        if !awaitsSnapshot { backend.sampleRevision(machine.store.currentRevision, now: now) }
        clock.observe(machine.times, revision: machine.store.currentRevision, now: now)
        if raft.leader != nil { leaderFound(now: now) }
        checkLeases(now: now)
        if raft.role == .leader, hasAppliedInTerm, serving.level != .nothing { runLeaderTimers(now) }
        if membership.mustStopAfterRemoval(now: now) { effects.isRemoved = true }
        if let stopDeadline, now >= stopDeadline { effects.isStopped = true }
    }

    // MARK: Timeouts

    private func expire(_ now: Instant) {
        let allowed = configuration.requestTimeout
        guard now.uptime > allowed else { return }
        let deadline = now - allowed
        // As in etcd, the error depends on whether a leader was lost while the request waited
        // (server/etcdserver/v3_server.go, parseProposeCtxErr).
        let error: NodeError = proposals.hasLostLeader(since: deadline) ? .timedOutByLeaderFailure : .timedOut
        for request in proposals.expireInFlight(before: deadline) { reject(request, error) }
        let unconfirmed = reads.expire(before: deadline)
        if !unconfirmed.round.isEmpty { statistics.slowReads &+= 1 }
        for request in unconfirmed.round + unconfirmed.queued { reject(request, error) }
        let parked = proposals.expireParked(before: deadline)
        // Without a leader, all reads that would have shared a round expire together and count once.
        if parked.contains(where: \.isRead) { statistics.slowReads &+= 1 }
        for request in parked { reject(request, error) }
        for change in membership.takeChanges(before: deadline) { reject(change.requester, error) }
    }

    // MARK: Timers

    private func runLeaderTimers(_ now: Instant) {
        raiseFeatureLevel(now)
        recordLineage(now)
        // A change may have waited for an entry that is applied by now.
        membership.retryChanges()
        if clock.hasSteppedBack(term: raft.term) { proposeTime(now) }
        if let target = backend.dueAutoCompaction(machine, clock, now: now) {
            proposeOwn(Command.compact(revision: target, origin: .core), now: now)
        }
        compactForQuota(now)
        watchActivation(now)
        manageMembers(now)
    }

    private func compactForQuota(_ now: Instant) {
        let use = StorageUse.scarcest(of: machine)
        guard
            let target = backend.dueQuotaCompaction(
                usedBytes: use.bytes, quotaBytes: use.quota,
                currentRevision: machine.store.currentRevision, compactRevision: machine.store.compactRevision, now: now
            )
        else { return }
        effects.logEvents.append(.note(.warning, "\(use.summary); compacting the history before revision \(target)"))
        proposeOwn(Command.compact(revision: target, origin: .core), now: now)
    }

    /// Publishes this member's name and client URLs through the log if they have changed. Repeats the proposal
    /// until it is applied.
    func publish(_ now: Instant) {
        notePublished()
        guard serving.level != .nothing, raft.leader != nil,
            let published = membership.takePublication(of: member, listed: machine.member(raft.id), now: now)
        else { return }
        proposals.enqueue(
            QueuedProposal(
                proposal: Proposal(entry: Command.memberUpdate(published), waiter: nil), since: now))
    }

    /// Whether a leader has written the cluster's version to the log.
    package var knowsClusterVersion: Bool {
        machine.clusterVersion != nil || configuration.clusterVersion.isEmpty
    }

    /// Whether the cluster's membership lists this member's name and client URLs.
    package var isPublished: Bool { membership.isPublished }

    func notePublished() { membership.comparePublication(of: member, with: machine.member(raft.id)) }

    // MARK: Stop

    /// Rejects all waiting requests. The host calls this once before it stops.
    package func rejectAll(_ error: NodeError) {
        rejectRequests(error)
        for waiter in backend.takeDefragmentationWaiters() { respond(waiter, .failure(error)) }
    }

    /// Rejects all waiting requests except those for a defragmentation.
    func rejectRequests(_ error: NodeError) {
        reject(proposals.takeQueued(), error)
        for request in proposals.takeInFlight() { reject(request, error) }
        for request in reads.takeAll() { reject(request, error) }
        for request in proposals.takeParked() { reject(request, error) }
        for queued in membership.takeChanges() { reject(queued.requester, error) }
        if let waiter = membership.takeTransfer() { respond(waiter, .failure(error)) }
        for waiter in backend.schedule.takeAllWaiters() { reject(waiter, error) }
    }
}

// The leader's work on leases: it revokes expired leases and records the remaining time of the others in the log.
//
// The number of revocations in progress is limited. When some have been applied, the next ones are proposed at once.
// The number of leases that can expire per second therefore depends on the log's speed, not on the heartbeat interval.

extension Replica {
    /// Whether this member may expire leases now. Nothing can be proposed during a leadership transfer, and only a
    /// member that serves clients gets their renewals.
    private var tendsLeases: Bool {
        raft.role == .leader && hasAppliedInTerm && raft.transferTarget == nil && serving == .yes
    }

    /// Starts to count the time of all leases on this leader.
    func takeOverLeases(_ now: Instant) {
        // If there are other voters, another leader may have renewed leases until a moment ago.
        let extend = raft.confState.voters.count > 1 ? configuration.electionTimeout : .zero
        machine.promote(now: leases.time(at: now), extendMilliseconds: extend.wholeMilliseconds)
    }

    /// Does the lease work that is due and schedules the next turn.
    func checkLeases(now: Instant) {
        let time = leases.time(at: now)
        guard tendsLeases else { return leases.wake(at: nil, now: now) }
        revokeExpiredLeases(now: now)
        machine.checkpointLeases(now: time) { proposeOwn([$0], now: now) }
        leases.wake(at: machine.nextLeaseDeadline, now: now)
    }

    /// Proposes revocations, up to the limit of those in progress.
    func revokeExpiredLeases(now: Instant) {
        guard tendsLeases else { return }
        let time = leases.time(at: now)
        let horizon = leaderState.expiryHorizon.advance(to: time, raft)
        let expired = machine.expiredLeases(now: time, dueBy: horizon, max: LeaseSchedule.maxExpiredLeases)
        if !expired.isEmpty { expire(expired, areContested: false, now: now) }
    }

    private func expire(_ ids: [Int64], areContested: Bool, now: Instant) {
        let expiry = leases.planExpiry(of: ids, areContested: areContested, in: machine, now: now)
        effects.expiredLeases += expiry.scripted
        proposeOwn(expiry.entries, now: now)
    }

    /// Plans again for the leases whose revocations have met other keys or other plugins than expected.
    func expireContestedLeases(now: Instant) {
        let contested = leases.takeContested()
        if tendsLeases { expire(contested, areContested: true, now: now) }
    }
}

// The leader's part in an activation of plugins: it ends the activation when all members have responded. A member that
// cannot be reached does not block it, and loads the set when it returns.

extension Replica {
    /// Runs at each tick of a leader.
    func watchActivation(_ now: Instant) {
        guard let pending = machine.plugins.pending else { return leaderState.activationEnded() }
        let silent = machine.members.map(\.id).filter { !pending.agreed.contains($0) }
        let absent = silent.filter { !isPresent($0, now) }
        switch leaderState.concludeActivation(pending.id, silent: silent, absent: absent, configuration, now: now) {
        case .agreed(let absent):
            proposeOwn(Command.pluginConclude(pending.id, absent: absent), now: now)
        case .timedOut(let late):
            let limit = configuration.activationTimeout.wholeSeconds
            proposeOwn(
                Command.pluginConclude(
                    pending.id, absent: [], member: late, rejection: "no response within \(limit) seconds"),
                now: now)
        case nil: break
        }
    }

    private func isPresent(_ id: MemberID, _ now: Instant) -> Bool {
        if id == raft.id { return true }
        return liveness.isConnected(id)
            && liveness.hasHeard(from: id, within: configuration.electionTimeout * 2, now: now)
    }
}
