// The quota check before a write.
//
// A member knows only its own size and the alarms that it has applied. Both can be older than a compaction and a disarm
// that another member has already acknowledged. So a write that does not seem to fit waits until the member is up to date.

import NIOCore
import Node
import Replica
import StateMachine

extension LoopContext {
    /// The end of ``LoopContext/waitForSpace(cost:holding:_:)``.
    enum SpaceVerdict {
        case fits
        case full
        /// The member could not find out, for example because it has no leader.
        case unknown(NodeError)
    }

    /// How long a write pauses before it checks the progress of a compaction again.
    private static let compactionPause = TimeAmount.milliseconds(20)

    /// Whether a write that adds `cost` bytes fits, as far as this member knows now.
    func hasSpace(cost: Int64) -> Bool {
        guard let quota = options.quotaBytes else { return true }
        if status.hasNoSpaceAlarm { return false }
        let used =
            Int64(clamping: status.backendBytesInUse.load(ordering: .relaxed))
            &+ Int64(clamping: status.pendingBytes.load(ordering: .relaxed))
        return used &+ cost <= quota
    }

    /// Decides about a write for which ``hasSpace(cost:)`` is false. Raises the NOSPACE alarm if the database is really
    /// full (etcd api/v3rpc/quota.go).
    ///
    /// - Parameter heldCount: the bytes that `body` keeps in memory. They count towards ``maximumHeldBytes``.
    func waitForSpace(cost: Int64, holding heldCount: Int, _ body: @escaping (SpaceVerdict) -> Void) {
        if heldBytes + heldCount > Self.maximumHeldBytes { return body(.unknown(.tooManyRequests)) }
        heldBytes += heldCount
        let finish = { [self] (verdict: SpaceVerdict) in
            heldBytes -= heldCount
            body(verdict)
        }
        whenReadIndexIsApplied { [self] error in
            if let error { return finish(.unknown(error)) }
            decideSpace(cost: cost, deadline: .now() + TimeAmount(options.maxCompactionWait), finish)
        }
    }

    private func decideSpace(cost: Int64, deadline: NIODeadline, _ finish: @escaping (SpaceVerdict) -> Void) {
        // Read first: if the compaction has ended, the sizes below are those after it.
        let isCompacting = status.isCompacting.load(ordering: .acquiring)
        if hasSpace(cost: cost) { return finish(.fits) }
        if status.hasNoSpaceAlarm { return finish(.full) }
        guard isCompacting else {
            _ = node.propose(
                Command.alarm(.activate, member: node.memberID, type: .noSpace, origin: .core), waiter: nil)
            return finish(.full)
        }
        // No alarm: it would stop all members until an operator clears it, although space may be free in a moment.
        if .now() >= deadline { return finish(.full) }
        let again = LoopReturn { [self] (_: Void) in decideSpace(cost: cost, deadline: deadline, finish) }
        loop.eventLoop.scheduleTask(in: Self.compactionPause) { [loop] in loop.batch { again.body(()) } }
    }
}
