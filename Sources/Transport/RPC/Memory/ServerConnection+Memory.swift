// Slows a client that sends too much, and takes memory back from one that makes no progress.

import MoonraftBase
import NIOCore

extension ServerConnection {
    /// Runs after each read. New settings go out before more window does, so that window cannot be used in the old way.
    func applyBackPressure() {
        let memory = share.memory.share
        if backPressure.update(memory, openStreams: streams.count) {
            announceSettings()
            if backPressure.isThrottled { streamWindowsShrank() }
        }
        if let increment = backPressure.openConnectionWindow(memory) {
            control.writeWindowUpdate(stream: 0, increment: increment)
        }
    }

    /// The new window holds for open streams too. Each must be able to continue, now or after its wait.
    private func streamWindowsShrank() {
        for call in streams.all.sorted(by: { $0.stream.id < $1.stream.id }) {
            consume(0, call)
            call.reserveBodyIfNeeded()
        }
    }

    /// Runs in each sweep, so the settings change at most twice between two sweeps.
    func relaxBackPressure() {
        // Each request that still waits would send a whole window.
        guard backPressure.isThrottled, !share.memory.isWaiting(for: .smallBody),
            !share.memory.isWaiting(for: .largeBody), backPressure.relax(share.memory.share, openStreams: streams.count)
        else { return }
        announceSettings()
        wantFlush()
    }

    /// Since when the client has read nothing of its responses, or sent nothing of the requests that it has begun; nil if the
    /// server does not wait for it.
    func stalledSince(_ calls: [ServerCall]) -> NIODeadline? {
        if let unwritableSince { return unwritableSince }
        if sendWindow <= 0, let oldest = calls.lazy.filter({ $0.output.count > 0 }).map(\.progressAt).min() {
            return max(oldest, lastSentAt)
        }
        let incomplete = calls.lazy.filter { $0.awaitsRequest && $0.memoryWaiter == nil }
        return incomplete.map(\.progressAt).min().map { max($0, lastReadAt) }
    }
}
