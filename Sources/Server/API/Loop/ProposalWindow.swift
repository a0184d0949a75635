// The log, the disks and the links between members serve entries in order. So a small write can pass large ones only before it
// is proposed, and the queues behind that point must stay short.

import MoonraftBase
import MoonraftMVCC
import MoonraftNode
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import NIOCore

/// Finds the least amount of entries in flight that keeps the log busy, from their latency, as TCP Vegas does. It reads no clock.
struct WindowController {
    static let minBytes = 128 << 10
    /// Entries may take this much longer than the quickest recent one, or half of its time if that is more.
    static let targetDelay = TimeAmount.milliseconds(15)
    /// How long the quickest latency is remembered: for one or two such periods.
    private static let period = TimeAmount.seconds(10)

    private(set) var bytes = WindowController.minBytes
    private let maxBytes: Int
    private var quickest = (current: TimeAmount.hours(1), previous: TimeAmount.hours(1))
    private var periodEnd = NIODeadline.distantPast
    private var shrunkAt = NIODeadline.distantPast

    init(maxBytes: Int) { self.maxBytes = max(maxBytes, Self.minBytes) }

    /// Whether an entry with this latency has waited far too long behind others.
    func isVeryLate(_ latency: TimeAmount) -> Bool { latency > base + allowedDelay + allowedDelay }

    private var base: TimeAmount { min(quickest.current, quickest.previous) }
    private var allowedDelay: TimeAmount { max(Self.targetDelay, .nanoseconds(base.nanoseconds / 2)) }

    /// - Parameter isFull: whether entries wait for the window.
    mutating func applied(cost: Int, proposedAt: NIODeadline, now: NIODeadline, isFull: Bool) {
        let latency = now - proposedAt
        if now >= periodEnd {
            quickest = (latency, quickest.current)
            periodEnd = now + Self.period
        }
        quickest.current = min(quickest.current, latency)
        if latency <= base + allowedDelay {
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

/// Decides when the entries of one event loop are proposed, and rejects those that would cost too much. Confined to that loop.
///
/// The unit of its costs is the byte. Work counts as the bytes that take as long to replicate.
final class ProposalWindow {
    /// The room of one entry. Release it exactly once.
    struct Slot {
        fileprivate var permit: FairSemaphore.Permit
        fileprivate let cost: Int
        fileprivate let grantedAt: NIODeadline
    }

    typealias Outcome = Result<Slot, RPCStatus>

    /// What each flow may have in flight whatever the others do: some hundred small entries.
    private static let assuredBytes = 256 << 10
    private static let entryOverheadBytes = 512
    private static let bytesPerStep = 2
    private static let maxPause = TimeAmount.milliseconds(100)
    /// How often waiting entries look whether the database has caught up, or a pause has ended.
    private static let pollInterval = TimeAmount.milliseconds(5)

    private let node: Node
    private let loop: ServerLoop
    private let options: APIOptions
    private let room: FairSemaphore
    private var controller: WindowController
    private var isPolling = false
    /// The last assured entry that was very late.
    private var lastLate: (flow: Flow, at: NIODeadline)?
    private var pauseEnd = NIODeadline.distantPast

    init(_ node: Node, _ loop: ServerLoop, _ options: APIOptions) {
        self.node = node
        self.loop = loop
        self.options = options
        controller = WindowController(maxBytes: options.maxProposalWindowBytes)
        room = FairSemaphore(
            sharedLimit: controller.bytes, assuredAmount: Self.assuredBytes,
            assuredLimit: max(options.maxProposalWindowBytes, 8 * Self.assuredBytes))
    }

    /// Nil if the entry must ``wait(_:for:then:)``.
    func admit(_ entry: [UInt8], for call: ServerCall) -> Outcome? {
        switch cost(of: entry, call) {
        case .failure(let status): return .failure(status)
        case .success(let cost):
            resize()
            return room.acquire(cost, for: call.flow).map {
                .success(Slot(permit: $0, cost: cost, grantedAt: loop.now))
            }
        }
    }

    /// Calls `body` when the entry may be proposed, or with an error after the timeout of requests.
    func wait(_ entry: [UInt8], for call: ServerCall, then body: @escaping (Outcome) -> Void) {
        // The keys that the entry covers may change while it waits, so the estimate is repeated.
        wait(for: (try? cost(of: entry, call).get()) ?? Self.entryOverheadBytes, call) { [self] outcome in
            guard case .success(var slot) = outcome else { return body(outcome) }
            switch cost(of: entry, call) {
            case .success(let cost):
                room.raise(&slot.permit, to: cost)
                body(.success(slot))
            case .failure(let status):
                release(slot)
                body(.failure(status))
            }
        }
    }

    /// The same for a query of unknown cost. A client is assured of four at a time.
    func waitForQuery(of call: ServerCall, then body: @escaping (Outcome) -> Void) {
        wait(for: Self.assuredBytes / 4, call, then: body)
    }

    /// - Parameter response: nil if nothing was proposed.
    func release(_ slot: Slot, after response: ReplicaResponse? = nil) {
        if case .applied = response {
            controller.applied(cost: slot.cost, proposedAt: slot.grantedAt, now: loop.now, isFull: room.hasWaiters)
            pauseIfOthersSuffer(after: slot)
        }
        resize()
        room.release(slot.permit)
    }

    /// One large entry can be more than the smallest window. If it has kept another flow's small entries waiting, the next one
    /// follows only after half of its time.
    private func pauseIfOthersSuffer(after slot: Slot) {
        let latency = loop.now - slot.grantedAt
        guard controller.isVeryLate(latency) else { return }
        if slot.permit.isAssured { return lastLate = (slot.permit.flow, loop.now) }
        guard let lastLate, lastLate.flow != slot.permit.flow, lastLate.at + Self.maxPause > slot.grantedAt else {
            return
        }
        pauseEnd = loop.now + min(.nanoseconds(latency.nanoseconds / 2), Self.maxPause)
    }

    /// Ends all waits, because the member stops.
    func stopWaiting() { room.endWaits(begunBefore: .distantFuture) }

    private func cost(of entry: [UInt8], _ call: ServerCall) -> Result<Int, RPCStatus> {
        let work = RequestCost(entry: entry, in: node.store, maxSteps: options.allowedTxnSteps)
        if let status = options.rejection(of: work, isTxn: Command.kind(of: entry) == .txn) {
            call.noteRejection(for: .work)
            return .failure(status)
        }
        let steps = work.limited.steps + work.unlimitedSteps
        return .success(entry.count + Self.entryOverheadBytes + work.limited.responseBytes + steps * Self.bytesPerStep)
    }

    private func wait(for cost: Int, _ call: ServerCall, then body: @escaping (Outcome) -> Void) {
        let flow = call.flow
        let since = loop.now
        room.wait(for: cost, in: flow, now: since) { [self] permit in
            guard let permit, loop.now - since < TimeAmount(node.options.replica.requestTimeout) else {
                if let permit { room.release(permit) }
                call.noteRejection(for: .log)
                return body(.failure(.tooManyRequests))
            }
            loop.noteDelay(of: flow, for: .log, since: since)
            body(.success(Slot(permit: permit, cost: cost, grantedAt: loop.now)))
        }
        poll()
    }

    /// The log is quicker than the database, so the records that wait for the latter must close the window too.
    private func resize() {
        let isBacklogged = node.status.pendingBytes.load(ordering: .relaxed) > options.maxBacklogBytes
        room.sharedLimit = isBacklogged || loop.now < pauseEnd ? 0 : controller.bytes
    }

    private func poll() {
        guard room.hasWaiters, !isPolling else { return }
        isPolling = true
        loop.eventLoop.assumeIsolated().scheduleTask(in: Self.pollInterval) { [self] in
            isPolling = false
            loop.batch {
                room.endWaits(begunBefore: loop.now - TimeAmount(node.options.replica.requestTimeout))
                resize()
            }
            poll()
        }
    }
}

extension APIOptions {
    /// As many operations on single keys as `limits.max-txn-ops` allows in three lists are free.
    var allowedTxnSteps: Int { maxTxnSteps + 3 * maxTxnOps * OperationCost.writeSteps }

    fileprivate func rejection(of work: RequestCost, isTxn: Bool) -> RPCStatus? {
        if isTxn, work.limited.steps > allowedTxnSteps { return .tooManySteps(maxTxnSteps) }
        if work.limited.responseBytes > maxBuiltResponseBytes { return .responseBeyondMemory(maxBuiltResponseBytes) }
        guard work.limited.responseBytes > maxResponseBytes else { return nil }
        return .tooCostly("its response would have more than \(maxResponseBytes) bytes (limits.max-response-bytes)")
    }
}
