// Carries out the commits, compactions and jobs that `BackendWork` chooses.

import MoonraftBase
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftStateMachine
import MoonraftStorage

extension Replica {
    /// Bytes that are applied but not committed to the backend.
    package var pendingBytes: Int { backend.schedule.pendingBytes }

    /// Whether deletes hold so much memory that nothing is applied until the backend has them.
    package var isFullOfDeletes: Bool { backend.schedule.isFullOfDeletes }

    /// Whether a commit to the backend is in progress.
    package var isCommitting: Bool { backend.schedule.isCommitting }

    /// Whether a compaction has deletions that are not committed to the backend yet.
    package var isCompacting: Bool {
        backend.schedule.isCompacting || backend.schedule.isCommittingDeletions || machine.pendingDeletions > 0
    }

    /// Whether a snapshot will replace the state. Compacting or committing it would be useless. After damage it would be
    /// wrong too, because the last entry may have had no effect here.
    var awaitsSnapshot: Bool { backend.isInstalling || isRepairing }

    /// Lengthens the pause before the next step of a compaction, because writes are late.
    ///
    /// - Parameter factor: of the usual pause.
    package func slowDownCompaction(by factor: Double, now: Instant) {
        backend.schedule.slowDownCompaction(by: factor, now: now)
    }

    var backendWake: Instant {
        // Reporting paused work as due would keep the host awake.
        if awaitsSnapshot { return .distantFuture }
        return backend.schedule.nextWake(pendingDeletions: machine.pendingDeletions)
    }

    /// Responds once everything applied so far is committed.
    func commitToBackend(_ waiter: any ResponseWaiter<Void>) {
        if isRepairing { return respond(waiter, .failure(.stopped)) }
        if !backend.schedule.holdUntilCommitted(.commit(waiter)) { respond(waiter, .failure(.tooManyRequests)) }
    }

    /// Continues a compaction and starts a commit when they are due.
    func advanceBackend(_ now: Instant) {
        if awaitsSnapshot { return }
        if backend.schedule.isCompactionStepDue(pendingDeletions: machine.pendingDeletions, now: now) {
            statistics.compactionSteps += 1
            let hasMore = machine.compactionStep(maxKeys: configuration.compactionBatch)
            backend.schedule.compactionStepped(hasMore: hasMore, isScanning: machine.store.compactionScans, now: now)
        }
        if effects.commit == nil, backend.schedule.takeDueCommit(pendingDeletions: machine.pendingDeletions, now: now) {
            commitBackend(now)
        }
    }

    /// Hands everything applied to the backend, as soon as the log has it. No commit may be in progress.
    func commitBackend(_ now: Instant) {
        guard let pending = machine.freeze() else { return report(backend.schedule.skipCommit(now: now)) }
        backend.beginCommit(pending, now: now)
        handOutCommit(now)
    }

    func handOutCommit(_ now: Instant) {
        if let pending = backend.takeCommit(stableIndex: raft.log.stableIndex, now: now) { effects.commit = pending }
    }

    func backendCommitted(_ pending: PendingCommit, now: Instant) {
        if let records = pending.records { machine.store.release(records) }
        report(backend.schedule.committed(now: now))
        if !isFullOfDeletes { raft.resumeDelivery() }
        let applied = WALSnapshot(index: pending.appliedIndex, term: pending.appliedTerm)
        backend.disk.committed(applied)
        let release = backend.schedule.releaseLog(
            through: applied, commitIndex: raft.commitIndex, compactedIndex: raft.log.snapshotIndex)
        if let release { effects.release = release }
    }

    private func report(_ completion: BackendSchedule.Completion) {
        if let logEvent = completion.logEvent { effects.logEvents.append(logEvent) }
        completion.waiters.forEach(complete)
    }

    /// The next of the last commits before the process ends.
    ///
    /// - Returns: nil when everything is committed, when the log lacks the entries, or when the host has given up the commit before.
    package func takeRemainingCommit(now: Instant) -> PendingCommit? {
        if !awaitsSnapshot, !isCommitting { commitBackend(now) }
        return effects.commit.take()
    }

    // MARK: Jobs

    var nextBackendJob: BackendWork.Job? {
        backend.next(
            BackendWork.Situation(
                isLeader: raft.role == .leader, isRepairing: isRepairing, stableIndex: raft.log.stableIndex,
                newCommitIndex: effects.commit?.appliedIndex))
    }

    func begin(_ job: BackendWork.Job, now: Instant) {
        switch job {
        case .install: effects.install = backend.beginInstallation()
        case .sendSnapshots:
            if effects.commit == nil { commitBackend(now) }
            if backend.isCommitWaitingForLog { return }
            effects.snapshots += backend.outgoingSnapshots.takeQueued()
            paceSnapshots(now)
        case .cancelSnapshots:
            for request in backend.outgoingSnapshots.takeQueued() {
                raft.snapshotReported(to: request.to, succeeded: false)
            }
        case .defragment:
            // Commit first, so that the deletions of the last compaction are included.
            if effects.commit == nil { commitBackend(now) }
            if backend.isCommitWaitingForLog, backend.schedule.isCommittingDeletions { return }
            backend.beginDefragmentation()
            effects.defragment = true
        }
    }

    func defragment(_ waiter: any ResponseWaiter<String?>) {
        if !backend.requestDefragmentation(waiter) { respond(waiter, .failure(.tooManyRequests)) }
    }

    func defragmented(_ outcome: DefragmentationOutcome) {
        let failure: String? = if case .failed(let reason) = outcome { reason } else { nil }
        // Report it as well, because the caller may be gone.
        if let failure { effects.logEvents.append(.note(.warning, "defragmentation failed: \(failure)")) }
        for waiter in backend.endDefragmentation(outcome) { respond(waiter, .success(failure)) }
    }
}

// Sends and installs snapshots.
//
// Sending: Raft asks for a snapshot when a peer needs entries that are no longer in the log. The snapshot must
// include at least everything applied now, or the peer's next entry might be missing again. The replica therefore
// commits everything applied first, and the host then streams the backend as of that commit. A failed transfer is
// repeated after a wait (OutgoingSnapshots.swift), and the rate follows the latency of clients (OutgoingSnapshots.swift).
// Neither applies to a member that the quorum waits for.
//
// Installing: the replica learns of a snapshot when its file is complete, checked and durable. Three steps follow, each
// durable before the next: a marker in the log that voids the log before it; the file in the backend's place; the state
// in memory. After a crash after the first step, the next start finds that the marker is ahead of the backend, and
// installs the file (Recovery.swift).

extension Replica {
    // MARK: Sending

    /// Queues a snapshot for the receiver of this message.
    func enqueueSnapshot(_ message: Message, isRepair: Bool = false, now: Instant) {
        if machine.isDisputed(message.to) {
            effects.warnings.append("member \(message.to) gets no snapshot while its CORRUPT alarm is active")
            return backend.outgoingSnapshots.failed(to: message.to, reusedBytes: nil, now: now)
        }
        // A member that asks for a repair lacks no entries.
        let next = isRepair ? raft.lastIndex &+ 1 : raft.progress.first { $0.id == message.to }?.next ?? 1
        let request = SnapshotRequest(
            to: message.to, name: name(message.to), entriesBehind: raft.lastIndex &+ 1 &- next, message: message)
        backend.outgoingSnapshots.enqueue(request)
    }

    /// Handles the end of a transfer. Raft learns of a failure only when the next attempt is due, because it then asks
    /// for a new snapshot at the peer's next message.
    func snapshotSent(to peer: MemberID, succeeded: Bool, reusedBytes: UInt64? = nil, now: Instant) {
        repairTransferEnded(to: peer, succeeded: succeeded, now: now)
        if succeeded {
            backend.outgoingSnapshots.succeeded(to: peer)
            return raft.snapshotReported(to: peer, succeeded: true)
        }
        backend.outgoingSnapshots.failed(to: peer, reusedBytes: reusedBytes, now: now)
        if backend.outgoingSnapshots.shouldHandOver(raft, liveness) { handOver(.snapshotsFail) }
    }

    /// Runs at each tick. Adapts the rate and repeats failed transfers.
    func advanceSnapshots(_ now: Instant) {
        if let latency = leaderState.pace.takeLatency() { backend.outgoingSnapshots.observe(latency) }
        if let waited = leaderState.pace.waited(now: now) { backend.outgoingSnapshots.observe(waited) }
        backend.outgoingSnapshots.tick(isTransferring: isSendingSnapshots)
        paceSnapshots(now)
        for peer in backend.outgoingSnapshots.takeDueRetries(now: now) {
            raft.snapshotReported(to: peer, succeeded: false)
        }
    }

    private var isSendingSnapshots: Bool { raft.isSendingSnapshots || leaderState.repairRequests.isTransferring }

    func paceSnapshots(_ now: Instant) {
        var exempt: (awaited: [MemberID], pressed: [MemberID])?
        if isSendingSnapshots {
            // A follower with a stalled disk still responds to heartbeats. Only the missing commit shows it.
            let isStalled = leaderState.pace.waited(now: now) ?? .zero > configuration.electionTimeout
            exempt = (raft.awaitedSnapshots { !isStalled && liveness.isConnected($0) }, raft.pressedSnapshots)
        }
        if let changed = backend.outgoingSnapshots.updatePace(exempt: exempt) { effects.snapshotPace = changed }
    }

    // MARK: Installing

    func snapshotArrived(_ message: Message) {
        guard case .snapshot(let metadata) = message.body else { return }
        if participation.info(of: message.from)?.disputedMembers.contains(raft.id) == true {
            // The transfer has begun before the alarm. This member's copy may be the only right one.
            effects.warnings.append("this member installs no snapshot while its CORRUPT alarm is active")
        } else if !backend.isInstalling, !participation.isEvicted, !participation.ignores(message.from) {
            step(message)
            if raft.snapshotBeingInstalled == metadata {
                backend.accept(Installation(metadata, from: message.from, needsMarker: raft.installRestartsLog))
                saveMembership(metadata)
                // A deposed leader may have sent the same snapshot in this turn.
                if effects.unusedSnapshot?.index == metadata.index { effects.unusedSnapshot = nil }
                if backend.isDefragmenting { effects.interruptDefragmentation = true }
                return
            }
        }
        // A snapshot may arrive twice. Then its file is the one that is being installed.
        if backend.installation?.metadata.index != metadata.index { effects.unusedSnapshot = metadata }
    }

    func snapshotInstalled(_ snapshot: InstalledSnapshot, now: Instant) {
        guard let installing = backend.installation, installing.isLoading else { return }
        machine.reset()
        do {
            try machine.restore(
                from: snapshot.state, contents: snapshot.contents, activate: snapshot.activate)
        } catch {
            effects.fatal = "the snapshot at \(installing.metadata.index) cannot be read: \(error)"
            return
        }
        guard machine.appliedIndex == installing.metadata.index else {
            effects.fatal =
                "the snapshot at \(installing.metadata.index) contains the state at \(machine.appliedIndex)"
            return
        }
        machine.confState = installing.metadata.confState.encoded
        // The first commit of a bootstrap or a restore names no origin.
        if machine.origin == 0 { machine.origin = installing.sender }
        raft.installed(snapshot: installing.metadata)
        let compacted = backend.endInstallation()
        raft.resumeDelivery()
        statistics.snapshotsInstalled &+= 1
        stateReplaced(now)
        effects.restoredRevision = machine.store.currentRevision
        effects.isRestoredSealed = machine.store.isSealed
        for request in proposals.snapshotInstalled(term: installing.metadata.term) {
            reject(request, .timedOutByLeaderFailure)
        }
        compacted.forEach(complete)
        membershipChanged()
        membership.snapshotInstalled(members: machine.members)
        serveReads(now: now)
    }
}
