// Decides when the host may rebuild the backend's file without its free pages.
//
// A rebuild waits for the end of a compaction; otherwise it would copy records that are about to be deleted. A
// rebuild and the installation of a snapshot exclude each other, because both replace the backend's file. The
// snapshot has priority, because this member needs it.

import MoonraftBase

extension Replica {
    func defragment(_ waiter: any ResponseWaiter) {
        guard defragmentation.waiting.count < configuration.maxCommitWaiters else {
            return respond(waiter, .rejected(.tooManyRequests))
        }
        defragmentation.waiting.append(waiter)
    }

    var mayDefragment: Bool {
        !defragmentation.waiting.isEmpty && defragmentation.underWay == nil && !awaitsSnapshot
            && !backend.isCompacting && !backend.isCommitting
    }

    func defragmentWhenReady(_ now: Instant) {
        guard mayDefragment else { return }
        // Commit first, so that the deletions of the last compaction are included.
        if effects.commit == nil { commitBackend(now) }
        defragmentation.underWay = defragmentation.waiting
        defragmentation.waiting.removeAll()
        effects.defragment = true
    }

    func defragmented(_ outcome: DefragmentationOutcome) {
        let waiters = defragmentation.underWay ?? []
        defragmentation.underWay = nil
        switch outcome {
        case .done: for waiter in waiters { respond(waiter, .defragmented(failure: nil)) }
        case .failed(let reason):
            // Report it as well, because the caller may be gone.
            effects.logEvents.append(.note(.warning, "defragmentation failed: \(reason)"))
            for waiter in waiters { respond(waiter, .defragmented(failure: reason)) }
        case .interrupted: defragmentation.waiting = waiters + defragmentation.waiting
        }
    }
}
