import MoonraftBase
import MoonraftLogging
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
    private var lines = LogRateLimit()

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
        delivery.onClear { [weak self] in self?.clear() }
    }

    // MARK: - From the plugin thread

    /// Starts sending with a new transport, which replaces the previous one.
    func start(_ make: @escaping @Sendable () -> any ExportTransport, most: Int, patience: Double) {
        loop.execute { [self] in
            retire()
            transport = make()
            pace = ExportPacer(maxLines: most, patience: patience)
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
            $0.isFull = backlog.isFull
        }
    }

    private func wake() {
        if isCalled.exchange(true, ordering: .acquiringAndReleasing) { return }
        loop.execute { [self] in
            isCalled.store(false, ordering: .releasing)
            if case .idle = phase { work() }
        }
    }

    /// The sink was closed. The lines stay for the next sink with this name.
    func stop() {
        backlog.save()
        loop.execute { [self] in
            retire()
            deadLetters.close()
        }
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

    private func work() {
        loop.assertInEventLoop()
        guard let transport else { return }
        let batch: ExportBatch?
        do throws(SinkError) {
            batch = try backlog.first(pace.lines, bytes: Self.batchBytes)
        } catch {
            return settle(ExportBatch(), .failed(error.message, after: nil))
        }
        guard let batch else {
            pace.forgetFailures()
            phase = .idle
            return
        }
        phase = .sending
        delivery.update { $0.requests += 1 }
        let shift = shift
        transport.send(batch) { [self] outcome in
            // The transport may complete before `send` returns.
            loop.execute { [self] in if shift == self.shift { settle(batch, outcome) } }
        }
    }

    private func settle(_ batch: ExportBatch, _ outcome: ExportOutcome) {
        loop.assertInEventLoop()
        let hadProblem = pace.problem != nil
        let now = Duration(NIODeadline.now() - .distantPast).inSeconds
        switch pace.next(after: outcome, of: batch.count, now: now, jitter: .random(in: 0...1)) {
        case .drop(let count):
            drop(batch.first(count))
            if hadProblem { log(.info, "sink delivers again", []) }
            work()
        case .divide: work()
        case .bury(let reason): bury(batch, reason, now)
        case .wait(let seconds):
            if case .failed(let reason, _) = outcome {
                delivery.update {
                    $0.problem = reason
                    $0.failures += 1
                }
                if !hadProblem {
                    log(.warning, "sink cannot deliver; it tries again until it can", [("reason", reason)])
                }
            }
            rest(seconds)
        }
    }

    private func rest(_ seconds: Double) {
        phase = .waiting(loop.scheduleTask(in: TimeAmount(Duration.seconds(seconds))) { [self] in work() })
    }

    private func bury(_ batch: ExportBatch, _ reason: String, _ now: Double) {
        do throws(SinkError) {
            try deadLetters.write(batch, reason: reason)
        } catch {
            // The lines must not be lost, so they stay queued until the disk works again.
            delivery.update { $0.problem = error.message }
            log(.error, "cannot write dead letters", [("error", error.message)])
            return rest(ExportPacer.waits.max.inSeconds)
        }
        delivery.update { $0.deadLetters += UInt64(batch.count) }
        if let dropped = lines.take(now: now) {
            log(
                .error, "sink gave up lines, which are in the file of dead letters",
                [
                    ("reason", reason), ("lines", "\(batch.count)"), ("file", deadLetters.path),
                    ("lines_left_out", "\(dropped)"),
                ])
        }
        drop(batch)
        work()
    }

    private func drop(_ batch: ExportBatch) {
        guard backlog.drop(batch) else { return }
        noteBacklog {
            $0.settled += UInt64(batch.count)
            $0.problem = nil
        }
    }
}

extension ExportBatch {
    /// The first lines.
    fileprivate func first(_ lines: Int) -> ExportBatch {
        if lines >= count { return self }
        var end = 0
        bytes.withUnsafeBytes { bytes in
            for _ in 0..<lines { end += (bytes.line(from: end)?.count ?? 0) + 1 }
        }
        return ExportBatch(bytes: Array(bytes[..<end]), count: lines, epoch: epoch)
    }
}
