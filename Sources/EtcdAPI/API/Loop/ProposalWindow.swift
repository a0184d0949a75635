import MoonraftAPIOptions
import MoonraftBase
import MoonraftMVCC
import MoonraftNode
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import NIOConcurrencyHelpers
import NIOCore

/// Gets slots in the ``SharedWindow`` for the entries of one event loop. Confined to that loop.
///
/// The unit of its costs is the byte. Work counts as the bytes that take as long to replicate.
final class ProposalWindow {
    typealias Slot = SharedWindow.Slot

    /// The cost of a query whose work is unknown. A client can always have four at a time.
    static let queryBytes = SharedWindow.reservedBytes / 4
    private static let entryOverheadBytes = 512
    private static let bytesPerStep = 2
    private static let pollInterval = TimeAmount.milliseconds(5)

    private let window: SharedWindow
    private let node: Node
    private let loop: ServerLoop
    private let progress: LogProgress
    private var waiting = 0
    private var isPolling = false

    init(_ window: SharedWindow, _ node: Node, _ loop: ServerLoop, _ progress: LogProgress) {
        self.window = window
        self.node = node
        self.loop = loop
        self.progress = progress
    }

    /// How much of the window an entry takes.
    static func bytes(of entry: [UInt8], costing cost: RequestCost) -> Int {
        let steps = cost.limited.steps + cost.unlimitedSteps
        return entry.count + entryOverheadBytes + cost.limited.responseBytes + steps * bytesPerStep
    }

    /// Nil if the caller must ``wait(for:_:then:)``.
    func acquire(_ bytes: Int, for call: ServerCall) -> Slot? {
        isBacklogFull ? nil : window.acquire(bytes, for: call.flow, now: loop.now)
    }

    /// The tombstones of one large delete can fill the backlog. The replica then takes no entries.
    private var isBacklogFull: Bool {
        node.status.pendingBytes.load(ordering: .relaxed) > node.options.replica.maxPendingBytes
    }

    /// Calls `body` with a slot, or with nil if the log has stalled (``LogProgress``).
    func wait(for bytes: Int, _ call: ServerCall, then body: @escaping (Slot?) -> Void) {
        let flow = call.flow
        let since = loop.now
        let back = LoopContinuation(on: loop) { [self] (slot: Slot?) in
            waiting -= 1
            // Entries that time out release their slots too.
            guard var slot, since >= progress.cutoff(now: loop.now) else {
                if let slot { release(slot) }
                call.noteRejection(for: .log)
                return body(nil)
            }
            loop.noteDelay(of: flow, for: .log, since: since)
            slot.grantedAt = loop.now
            body(slot)
        }
        waiting += 1
        window.wait(for: bytes, in: flow, now: since) { [loop] slot in
            loop.eventLoop.execute { loop.batch { back.body(slot) } }
        }
        poll()
    }

    /// Corrects a slot whose entry has become more costly while it waited.
    func raising(_ slot: Slot, to bytes: Int) -> Slot {
        var raised = slot
        window.raise(&raised, to: bytes)
        return raised
    }

    func release(_ slot: Slot, wasApplied: Bool = false) { window.release(slot, wasApplied: wasApplied, now: loop.now) }

    /// Ends all waits, because the member stops. Each loop learns of that in its next round.
    func stopWaiting() { window.poll(endingWaitsBegunBefore: .distantFuture, now: loop.now) }

    private func poll() {
        guard waiting > 0, !isPolling else { return }
        isPolling = true
        loop.eventLoop.assumeIsolated().scheduleTask(in: Self.pollInterval) { [self] in
            isPolling = false
            let now = loop.eventLoop.now
            window.poll(endingWaitsBegunBefore: progress.cutoff(now: now), now: now)
            poll()
        }
    }
}

extension APIOptions {
    /// As many operations on single keys as `limits.max-txn-ops` allows in three lists are free.
    var allowedTxnSteps: Int { maxTxnSteps + 3 * maxTxnOps * OperationCost.writeSteps }
}

// The log, the disks and the links between members serve entries in order. So a small write can pass large ones only before it
// is proposed, and the queues behind that point must stay short.

/// Finds the least amount of entries in flight that keeps the log busy, from their latency, as TCP Vegas does. It reads no clock.
struct WindowController {
    static let minBytes = 128 << 10

    private(set) var bytes = WindowController.minBytes
    private let maxBytes: Int
    private var signal = LatencySignal(.proposals)
    private var shrunkAt = NIODeadline.distantPast

    init(maxBytes: Int) { self.maxBytes = max(maxBytes, Self.minBytes) }

    /// Whether an entry with this latency has waited too long behind others.
    func isLate(_ latency: TimeAmount) -> Bool { signal.isLate(nanoseconds: latency.nanoseconds) }

    /// Whether an entry with this latency has waited far too long behind others.
    func isVeryLate(_ latency: TimeAmount) -> Bool { signal.isVeryLate(nanoseconds: latency.nanoseconds) }

    /// - Parameter isFull: whether entries wait for the window.
    mutating func applied(cost: Int, proposedAt: NIODeadline, now: NIODeadline, isFull: Bool) {
        let latency = now - proposedAt
        signal.observe(nanoseconds: latency.nanoseconds, now: Instant(now))
        if !isLate(latency) {
            // A window that is not needed shrinks, so that the next burst does not find it wide open.
            bytes += isFull ? cost / 4 : -cost / 16
        } else if proposedAt >= shrunkAt {
            // The entries that were under way by then say nothing about the new size.
            shrunkAt = now
            bytes /= 2
        }
        bytes = min(max(bytes, Self.minBytes), maxBytes)
    }
}

/// The capacity for entries on their way through the log, which the clients of all event loops share. It reads no clock.
///
/// Unchecked: guarded by `lock`.
final class SharedWindow: @unchecked Sendable {
    /// The capacity that one entry holds. Release it exactly once.
    struct Slot: Sendable {
        fileprivate var permit: FairSemaphore.Permit
        fileprivate let cost: Int
        /// The latency of the entry counts from here.
        var grantedAt: NIODeadline
    }

    /// What each flow may have in flight whatever the others do: some hundred small entries.
    static let reservedBytes = 256 << 10
    /// While small entries suffer, a large one is followed by a pause of this multiple of its latency. Much of its cost comes
    /// after its response, when each member writes it to the database.
    private static let pauseFactor: Int64 = 4
    private static let maxPause = TimeAmount.milliseconds(250)
    /// One late entry causes pauses for this long. Otherwise they would end as soon as they help.
    private static let protectionTime = TimeAmount.seconds(1)

    private let lock = NIOLock()
    private let isBacklogged: @Sendable () -> Bool
    private let onLateWrite: @Sendable () -> Void
    private let capacity: FairSemaphore
    private var controller: WindowController
    /// The last entry that was very late although it was within its flow's reserved capacity.
    private var lastLate: (flow: Flow, at: NIODeadline)?
    private var pauseEnd = NIODeadline.distantPast

    /// - Parameters:
    ///   - isBacklogged: whether too many records wait for the database. The log is quicker than the database, so that must close
    ///     the window too.
    ///   - onLateWrite: called for each late entry that was within its flow's reserved capacity.
    init(maxBytes: Int, isBacklogged: @escaping @Sendable () -> Bool, onLateWrite: @escaping @Sendable () -> Void = {})
    {
        self.isBacklogged = isBacklogged
        self.onLateWrite = onLateWrite
        controller = WindowController(maxBytes: maxBytes)
        capacity = FairSemaphore(
            sharedLimit: controller.bytes, reservedAmount: Self.reservedBytes,
            reservedLimit: max(maxBytes, 8 * Self.reservedBytes))
    }

    /// Nil if the caller must ``wait(for:in:now:then:)``.
    func acquire(_ cost: Int, for flow: Flow, now: NIODeadline) -> Slot? {
        lock.withLock {
            resize(now)
            return capacity.acquire(cost, for: flow).map { Slot(permit: $0, cost: cost, grantedAt: now) }
        }
    }

    /// - Parameter resume: called on any thread, and must not use the window. It gets nil if the wait has been ended.
    func wait(for cost: Int, in flow: Flow, now: NIODeadline, then resume: @escaping @Sendable (Slot?) -> Void) {
        lock.withLock {
            capacity.wait(for: cost, in: flow, now: now) { permit in
                resume(permit.map { Slot(permit: $0, cost: cost, grantedAt: now) })
            }
        }
    }

    /// Corrects a slot whose cost was an estimate.
    func raise(_ slot: inout Slot, to cost: Int) { lock.withLock { capacity.raise(&slot.permit, to: cost) } }

    func release(_ slot: Slot, wasApplied: Bool, now: NIODeadline) {
        lock.withLock {
            if wasApplied {
                controller.applied(cost: slot.cost, proposedAt: slot.grantedAt, now: now, isFull: capacity.hasWaiters)
                pauseIfOthersSuffer(after: slot, now)
            }
            resize(now)
            capacity.release(slot.permit)
        }
    }

    /// Ends the waits that are too long, and looks whether the database has caught up or a pause has ended.
    func poll(endingWaitsBegunBefore time: NIODeadline, now: NIODeadline) {
        lock.withLock {
            capacity.endWaits(begunBefore: time)
            resize(now)
        }
    }

    /// One large entry can be more than the smallest window. So the next one waits for a while if another flow's small entries
    /// have been very late.
    private func pauseIfOthersSuffer(after slot: Slot, _ now: NIODeadline) {
        let latency = now - slot.grantedAt
        if slot.permit.isReserved {
            if controller.isLate(latency) { onLateWrite() }
            if controller.isVeryLate(latency) { lastLate = (slot.permit.flow, now) }
        } else if slot.cost > WindowController.minBytes, let lastLate, lastLate.flow != slot.permit.flow,
            lastLate.at + Self.protectionTime > slot.grantedAt
        {
            pauseEnd = now + min(latency * Self.pauseFactor, Self.maxPause)
        }
    }

    private func resize(_ now: NIODeadline) {
        capacity.sharedLimit = isBacklogged() || now < pauseEnd ? 0 : controller.bytes
    }
}
