import MoonraftBase
import MoonraftLogging
import MoonraftPluginSinks
import NIOCore
import Synchronization

/// Sends the lines of one sink in order, one batch at a time, and writes undeliverable lines to a dead-letter file.
///
/// Unchecked: except for ``backlog`` and ``delivery``, which are thread-safe, everything is used on `loop` only.
final class Exporter: @unchecked Sendable {
    typealias Log = @Sendable (PluginLogEntry.Level, String, [(name: String, value: String)]) -> Void

    let backlog: any Backlog
    let delivery: SinkDelivery
    private let loop: any EventLoop
    private let deadLetters: DeadLetters
    private let log: Log
    /// Whether ``work()`` will run anyway, so that new lines need not wake the loop.
    private let isCalled = Atomic(false)

    private enum Phase {
        case idle
        case sending
        case waiting(Scheduled<Void>)
    }

    private var phase = Phase.idle
    private var transport: (any ExportTransport)?
    private var pace = ExportPacer(maxLines: 1, patience: 0)
    /// Incremented when the transport changes, so late outcomes from an earlier transport are ignored.
    private var shift = 0
    private var window: ExportWindow
    /// Lines that have left the backlog. They are settled when the receiver knows of their gap, so until then a crash
    /// makes their feed repeat them.
    private var unannounced = 0
    private var lines = LogRateLimit()
    /// The last trouble without the receiver's words, which only administrators may read.
    private var summary = ""
    private var loggedOutage: (reason: String, time: Double, isOver: Bool)?

    /// A receiver that limits requests fails and recovers all the time. The same reason is logged once in so many seconds.
    private static let outageLogInterval = 60.0
    /// How long lines on disk wait for others to fill their batch, in seconds. A request costs far more than a line.
    private static let gatherTime = 0.01
    /// How many lines are read from the backlog at a time.
    private static let readLines = 1_000
    /// The maximum bytes in one batch, unless a single line is larger.
    static let batchBytes = 1 << 20

    init(
        backlog: any Backlog, delivery: SinkDelivery, deadLetters: DeadLetters, on loop: any EventLoop,
        log: @escaping Log
    ) {
        self.backlog = backlog
        self.delivery = delivery
        self.deadLetters = deadLetters
        self.loop = loop
        self.log = log
        window = ExportWindow(isFeed: delivery.isVolatile)
        delivery.onClear { [weak self] in self?.clear() }
    }

    // MARK: - From the plugin thread

    /// Starts sending with a new transport, which replaces the previous one.
    func start(_ make: @escaping @Sendable () -> any ExportTransport, most: Int, patience: Double) {
        // The backlog may be from an earlier run, or have a new limit.
        noteBacklog { _ in }
        loop.execute { [self] in
            retire()
            transport = make()
            pace = ExportPacer(maxLines: most, patience: patience)
            window.forgetRejections()
            work()
        }
    }

    /// Queues new lines.
    func accept(_ lines: UnsafeRawBufferPointer, count: Int) throws(SinkError) {
        // Counted first, because the receiver may have them before this returns.
        delivery.update { $0.accepted += UInt64(count) }
        do {
            try backlog.append(lines, count: count)
        } catch {
            delivery.update { $0.accepted -= UInt64(count) }
            throw error
        }
        noteBacklog { _ in }
        wake()
    }

    /// Reads the backlog under the state's lock. So if two threads race, the last one stores the current value.
    private func noteBacklog(_ change: (inout SinkDelivery.State) -> Void) {
        delivery.update {
            change(&$0)
            $0.waitingBytes = backlog.size
            $0.capacityBytes = backlog.maxBytes
            $0.isFull = backlog.isFull
        }
    }

    private func wake() {
        if isCalled.exchange(true, ordering: .acquiringAndReleasing) { return }
        loop.execute { [self] in if case .idle = phase { gather() } }
    }

    /// The sink was closed. The lines stay for the next sink with this name.
    func stop() {
        backlog.save()
        loop.execute { [self] in retire() }
    }

    private func clear() {
        let count = backlog.clear()
        noteBacklog {
            $0.settled += UInt64(count)
            $0.problem = nil
        }
        // A batch in flight may or may not arrive.
        loop.execute { [self] in
            interrupt()
            pace.forgetFailures()
            window = ExportWindow(isFeed: delivery.isVolatile)
            release()
            work()
        }
    }

    // MARK: - On the event loop

    private func interrupt() {
        shift += 1
        if case .waiting(let timer) = phase { timer.cancel() }
        phase = .idle
        transport?.close()
    }

    private func retire() {
        loop.assertInEventLoop()
        interrupt()
        transport = nil
    }

    private var now: Double { Duration(NIODeadline.now() - .distantPast).inSeconds }

    /// Feeds do not wait, because their receivers act on the changes.
    private func gather() {
        let state = delivery.state
        let hasRoom = state.waiting < pace.lines && state.waitingBytes < Self.batchBytes
        if !delivery.isVolatile, state.waiting > 0, hasRoom { rest(Self.gatherTime) } else { work() }
    }

    private func work() {
        loop.assertInEventLoop()
        isCalled.store(false, ordering: .releasing)
        guard let transport, writeDeadLetters() else { return }
        var readFailure: SinkError?
        do throws(SinkError) { try fillWindow() } catch { readFailure = error }
        guard let attempt = window.nextAttempt(lines: pace.lines, bytes: Self.batchBytes) else {
            if let readFailure {
                summary = readFailure.message
                return settle(ExportWindow.Attempt(), .failed(readFailure.message, after: nil))
            }
            pace.forgetFailures()
            phase = .idle
            return
        }
        phase = .sending
        delivery.update { $0.requests += 1 }
        let shift = shift
        transport.send(attempt.batch) { [self] outcome in
            // The transport may complete before `send` returns.
            loop.execute { [self] in
                guard shift == self.shift else { return }
                summary = self.transport?.summary(of: outcome) ?? summary
                settle(attempt, outcome)
            }
        }
    }

    private func fillWindow() throws(SinkError) {
        while window.needsMore(for: pace.lines) {
            guard let batch = try backlog.first(Self.readLines, bytes: Self.batchBytes, after: window.bytes),
                window.append(batch)
            else { return }
        }
    }

    private func settle(_ attempt: ExportWindow.Attempt, _ outcome: ExportOutcome) {
        loop.assertInEventLoop()
        let rejectsAll = window.note(outcome, of: attempt)
        let step = pace.next(
            after: outcome, of: attempt.batch.count, rejectsAll: rejectsAll, now: now, jitter: .random(in: 0...1))
        delivery.update {
            noteProblem(in: &$0)
            if step != .proceed, outcome.problem != nil { $0.failures += 1 }
        }
        logOutage()
        if case .giveUp(let reason) = step { window.giveUp(reason) }
        release()
        guard writeDeadLetters() else { return }
        if case .wait(let seconds) = step { rest(seconds) } else { gather() }
    }

    private var problem: String? { pace.problem == nil ? nil : summary }

    private func noteProblem(in state: inout SinkDelivery.State) {
        state.problem = problem
        state.explanation = pace.problem
    }

    private func logOutage() {
        guard let reason = problem else {
            if loggedOutage?.isOver == false { log(.info, "sink delivers again", []) }
            loggedOutage?.isOver = true
            return
        }
        if let last = loggedOutage {
            guard last.isOver, last.reason != reason || now - last.time >= Self.outageLogInterval else { return }
        }
        loggedOutage = (reason, now, false)
        log(.warning, "sink cannot deliver; it tries again until it can", [("reason", reason)])
    }

    private func rest(_ seconds: Double) {
        phase = .waiting(loop.scheduleTask(in: TimeAmount(Duration.seconds(seconds))) { [self] in work() })
    }

    /// Returns false if the disk fails. The lines must not be lost, so the exporter then rests and tries again.
    private func writeDeadLetters() -> Bool {
        while let loss = window.losses.first {
            let batch = loss.records.batch
            do throws(SinkError) {
                try deadLetters.write(batch, reason: loss.explanation)
            } catch {
                delivery.update {
                    $0.problem = error.message
                    $0.explanation = nil
                }
                log(.error, "cannot write dead letters", [("error", error.message)])
                rest(ExportPacer.waits.max.inSeconds)
                return false
            }
            delivery.update {
                $0.deadLetters += UInt64(loss.count)
                noteProblem(in: &$0)
            }
            if let dropped = lines.take(now: now) {
                log(
                    .error, "sink gave up lines, which are in the file of dead letters",
                    [
                        ("reason", summary), ("lines", "\(batch.count)"), ("file", deadLetters.path),
                        ("lines_left_out", "\(dropped)"),
                    ])
            }
            window.settleFirstLoss()
            release()
        }
        return true
    }

    /// Drops the lines that are settled from the backlog.
    private func release() {
        let batch = window.release()
        if batch.count > 0, backlog.drop(batch) { unannounced += batch.count }
        let settled = window.owesNotice ? 0 : unannounced
        unannounced -= settled
        noteBacklog { $0.settled += UInt64(settled) }
    }
}
