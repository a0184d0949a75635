// The quota check before a write.
//
// A member knows only its own size and the alarms that it has applied. Both can be older than a compaction and a disarm
// that another member has already acknowledged. So a write that does not seem to fit waits until the member is up to date.
// The leader limits the writes of all members together (Replica+Quota.swift).

import MoonraftBase
import MoonraftReplica
import MoonraftStateMachine
import MoonraftThreads
import NIOCore

extension LoopContext {
    /// A write that waits for a compaction, or for the results of earlier writes.
    struct SpaceWaiter {
        let cost: Int64
        let deadline: NIODeadline
        let finish: (RPCStatus?) -> Void
    }

    /// The time between two checks of the waiting writes.
    private static let spacePause = TimeAmount.milliseconds(20)

    /// Whether a write that adds `cost` bytes fits, as far as this member knows now. Writes of this loop that have no
    /// result yet count too. Otherwise any number of them could claim the same free space.
    func hasSpace(cost: Int64) -> Bool { quotaAllows(cost &+ Int64(waitingWriteBytes)) }

    /// The same without the writes that have no result yet.
    func quotaAllows(_ bytes: Int64) -> Bool {
        guard let quota = options.quotaBytes else { return true }
        if status.hasNoSpaceAlarm { return false }
        let used =
            Int64(clamping: status.backendBytesInUse.load(ordering: .relaxed))
            &+ Int64(clamping: status.pendingBytes.load(ordering: .relaxed))
        return used &+ bytes <= quota
    }

    /// Handles a write for which ``hasSpace(cost:)`` is false. Raises the NOSPACE alarm if the database is really full
    /// (etcd api/v3rpc/quota.go). `body` gets nil if the write fits.
    ///
    /// - Parameter heldCount: the bytes that `body` keeps in memory. They count towards ``maxHeldBytes``.
    func waitForSpace(cost: Int64, holding heldCount: Int, _ body: @escaping (RPCStatus?) -> Void) {
        if heldBytes + heldCount > Self.maxHeldBytes { return body(.tooManyRequests) }
        heldBytes += heldCount
        let finish = { [self] (error: RPCStatus?) in
            heldBytes -= heldCount
            body(error)
        }
        whenReadIndexIsApplied { [self] error in
            if let error { return finish(RPCStatus(error)) }
            decide(SpaceWaiter(cost: cost, deadline: .now() + TimeAmount(options.maxSpaceWait), finish: finish))
        }
    }

    /// Call it when a write failed with `noSpace` at apply, because the database had grown since its check. As in etcd,
    /// the operator then gets the alarm without waiting for the next write.
    func raiseAlarmIfFull(cost: Int64) {
        if !status.hasNoSpaceAlarm { waitForSpace(cost: cost, holding: Int(cost)) { _ in } }
    }

    /// Ends all waits for space, also later ones, so that their audit records are written before the plugins stop.
    func stopWaitingForSpace() {
        isStopping = true
        checkSpaceWaiters()
    }

    private func checkSpaceWaiters() {
        let waiters = spaceWaiters
        spaceWaiters = []
        for waiter in waiters { decide(waiter) }
    }

    private func decide(_ waiter: SpaceWaiter) {
        if isStopping { return waiter.finish(RPCStatus(NodeError.stopped)) }
        // Read first: if the compaction has ended, the sizes below are those after it.
        let isCompacting = status.isCompacting.load(ordering: .acquiring)
        if hasSpace(cost: waiter.cost) { return waiter.finish(nil) }
        if status.hasNoSpaceAlarm { return waiter.finish(.noSpace) }
        // Earlier writes may still fail, or count twice for a moment. They do not justify an alarm.
        let fitsAlone = quotaAllows(waiter.cost)
        if !fitsAlone && !isCompacting {
            _ = node.propose(
                Command.alarm(.activate, member: node.memberID, type: .noSpace, origin: .core), waiter: nil)
            return waiter.finish(.noSpace)
        }
        // No alarm: it would stop all members until an operator clears it, although space may be free in a moment.
        if .now() >= waiter.deadline { return waiter.finish(fitsAlone ? .tooManyRequests : .noSpace) }
        spaceWaiters.append(waiter)
        guard spaceWaiters.count == 1 else { return }
        loop.eventLoop.assumeIsolated().scheduleTask(in: Self.spacePause) { [self] in loop.batch(checkSpaceWaiters) }
    }
}

extension RPCStatus {
    static let noSpace = RPCStatus(ApplyError.noSpace)
}
