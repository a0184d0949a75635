// Queues long reads for the range thread, and large ones until their client has read earlier responses. So no read is rejected
// only because many arrive at once.

import DequeModule
import MoonraftBase
import MoonraftMVCC
import MoonraftNode
import MoonraftRPC
import MoonraftReplica
import MoonraftThreads
import NIOCore

/// The reads of one event loop that run on the range thread. Confined to that loop.
///
/// Each connection has its own queue, the queues of a flow take turns, and the flows share the thread's time. If a client requests 2,000
/// listings at once, another client's listing waits for one of them, not for all. A queue pauses while its client has many
/// responses to read. So for a slow client, the loop holds small requests instead of large responses.
final class LongReads {
    /// A read that waits.
    final class Ticket {
        fileprivate let call: ServerCall
        fileprivate let since: NIODeadline
        fileprivate let line: Line
        fileprivate let workingBytes: Int
        /// Nil once the read has begun or was abandoned.
        fileprivate var start: (() -> Void)?
        fileprivate let abandoned: () -> Void

        fileprivate init(_ call: ServerCall, _ line: Line, workingBytes: Int, abandoned: @escaping () -> Void) {
            self.call = call
            self.line = line
            self.workingBytes = workingBytes
            self.abandoned = abandoned
            since = call.loop.now
        }
    }

    /// The waiting reads of one connection and flow, oldest first.
    fileprivate final class Line {
        struct ID: Hashable {
            let connection: ObjectIdentifier
            let flow: Flow
        }

        let id: ID
        var tickets: Deque<Ticket> = []
        /// The tickets that are not abandoned.
        var openCount = 0

        init(_ id: ID) { self.id = id }

        var first: Ticket? {
            while let first = tickets.first, first.start == nil { tickets.removeFirst() }
            return tickets.first
        }
    }

    /// The jobs of one flow that may start. Paused lines are not included.
    private final class Lane {
        var jobs: Deque<() -> Void> = []
        var underWay = 0
    }

    /// For each flow. The thread can serve a flow several times in a row only while it has the flow's next jobs.
    private static let maxUnderWay = 3

    let context: LoopContext
    private let rangeThread: RangeThread
    private var lines: [Line.ID: Line] = [:]
    private var lanes: [Flow: Lane] = [:]

    init(_ context: LoopContext, _ rangeThread: RangeThread) {
        self.context = context
        self.rangeThread = rangeThread
    }

    /// Runs `work` on the range thread when the call has its turn, and its client has room for a response.
    ///
    /// - Parameter workingBytes: the memory to reserve from then until the response begins.
    /// - Returns: what to ``abandon(_:)`` if the call closes first; nil if it is closed already. `then` gets an error in both
    ///   cases.
    func add<Value>(
        _ call: ServerCall, workingBytes: Int = 0, _ work: @escaping (MVCCStore, LMDBRecordReader) throws -> Value,
        then: @escaping (Result<Value, RPCStatus>) -> Void
    ) -> Ticket? {
        guard let connection = call.connectionID else {
            then(.failure(.abandoned))
            return nil
        }
        let id = Line.ID(connection: connection, flow: call.flow)
        let line = lines[id] ?? Line(id)
        let ticket = Ticket(call, line, workingBytes: workingBytes) { then(.failure(.abandoned)) }
        ticket.start = { [self, since = ticket.since] in run(work, in: id.flow, since: since, then: then) }
        line.tickets.append(ticket)
        line.openCount += 1
        if lines.updateValue(line, forKey: id) == nil { enqueue(line) }
        return ticket
    }

    /// The same for the next part of a response. Its memory is already counted, so it does not wait for capacity.
    func addPart<Value>(
        _ call: ServerCall, _ work: @escaping (MVCCStore, LMDBRecordReader) throws -> Value,
        then: @escaping (Result<Value, RPCStatus>) -> Void
    ) {
        let flow = call.flow
        let since = context.loop.now
        lane(of: flow).jobs.append { [self] in
            if call.isOpen { run(work, in: flow, since: since, then: then) }
        }
        startNext(of: flow)
    }

    /// Continues a read from its `then`. It keeps its place, so only a few reads of a flow hold memory before they respond.
    func resume<Value>(
        _ call: ServerCall, _ work: @escaping (MVCCStore, LMDBRecordReader) throws -> Value,
        then: @escaping (Result<Value, RPCStatus>) -> Void
    ) {
        guard call.isOpen else { return then(.failure(.abandoned)) }
        run(work, in: call.flow, since: context.loop.now, then: then)
    }

    func abandon(_ ticket: Ticket) {
        guard ticket.start.take() != nil else { return }
        let line = ticket.line
        ended(in: line)
        // Abandoned reads are removed together once they are the majority.
        if line.tickets.count > 2 * line.openCount { line.tickets.removeAll { $0.start == nil } }
        ticket.abandoned()
    }

    private func lane(of flow: Flow) -> Lane {
        if let lane = lanes[flow] { return lane }
        let lane = Lane()
        lanes[flow] = lane
        return lane
    }

    private func enqueue(_ line: Line) {
        lane(of: line.id.flow).jobs.append { [self] in startFirst(of: line) }
        startNext(of: line.id.flow)
    }

    private func startNext(of flow: Flow) {
        let lane = lane(of: flow)
        while lane.underWay < Self.maxUnderWay, let job = lane.jobs.popFirst() { job() }
        if lane.underWay == 0 { lanes[flow] = nil }
    }

    private func startFirst(of line: Line) {
        guard let ticket = line.first else { return }
        guard ticket.call.reserveWorkingMemory(bytes: ticket.workingBytes) else {
            return ticket.call.waitForWorkingMemory(bytes: ticket.workingBytes) { [weak self] in self?.enqueue(line) }
        }
        let start = ticket.start.take()
        ended(in: line)
        start?()
        if line.first != nil { lane(of: line.id.flow).jobs.append { [self] in startFirst(of: line) } }
    }

    /// Forgets an empty line. It may still be in its lane. The next read of its connection creates a new one.
    private func ended(in line: Line) {
        line.openCount -= 1
        if line.openCount == 0 { lines[line.id] = nil }
    }

    private func run<Value>(
        _ work: @escaping (MVCCStore, LMDBRecordReader) throws -> Value, in flow: Flow, since: NIODeadline,
        then: @escaping (Result<Value, RPCStatus>) -> Void
    ) {
        let lane = lane(of: flow)
        lane.underWay += 1
        rangeThread.read(context, for: flow) { store, reader in
            let start = NIODeadline.now()
            return (outcome: Result { try work(store, reader) }, took: NIODeadline.now() - start)
        } then: { [self] timed in
            if case .success(let done) = timed {
                context.loop.noteDelay(of: flow, for: .reads, since: since + done.took)
            }
            then(timed.flatMap { $0.outcome.mapError { RPCStatus($0) } })
            lane.underWay -= 1
            startNext(of: flow)
        }
    }
}

extension LongReads {
    /// Serves a range or a read-only transaction.
    func respond(to request: Request, _ method: Method, _ message: [UInt8]) {
        LongReadCall(request, method, message, self).start()
    }
}

/// A long read until its response begins. Confined to its loop.
private final class LongReadCall: CallHandler {
    private let request: Request
    private let method: Method
    private let message: [UInt8]
    private let reads: LongReads
    /// Set while the read waits for its first turn.
    private var ticket: LongReads.Ticket?
    private var begunAt: NIODeadline
    private var pinTimeout: PinTimeout?

    private var context: LoopContext { reads.context }

    init(_ request: Request, _ method: Method, _ message: [UInt8], _ reads: LongReads) {
        self.request = request
        self.method = method
        self.message = message
        self.reads = reads
        begunAt = reads.context.loop.now
    }

    func start() {
        request.call.handler = self
        ticket = reads.add(request.call, workingBytes: method == .txn ? TxnRead.workingBytes(of: message) : 0) {
            [context, method, message] store, reader -> (begunAt: NIODeadline, txn: TxnRead?, response: RangeResponse?)
            in
            let now = NIODeadline.now()
            guard method == .txn else { return (now, nil, try RangeResponse(toRange: message, context, store, reader)) }
            let txn = TxnRead(message, context)
            return (now, txn, try txn.advance(store, reader))
        } then: { [self] outcome in
            ticket = nil
            let first = try? outcome.get()
            begunAt = first?.begunAt ?? begunAt
            advanced(first?.txn, outcome.map(\.response))
        }
    }

    private func advanced(_ txn: TxnRead?, _ outcome: Result<RangeResponse?, RPCStatus>) {
        if let txn, case .success(nil) = outcome { return resume(txn) }
        request.call.handler = nil
        pinTimeout = nil
        do {
            guard let response = try outcome.get() else { preconditionFailure("a range has no response") }
            try message.withUnsafeBytes { try request.checkRead(method, $0) }
            if let txn, let trail = request.trail { txn.outline.withUnsafeBytes(trail.ran) }
            request.respond(about: description(response)) {
                RangeResponseSender.send(response, to: request.call, reads)
            }
        } catch {
            request.reject(RPCStatus(error), about: description(try? outcome.get()))
        }
    }

    private func resume(_ txn: TxnRead) {
        if pinTimeout == nil, let revision = txn.oldestPinnedRevision {
            // The pins go with the next quantum, which finds that the call has ended.
            pinTimeout = PinTimeout(request.call, method: "Txn", context, oldestRevision: { revision }, release: {})
        }
        reads.resume(request.call, txn.advance) { [self] in advanced(txn, $0) }
    }

    private func description(_ response: RangeResponse?) -> SlowRequest {
        var about = message.withUnsafeBytes { method == .txn ? SlowRequest(txn: $0) : SlowRequest(range: $0) }
        about.keys = response?.keyCount
        about.responseBytes = response?.length ?? 0
        about.steps.confirm = Duration(begunAt - request.call.arrivedAt)
        about.steps.read = Duration(context.loop.now - begunAt)
        return about
    }

    func received(_ message: UnsafeRawBufferPointer, _ call: ServerCall) {}

    func closed(_ call: ServerCall) {
        if let ticket = ticket.take() { reads.abandon(ticket) }
    }
}

/// Ends a call whose pinned revision delays a compaction for too long, because a client must not keep old versions forever. It
/// stops when it is released. Confined to the call's loop.
final class PinTimeout {
    private static let checkInterval = TimeAmount.seconds(1)

    private let context: LoopContext
    private let call: ServerCall
    private let method: String
    private let oldestRevision: () -> Int64?
    private let release: () -> Void
    private var deadline: NIODeadline?

    /// - Parameters:
    ///   - method: the name of the call in the log.
    ///   - oldestRevision: the oldest revision that the call pins now.
    ///   - release: drops the pins. A call that has ended is not closed before its socket takes the end, which may be never.
    init(
        _ call: ServerCall, method: String, _ context: LoopContext, oldestRevision: @escaping () -> Int64?,
        release: @escaping () -> Void
    ) {
        self.call = call
        self.method = method
        self.context = context
        self.oldestRevision = oldestRevision
        self.release = release
        scheduleCheck()
    }

    private func scheduleCheck() {
        context.loop.eventLoop.assumeIsolated().scheduleTask(in: Self.checkInterval) { [weak self] in
            guard let self else { return }
            if call.isOpen { context.loop.batch(check) }
            if call.isOpen { scheduleCheck() } else { release() }
        }
    }

    private func check() {
        guard let revision = oldestRevision(), revision < context.node.store.compactRevision else {
            return deadline = nil
        }
        let now = context.loop.eventLoop.now
        guard let deadline else { return deadline = now + TimeAmount(context.node.options.backend.readerTimeout) }
        guard now >= deadline else { return }
        let reason = "its client reads too slowly, and a compaction waits for it (storage.reader-timeout)"
        context.node.report(.note(.warning, "a \(method) call of \(call.peer) was ended: \(reason)"))
        call.finish(RPCStatus(.unavailable, "moonraft: \(reason)"))
    }
}

// A thread that reads the ranges that are too long for an event loop, one after another.

/// Reads long ranges on its own thread, so that they do not block other clients. The flows of all event loops share its time by
/// fair queueing.
package final class RangeThread: Sendable {
    /// The event loops bound the queue. They pass on only a few reads of each flow (LongReads, ConcurrencyReads).
    private let worker = Worker(queue: WeightedQueue<@Sendable (LMDBRecordReader) -> Void>())
    private let node: Node
    private let fatal: FatalHandler

    package init(node: Node, fatal: @escaping FatalHandler) {
        self.node = node
        self.fatal = fatal
    }

    /// Starts the thread; `stop` ends it.
    package func start() {
        worker.start(name: "range") { [self] in run() }
    }

    package func stop() { worker.stop() }

    /// Runs `work` on this thread when the flow has its turn. Must be called on the loop of `context`, which also runs `then`.
    package func read<Value>(
        _ context: LoopContext, for flow: Flow, _ work: @escaping (MVCCStore, LMDBRecordReader) throws -> Value,
        then: @escaping (Result<Value, RPCStatus>) -> Void
    ) {
        // The loop does not use the values of `work` until it has the result.
        let work = Handover(work)
        let back = LoopContinuation(on: context.loop, then)
        let job: @Sendable (LMDBRecordReader) -> Void = {
            [store = node.store, loop = context.loop, counters = context.sharedCounters] reader in
            counters.longReads.add(1, ordering: .relaxed)
            let outcome = Handover(Result { try work.value(store, reader) }.mapError { RPCStatus($0) })
            counters.longReads.subtract(1, ordering: .relaxed)
            loop.eventLoop.execute { loop.batch { back.body(outcome.value) } }
        }
        worker.withQueue { $0.add(job, to: flow) }
    }

    private func run() {
        let reader: LMDBRecordReader
        do { reader = try node.makeReader() } catch { fatal("\(error)") }
        while let (flow, job) = worker.next({ $0.next() }) {
            let start = NIODeadline.now()
            job(reader)
            let took = NIODeadline.now() - start
            worker.withQueue { $0.charge(flow, Int(took.nanoseconds)) }
            node.status.background.giveWay(after: Instant(start))
        }
        // Each request needs its result, also at a stop, or its audit record would be missing.
        let remaining = worker.withQueue { exchange(&$0, with: WeightedQueue()) }
        while let (_, job) = remaining.next() { job(reader) }
    }
}
