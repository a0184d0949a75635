import MoonraftBase
import MoonraftMVCC
import MoonraftPluginHost
import MoonraftPluginRuntime
import MoonraftRPC
import NIOCore

/// Collects the audit records of one turn of an event loop, and sends them to the plugin thread together. Confined to
/// that loop.
final class AuditOutbox {
    /// A batch is sent before the turn ends if it reaches one of these limits.
    private static let maxBatchRecords = 256
    private static let maxBatchBytes = 1 << 20

    private let thread: PluginThread
    private let loop: ServerLoop
    private let waiters: AuditWaiters
    /// The records of this turn that Lua hooks need, and their size.
    private var batch: [AuditRecord] = []
    private var batchBytes = 0
    /// The number of required records that wait to share a sync.
    private var grouped = 0
    /// Encodes the records of plugins that leave this to the node.
    private var encoder = AuditEncoder()
    private var requestNumber: UInt64 = 0
    /// The prefix of this loop's request ids.
    private let idPrefix: String
    private let signer: Signer

    /// The prefix of request ids in output for people: `MEMBER/`, or empty.
    let memberPrefix: String

    /// Summarizes unauthenticated requests, and describes plugin sets.
    var node: NodeAudit { thread.nodeAudit }

    /// - Parameter startID: identifies this run of the process, so request ids stay unique after a restart.
    init(_ thread: PluginThread, _ loop: ServerLoop, startID: String, memberPrefix: String) {
        self.thread = thread
        self.memberPrefix = memberPrefix
        self.loop = loop
        waiters = AuditWaiters(thread, loop)
        idPrefix = "\(startID)-\(loop.index)."
        signer = Signer(
            member: String(memberPrefix.dropLast()), start: UInt64(startID, radix: 36) ?? 0, loop: loop.index)
        loop.turnEnded = { [unowned self] in
            flush()
            endGroup()
        }
    }

    deinit { flush() }

    /// Sets the plugins.
    func use(_ set: PluginSet) {
        flush()
        encoder = AuditEncoder(set)
    }

    /// Queues a record for which no request waits.
    func add(_ record: AuditRecord) {
        encoder.writeRecord(record)
        if encoder.othersUse(record) {
            batch.append(record)
            batchBytes += record.byteCount
        }
        flushSoon()
    }

    /// Counts a record in the next summary and in metrics instead of writing it.
    func sum(_ record: AuditRecord) {
        node.sum(record)
        encoder.writeRecord(record, isWritten: false)
        flushSoon()
    }

    /// Whether a required plugin may write this record, so its request must wait.
    func isRequired(_ record: AuditRecord) -> Bool { encoder.isRequired(record) }

    /// Calls `body` with nil once the record is written, or with the status for the client.
    func whenWritten(_ record: AuditRecord, _ body: @escaping (RPCStatus?) -> Void) {
        encoder.writeRecord(record)
        // Earlier records go first.
        flush()
        waiters.wait(for: record, body)
        grouped += 1
        if grouped == LoopTurns.groupSize || loop.turnEnded == nil { endGroup() } else { loop.gathered() }
    }

    private func endGroup() { if exchange(&grouped, with: 0) > 0 { thread.hurry() } }

    func nextRequestNumber() -> UInt64 {
        requestNumber &+= 1
        return requestNumber
    }

    /// `START-LOOP.NUMBER`, with the number in base 36.
    func requestID(_ number: UInt64) -> String { idPrefix + String(number, radix: 36) }

    /// What the changes of a request keep of it. Their author has the same id as its audit record.
    func signature(request number: UInt64?, user: String) -> [UInt8] {
        signer.signature(request: number ?? nextRequestNumber(), user: user)
    }

    private func flushSoon() {
        let isFull =
            max(batch.count, encoder.count) >= Self.maxBatchRecords || batchBytes + encoder.bytes >= Self.maxBatchBytes
        // While the node stops, the loop no longer ends turns, but results still arrive.
        if isFull || loop.turnEnded == nil { flush() } else { loop.gathered() }
    }

    private func flush() {
        if let lines = encoder.finish() { thread.audit(lines) }
        if batch.isEmpty { return }
        thread.audit(batch, bytes: batchBytes)
        batch = []
        batchBytes = 0
    }
}

// Requests that wait for their required audit record.

/// Gives each waiting request exactly one result: that of the plugin thread, or a timeout. A request that has timed out
/// never continues, even if its record is written later. Confined to one event loop.
final class AuditWaiters {
    private final class Waiter {
        let deadline: NIODeadline
        /// Nil once the request has its result.
        var resume: ((RPCStatus?) -> Void)?

        init(deadline: NIODeadline, _ resume: @escaping (RPCStatus?) -> Void) {
            self.deadline = deadline
            self.resume = resume
        }

        func finish(_ failure: RPCStatus?) { resume.take()?(failure) }
    }

    private static let timedOut = RPCStatus.auditFailure(of: "audit", "the audit record cannot be written in time")
    private static let queueIsFull = RPCStatus.auditFailure(of: "audit", "too many records wait to be written")

    private let thread: PluginThread
    private let loop: ServerLoop
    /// Oldest first, so one timer serves all of them. The queue of the plugin thread bounds their number.
    private var waiters = CircularBuffer<Waiter>()
    private var hasTimer = false

    init(_ thread: PluginThread, _ loop: ServerLoop) {
        self.thread = thread
        self.loop = loop
    }

    /// Calls `body` with nil once the record is written, or with an error message.
    func wait(for record: AuditRecord, _ body: @escaping (RPCStatus?) -> Void) {
        let timeout = TimeAmount(thread.watchdog.timeout)
        let waiter = Waiter(deadline: .now() + timeout) { [thread] failure in
            if let failure { thread.noteRejection(record, failure.message) }
            body(failure)
        }
        // Clients that retry would only fill the queue, and push out the results of earlier requests.
        if thread.watchdog.stall != nil { return waiter.finish(Self.timedOut) }
        let written = LoopContinuation(on: loop) { [self] (failure: RPCStatus?) in
            waiter.finish(failure)
            removeFinished()
        }
        let isQueued = thread.audit(record) { [loop] failure in
            loop.eventLoop.execute { loop.batch { written.body(failure) } }
        }
        guard isQueued else { return waiter.finish(Self.queueIsFull) }
        waiters.append(waiter)
        startTimer()
    }

    private func removeFinished() {
        while let first = waiters.first, first.resume == nil { waiters.removeFirst() }
    }

    private func startTimer() {
        guard !hasTimer, let first = waiters.first else { return }
        hasTimer = true
        let fired = LoopContinuation(on: loop) { [weak self] (_: Void) in self?.expire() }
        loop.eventLoop.scheduleTask(deadline: first.deadline) { [loop] in loop.batch { fired.body(()) } }
    }

    private func expire() {
        let now = NIODeadline.now()
        while let first = waiters.first, first.deadline <= now { waiters.removeFirst().finish(Self.timedOut) }
        hasTimer = false
        startTimer()
    }
}
