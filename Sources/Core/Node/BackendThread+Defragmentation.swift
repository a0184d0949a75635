// Defragmentation: rebuilds the backend's file without its free pages while the node keeps serving
// (Storage/Backend/BackendRebuild.swift).
//
// A separate thread copies the records, a few megabytes at a time. It gives way to the log, which
// uses the same disk. The backend thread does the last steps: commits wait for them, clients do not.

import Glibc
import MoonraftBase
import MoonraftDisk
import MoonraftMVCC
import MoonraftReplica
import MoonraftStorage
import MoonraftThreads

/// What the backend thread records during a rebuild.
struct RebuildState {
    /// Revisions of records deleted since the rebuild began.
    var deleted: [Revision] = []
    var isInterrupted = false
    /// The rebuild once its thread has ended, while it waits for the backend thread.
    var waiting: BackendRebuild?
    var failure: DefragmentationOutcome?
}

extension BackendThread {
    /// Bytes of records copied between two pauses.
    private static let rebuildStepBytes = 4 << 20
    private static let rebuildMarginBytes: UInt64 = 256 << 10
    /// Deletions repeated in one transaction; each may change a page.
    private static let rebuildDeletions = 20_000
    /// The maximum number of deletions recorded during a rebuild (64 MB).
    private static let maxNotedDeletions = 4_000_000

    /// Rebuilds the file. The new file holds every commit queued before this call and every commit made during the
    /// rebuild.
    ///
    /// - Parameter done: called once, on any thread.
    func defragment(
        report: @escaping LogEventHandler, _ done: @escaping @Sendable (DefragmentationOutcome) -> Void
    ) {
        performWithoutLimit { [self] backend in
            do {
                let before = try backend.sizes()
                guard before.freePages > 0 else { return done(.done) }
                let directory = backend.path
                // A defragmentation gives space back, so it may use nearly all that is free.
                guard volume?.lendBallast(toFree: before.inUseBytes + Self.rebuildMarginBytes) != false else {
                    return done(.failed("the disk is full, and another program takes the space that is freed; stop it"))
                }
                try DiskSpace.check(directory, for: before.inUseBytes, leaving: Self.rebuildMarginBytes)
                let rebuild = try BackendRebuild(of: backend)
                rebuildNotes.withLock { $0 = RebuildState() }
                let start = Instant.now
                status.backend.defragmentedBytes.store(0, ordering: .relaxed)
                status.backend.isDefragmenting.store(true, ordering: .relaxed)
                // A snapshot and a stop wait for this thread, so it has normal priority.
                let thread = OwnedThread(name: "defragment") { [self] in
                    let failure = copyRecords(rebuild, directory)
                    rebuildNotes.withLock { notes in
                        notes?.waiting = rebuild
                        notes?.failure = failure
                    }
                    performWithoutLimit { [self] _ in
                        let outcome = finish(rebuild)
                        status.backend.isDefragmenting.store(false, ordering: .relaxed)
                        if outcome == .done {
                            let took = Instant.now - start
                            status.backend.defragmentations.observe(took)
                            let after = status.backend.fileBytes.load(ordering: .relaxed)
                            report(.defragmented(from: before.allocatedBytes, to: after, took: took))
                        }
                        done(outcome)
                    }
                }
                rebuildThread.withLock { $0 = thread }
            } catch {
                done(.failed("\(error)"))
            }
        }
    }

    /// Ends the rebuild early, even if it is still queued.
    func interruptDefragmentation() {
        performWithoutLimit { [self] _ in rebuildNotes.withLock { $0?.isInterrupted = true } }
    }

    /// Stops a running rebuild and waits for its thread. Called before the backend thread stops.
    func endDefragmentation() {
        rebuildNotes.withLock { $0?.isInterrupted = true }
        rebuildThread.withLock { $0 }?.join()
    }

    /// Gives the space of the new file to a commit that waits for it. The end of the rebuild is queued behind that commit.
    func abandonWaitingRebuild() {
        guard let rebuild = rebuildNotes.withLock({ $0?.waiting.take() }) else { return }
        rebuild.abandon()
        rebuildNotes.withLock { $0?.failure = .failed("the disk is full, and a commit needed the space of the copy") }
    }

    /// Records what a commit deleted, so that a running rebuild can delete it too. Called for each commit.
    func noteDeletions(_ revisions: [Revision]) {
        if revisions.isEmpty { return }
        rebuildNotes.withLock { $0?.deleted += revisions }
    }

    /// - Returns: why the copy stopped early; nil when everything was copied.
    private func copyRecords(_ rebuild: BackendRebuild, _ directory: String) -> DefragmentationOutcome? {
        do {
            while true {
                let start = Instant.now
                let notes = rebuildNotes.withLock { ($0?.isInterrupted ?? true, $0?.deleted.count ?? 0) }
                if notes.0 { return .interrupted }
                if notes.1 > Self.maxNotedDeletions {
                    return .failed("too many records were deleted in the meantime; try again")
                }
                try DiskSpace.check(directory, for: 0, leaving: Self.rebuildMarginBytes)
                let bytes = try rebuild.copyRecords(maxBytes: Self.rebuildStepBytes)
                status.backend.defragmentedBytes.wrappingAdd(UInt64(bytes), ordering: .relaxed)
                if bytes < Self.rebuildStepBytes { return nil }
                status.background.giveWay(after: start)
            }
        } catch {
            return failure(error)
        }
    }

    private func failure(_ error: any Error) -> DefragmentationOutcome {
        if let error = error as? BackendError, error.isDamage { onDamage(Damage(error)) }
        return .failed("\(error)")
    }

    /// Brings the new file up to the last commit and puts it in place. Runs on the backend thread.
    private func finish(_ rebuild: BackendRebuild) -> DefragmentationOutcome {
        let notes = rebuildNotes.withLock { $0.take() } ?? RebuildState(isInterrupted: true)
        if let failure = notes.failure ?? (notes.isInterrupted ? .interrupted : nil) {
            rebuild.abandon()
            return failure
        }
        do throws(BackendError) {
            while try rebuild.copyRecords(maxBytes: Self.rebuildStepBytes) > 0 { noteProgress() }
            var position = 0
            while position < notes.deleted.count {
                let end = min(position + Self.rebuildDeletions, notes.deleted.count)
                try rebuild.update { transaction throws(BackendError) in
                    for revision in notes.deleted[position..<end] { try transaction.deleteRecord(revision) }
                }
                position = end
                noteProgress()
            }
            try rebuild.copyState()
        } catch {
            rebuild.abandon()
            return self.failure(error)
        }
        do throws(BackendError) { try rebuild.takePlace() } catch { fatal("\(error)") }
        freeReplacedFiles()
        publishSizes()
        return .done
    }
}
