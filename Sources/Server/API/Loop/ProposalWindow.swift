import MoonraftAPIOptions
import MoonraftBase
import MoonraftMVCC
import MoonraftNode
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import NIOCore

/// Gets room in the ``SharedWindow`` for the entries of one event loop, and rejects those that would cost too much. An entry also waits
/// until the records that it reads are in memory. Confined to that loop.
///
/// The unit of its costs is the byte. Work counts as the bytes that take as long to replicate.
final class ProposalWindow {
    typealias Slot = SharedWindow.Slot
    typealias Outcome = Result<Slot, RPCStatus>

    private static let entryOverheadBytes = 512
    private static let bytesPerStep = 2
    private static let pollInterval = TimeAmount.milliseconds(5)

    private let window: SharedWindow
    private let node: Node
    private let loop: ServerLoop
    private let loader: RecordLoader
    private let options: APIOptions
    private let timeout: TimeAmount
    private var waiting = 0
    private var isPolling = false

    init(_ window: SharedWindow, _ node: Node, _ loader: RecordLoader, _ options: APIOptions) {
        self.window = window
        self.node = node
        self.loader = loader
        loop = loader.loop
        self.options = options
        timeout = TimeAmount(node.options.replica.requestTimeout)
    }

    /// Nil if the entry must ``wait(_:for:then:)``.
    func admit(_ entry: [UInt8], for call: ServerCall) -> Outcome? {
        loader.request(records(of: entry)) ? acquire(entry, call) : nil
    }

    private func acquire(_ entry: [UInt8], _ call: ServerCall) -> Outcome? {
        switch cost(of: entry, call) {
        case .failure(let status): .failure(status)
        case .success where isBacklogFull: nil
        case .success(let cost): window.acquire(cost, for: call.flow, now: loop.now).map { .success($0) }
        }
    }

    /// The tombstones of one large delete can fill the backlog. The replica would then reject everybody's entries, so these wait.
    private var isBacklogFull: Bool {
        node.status.pendingBytes.load(ordering: .relaxed) > node.options.replica.maxPendingBytes
    }

    /// A compaction keeps the tombstones of its own revision. If no key is left, only a new one lets the next compaction pass them.
    private var isIndexFull: Bool {
        node.store.indexBytesInUse > options.maxIndexBytes && node.store.currentRevision > node.store.compactRevision
    }

    /// Calls `body` when the entry may be proposed, or with an error after the timeout of requests.
    func wait(_ entry: [UInt8], for call: ServerCall, then body: @escaping (Outcome) -> Void) {
        let records = records(of: entry)
        if loader.request(records) { return waitForRoom(entry, call, then: body) }
        loader.wait(until: { [loader] in loader.request(records) }) { [self] in
            if let outcome = acquire(entry, call) { body(outcome) } else { waitForRoom(entry, call, then: body) }
        }
    }

    /// The records that this member will read when it applies the entry, if they may be on the disk.
    private func records(of entry: [UInt8]) -> [Revision] {
        guard loader.reader.isCold else { return [] }
        var needed = NeededRecords(in: node.store, maxKeys: RecordLoader.maxKeys)
        needed.add(entry: entry)
        return needed.revisions
    }

    private func waitForRoom(_ entry: [UInt8], _ call: ServerCall, then body: @escaping (Outcome) -> Void) {
        // The keys that the entry covers may change while it waits, so the estimate is repeated.
        wait(for: (try? cost(of: entry, call).get()) ?? Self.entryOverheadBytes, call) { [self] outcome in
            guard case .success(var slot) = outcome else { return body(outcome) }
            switch cost(of: entry, call) {
            case .success(let cost):
                window.raise(&slot, to: cost)
                body(.success(slot))
            case .failure(let status):
                release(slot)
                body(.failure(status))
            }
        }
    }

    /// The same for a query of unknown cost. A client is assured of four at a time.
    func waitForQuery(of call: ServerCall, then body: @escaping (Outcome) -> Void) {
        wait(for: SharedWindow.assuredBytes / 4, call, then: body)
    }

    /// - Parameter response: nil if nothing was proposed.
    func release(_ slot: Slot, after response: ReplicaResponse? = nil) {
        let wasApplied = if case .applied = response { true } else { false }
        window.release(slot, wasApplied: wasApplied, now: loop.now)
    }

    /// Ends all waits, because the member stops. Each loop learns of that in its next round.
    func stopWaiting() { window.poll(endingWaitsBegunBefore: .distantFuture, now: loop.now) }

    private func cost(of entry: [UInt8], _ call: ServerCall) -> Result<Int, RPCStatus> {
        let work = RequestCost(entry: entry, in: node.store, maxSteps: options.allowedTxnSteps)
        if let status = options.rejection(of: work, isTxn: Command.kind(of: entry) == .txn) {
            call.noteRejection(for: .work)
            return .failure(status)
        }
        if isIndexFull, node.store.gainsKeys(by: entry) {
            call.noteRejection(for: .memory)
            return .failure(.indexFull(options.maxIndexBytes))
        }
        let steps = work.limited.steps + work.unlimitedSteps
        return .success(entry.count + Self.entryOverheadBytes + work.limited.responseBytes + steps * Self.bytesPerStep)
    }

    private func wait(for cost: Int, _ call: ServerCall, then body: @escaping (Outcome) -> Void) {
        let flow = call.flow
        let since = loop.now
        let back = LoopContinuation(on: loop) { [self] (slot: Slot?) in
            waiting -= 1
            guard var slot, loop.now - since < timeout else {
                if let slot { release(slot) }
                call.noteRejection(for: .log)
                return body(.failure(.tooManyRequests))
            }
            loop.noteDelay(of: flow, for: .log, since: since)
            slot.grantedAt = loop.now
            body(.success(slot))
        }
        waiting += 1
        window.wait(for: cost, in: flow, now: since) { [loop] slot in
            loop.eventLoop.execute { loop.batch { back.body(slot) } }
        }
        poll()
    }

    private func poll() {
        guard waiting > 0, !isPolling else { return }
        isPolling = true
        loop.eventLoop.assumeIsolated().scheduleTask(in: Self.pollInterval) { [self] in
            isPolling = false
            let now = loop.eventLoop.now
            window.poll(endingWaitsBegunBefore: now - timeout, now: now)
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
