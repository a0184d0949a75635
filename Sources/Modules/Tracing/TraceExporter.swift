import CMoonraftSupport
import MoonraftBase
import MoonraftMetrics
import MoonraftModuleKit
import MoonraftThreads
import MoonraftWire
import Synchronization

/// Takes the traces of requests from any thread, and sends them in batches on its own.
///
/// It never blocks a request. Spans that find no room, or that the collector does not take, are dropped and counted.
final class TraceExporter: Sendable {
    private static let maxWaitingTraces = 2048
    private static let maxTracesPerBatch = 256
    /// The pause between two batches that are not full.
    private static let batchDelay = Duration.milliseconds(500)
    private static let maxAttempts = 3
    private static let retryDelays = Backoff(first: .seconds(1), max: .seconds(2))
    /// How long a member that stops waits for its collector.
    private static let stopTimeout = Duration.seconds(2)

    let sampler: Sampler
    private let options: TracingOptions
    private let report: @Sendable (NodeLogEvent) -> Void
    private let traces = Mailbox<Trace>(capacity: maxWaitingTraces)
    private let waiting = Atomic(0)
    private let exportedSpans = Atomic(0)
    private let droppedSpans = Atomic(0)
    private let isFailing = Atomic(false)
    private let isStopping = Atomic(false)
    /// Ends a pause of the thread.
    private let wake = Mailbox<Void>(capacity: 1)
    private let thread = Mutex<OwnedThread?>(nil)

    init(_ options: TracingOptions, report: @escaping @Sendable (NodeLogEvent) -> Void) {
        self.options = options
        self.report = report
        sampler = options.sampler
        thread.withLock { $0 = OwnedThread(name: "traces") { [self] in run() } }
    }

    func export(_ trace: Trace) {
        guard traces.offer(trace, wakes: false) else {
            droppedSpans.add(trace.spanCount, ordering: .relaxed)
            return
        }
        if waiting.add(1, ordering: .relaxed).newValue == Self.maxTracesPerBatch { _ = wake.offer(()) }
    }

    /// Sends the traces that wait, unless the collector is too slow.
    func stop() {
        isStopping.store(true, ordering: .relaxed)
        _ = wake.offer(())
        let deadline = Instant.now + Self.stopTimeout
        _ = thread.withLock { $0.take() }?.join { Instant.now > deadline }
    }

    func writeMetrics(to out: inout Exposition) {
        out.write(
            .counter("moonraft_tracing_spans_exported_total", "Spans that the collector has accepted."),
            exportedSpans.load(ordering: .relaxed))
        out.write(.tracingSpansDropped, droppedSpans.load(ordering: .relaxed))
    }

    private func run() {
        let client = CollectorClient(options)
        var taken: [Trace] = []
        while true {
            let isLast = isStopping.load(ordering: .relaxed)
            waiting.store(0, ordering: .relaxed)
            traces.takeAll(into: &taken)
            for start in stride(from: 0, to: taken.count, by: Self.maxTracesPerBatch) {
                send(taken[start...].prefix(Self.maxTracesPerBatch), with: client)
            }
            taken.removeAll()
            if isLast { return }
            pause(Self.batchDelay)
        }
    }

    private func pause(_ time: Duration) {
        var signals: [Void] = []
        if !isStopping.load(ordering: .relaxed) { wake.take(into: &signals, deadline: .now + time) }
    }

    /// Unlike a pause, it does not end when a batch is full.
    private func backOff(_ time: Duration) {
        let end = Instant.now + time
        while Instant.now < end, !isStopping.load(ordering: .relaxed) { pause(end - Instant.now) }
    }

    private func send(_ batch: ArraySlice<Trace>, with client: CollectorClient) {
        let message = request(batch).encoded
        let count = batch.reduce(0) { $0 + $1.spanCount }
        var accepted = 0
        var delays = Self.retryDelays
        for attempt in 1...Self.maxAttempts {
            do {
                accepted = count - min(count, max(0, try client.export(message)))
                if isFailing.exchange(false, ordering: .relaxed) { report(.note(.info, "traces are exported again")) }
                break
            } catch {
                if error.isRetryable, attempt < Self.maxAttempts {
                    backOff(max(error.retryAfter, delays.next() * Double.random(in: 0.5...1)))
                    if !isStopping.load(ordering: .relaxed) { continue }
                }
                if !isFailing.exchange(true, ordering: .relaxed) {
                    report(.note(.warning, "traces cannot be exported: \(error.reason)"))
                }
                // The collector's wish also holds for the next batch.
                backOff(error.retryAfter)
                break
            }
        }
        exportedSpans.add(accepted, ordering: .relaxed)
        droppedSpans.add(count - accepted, ordering: .relaxed)
    }

    private func request(_ batch: ArraySlice<Trace>) -> Otlp_ExportRequest {
        let origin = timeSince1970() - Instant.now.uptime
        let spans = Otlp_ScopeSpans.with {
            $0.scope.name = "moonraft"
            $0.scope.version = MOONRAFT_VERSION
            $0.spans = batch.flatMap { $0.spans(origin: origin) }
        }
        let resource = Otlp_ResourceSpans.with {
            $0.resource.attributes = options.resource.sorted(by: <).map { Otlp_Attribute($0.key, .text($0.value)) }
            $0.scopeSpans = [spans]
        }
        return .with { $0.resourceSpans = [resource] }
    }
}

extension Metric {
    static let tracingSpansDropped = counter(
        "moonraft_tracing_spans_dropped_total",
        "Spans that found no room in the queue, or that the collector has not accepted.")
}
