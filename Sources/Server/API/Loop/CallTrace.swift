import MoonraftBase
import MoonraftRPC
import MoonraftThreads
import MoonraftTracing

/// Collects the spans of a sampled call, and exports them when it ends. Confined to the loop of the call.
///
/// No span names a key, a value or the message of an error, which may quote them.
final class CallTrace: CallObserver {
    /// A request that has many conflicts repeats its steps.
    private static let maxSpans = 64
    /// The limit of W3C Trace Context.
    private static let maxStateBytes = 512

    private var trace: Trace
    private let exporter: TraceExporter

    /// The id in hexadecimal digits.
    var id: String { trace.context.traceText }
    /// When the latest step has ended, or the call has arrived.
    var lastEnd: Instant { trace.children.map(\.end).max() ?? trace.root.start }

    init(_ call: ServerCall, _ method: Method, _ context: TraceContext, _ exporter: TraceExporter) {
        self.exporter = exporter
        let start = Instant(call.arrivedAt)
        // OpenTelemetry's conventions for gRPC, which etcd follows too.
        let root = Trace.Span(
            "\(method.service)/\(method.name)", from: start, to: start,
            [
                ("rpc.system", .text("grpc")), ("rpc.service", .text(method.service)),
                ("rpc.method", .text(method.name)),
                ("client.address", .text(call.peer.host)),
            ])
        trace = Trace(context, root: root)
        if context.parentID != 0, let state = call.metadata.string("tracestate"), state.utf8.count <= Self.maxStateBytes
        {
            trace.state = state
        }
    }

    func add(_ span: Trace.Span) { if trace.children.count < Self.maxSpans { trace.children.append(span) } }

    func note(_ name: String, _ number: Int64) { trace.root.attributes.append((name, .integer(number))) }

    func ended(_ call: ServerCall, with code: RPCCode) {
        trace.root.end = .now
        note("rpc.grpc.status_code", Int64(code.rawValue))
        if let user = call.client.user { trace.root.attributes.append(("enduser.id", .text(user))) }
        trace.isError = [.unknown, .deadlineExceeded, .unimplemented, .internal, .unavailable, .dataLoss].contains(code)
        exporter.export(trace)
    }
}

extension ServerCall {
    /// Nil unless the call is sampled.
    var trace: CallTrace? { observer.flatMap { $0 as? CallTrace } }

    /// Counts a step for the list of the slowest calls, and makes it a span if the call is sampled.
    func spent(_ step: CallStep, from start: Instant, to end: Instant) {
        steps.add(step, nanoseconds: Int64(truncatingIfNeeded: end.nanoseconds &- start.nanoseconds))
        trace?.add(Trace.Span(step.name, from: start, to: end))
    }

    /// The time of the loop's current event. It needs no clock unless the call is sampled.
    var now: Instant { observer == nil ? Instant(loop.now) : .now }
}
