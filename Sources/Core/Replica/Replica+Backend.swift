// Carries out the commits, compactions and jobs that `BackendWork` chooses.

import MoonraftBase
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftStateMachine
import MoonraftStorage

extension Replica {
    /// Bytes that are applied but not committed to the backend.
    package var pendingBytes: Int { backend.schedule.pendingBytes }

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
