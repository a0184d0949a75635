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
        if clock.hasSteppedBack(term: raft.term) {
            // This entry changes nothing, and only carries the time.
            proposeOwn(Command.leaseCheckpoint([]), now: now)
        }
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
