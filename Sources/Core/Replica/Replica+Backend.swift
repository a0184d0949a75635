// Decides what is committed to the backend and when, what the log may delete afterwards, and when a compaction
// continues.

import MoonraftBase
import MoonraftMVCC
import MoonraftRaftCore
import MoonraftStateMachine
import MoonraftStorage

extension Replica {
    /// Bytes that are applied but not committed to the backend.
    package var pendingBytes: Int { backend.pendingBytes }

    /// Whether a commit to the backend is in progress.
    package var isCommitting: Bool { backend.isCommitting }

    /// Whether a compaction has deletions that are not committed to the backend yet.
    package var isCompacting: Bool {
        backend.isCompacting || backend.isCommittingDeletions || machine.pendingDeletions > 0
    }

    /// Whether a compaction must wait for the backend. Each deletion can rewrite a page of the database, which the
    /// backend holds in memory until it commits. A large commit would also delay the log's writes to the disk. Under
    /// load the batch grows, so that a compaction deletes faster than clients write.
    private var hasBatchOfDeletions: Bool {
        let written = min(backend.unfrozenEntries, configuration.backendBatchRecords)
        return machine.pendingDeletions >= max(configuration.compactionBatch, 2 * written)
    }

    /// Whether a snapshot will replace the state. Compacting or committing it would be useless. After damage it would be
    /// wrong too, because the last entry may have had no effect here.
    var awaitsSnapshot: Bool { installing != nil || isRepairing }

    /// A compaction must delete at least twice as fast as clients write, however late their writes are.
    private var nextCompactionStep: Instant {
        backend.entriesSinceCompactionStep >= configuration.compactionBatch / 2
            ? backend.nextCompactionStep : max(backend.nextCompactionStep, backend.compactionGivesWayUntil)
    }

    /// Lengthens the pause before the next step of a compaction, because writes are late.
    ///
    /// - Parameter factor: of the usual pause.
    package func slowDownCompaction(by factor: Double, now: Instant) {
        backend.compactionGivesWayUntil = max(now, backend.nextCompactionStep) + configuration.compactionPause * factor
    }

    var backendWake: Instant {
        var wake = Instant.distantFuture
        // Backend work is paused. Reporting it as due would keep the host awake.
        if awaitsSnapshot { return wake }
        if hasBatchOfDeletions { return backend.isCommitting ? wake : .distantPast }
        if backend.isCompacting { wake = nextCompactionStep }
        if !backend.isCommitting, backend.unfrozenEntries > 0 || !backend.commitWaiters.isEmpty {
            wake = min(wake, backend.nextCommit)
        }
        return wake
    }

    /// Responds once everything applied so far is committed. Makes the next commit due at once, because the commit in
    /// progress may not hold all of it.
    func commitToBackend(_ waiter: any ResponseWaiter) {
        if isRepairing { return respond(waiter, .rejected(.stopped)) }
        guard backend.commitWaiters.count < configuration.maxCommitWaiters else {
            return respond(waiter, .rejected(.tooManyRequests))
        }
        backend.commitWaiters.append(PendingResponse(waiter: waiter, response: .committedToBackend))
        backend.nextCommit = .distantPast
    }

    /// Continues a compaction and starts a commit when they are due.
    func advanceBackend(_ now: Instant) {
        if awaitsSnapshot { return }
        if backend.isCompacting, now >= nextCompactionStep, !hasBatchOfDeletions {
            statistics.compactionSteps += 1
            backend.entriesSinceCompactionStep = 0
            if !machine.compactionStep(maxKeys: configuration.compactionBatch) {
                backend.isCompacting = false
                if !backend.compactionWaiters.isEmpty { backend.nextCommit = .distantPast }
            } else if !machine.store.compactionScans {
                backend.nextCompactionStep = now + configuration.compactionPause
            }
        }
        guard !backend.isCommitting, effects.commit == nil,
            now >= backend.nextCommit || hasBatchOfDeletions
                || backend.unfrozenEntries >= configuration.backendBatchRecords
                || backend.unfrozenBytes >= configuration.backendBatchBytes
        else { return }
        backend.nextCommit = now + configuration.backendInterval
        commitBackend(now)
    }

    /// Hands everything applied to the backend. No commit may be in progress.
    ///
    /// - Returns: false when there was nothing to commit.
    @discardableResult
    func commitBackend(_ now: Instant) -> Bool {
        guard let pending = machine.freeze() else {
            // No deletions are left either.
            if !backend.isCompacting {
                reportCompacted(now)
                effects.responses += backend.compactionWaiters
                backend.compactionWaiters.removeAll()
            }
            effects.responses += backend.commitWaiters
            backend.commitWaiters.removeAll()
            return false
        }
        backend.frozen(withDeletions: !pending.deletedRevisions.isEmpty, now: now)
        backend.compaction?.records += pending.deletedRevisions.count
        if !backend.isCompacting {
            backend.compaction?.isCommitting = true
            backend.committingWaiters += backend.compactionWaiters
            backend.compactionWaiters.removeAll()
        }
        backend.committingWaiters += backend.commitWaiters
        backend.commitWaiters.removeAll()
        effects.commit = pending
        return true
    }

    func backendCommitted(_ pending: PendingCommit, now: Instant) {
        if let records = pending.records { machine.store.release(records) }
        backend.committed()
        if backend.compaction?.isCommitting == true { reportCompacted(now) }
        effects.responses += backend.committingWaiters
        backend.committingWaiters.removeAll()
        let applied = pending.appliedIndex
        guard applied >= backend.releasedIndex &+ configuration.snapshotCount else { return }
        backend.releasedIndex = applied
        let keep =
            applied > configuration.catchUpEntries
            ? applied - configuration.catchUpEntries : 1
        effects.release = LogRelease(
            applied: WALSnapshot(index: applied, term: pending.appliedTerm), keepFrom: keep,
            commit: raft.commitIndex)
    }

    /// The changes that are not in the backend yet, for the last commit before the process ends. No commit may be in
    /// progress.
    ///
    /// - Returns: nil when everything is committed.
    package func lastCommit() -> PendingCommit? {
        awaitsSnapshot ? nil : machine.freeze()
    }
}
