import FoundationEssentials
import MoonraftAPI
import MoonraftBase
import MoonraftRPC
import MoonraftThreads

/// The spans of one request on this member.
struct Trace: Sendable {
    struct Span: Sendable {
        enum Value: Sendable {
            case text(String)
            case integer(Int64)
        }

        let name: String
        let start: Instant
        var end: Instant
        /// They must not hold a key, a value or a credential.
        var attributes: [(name: String, value: Value)]

        init(_ name: String, from start: Instant, to end: Instant, _ attributes: [(String, Value)] = []) {
            self.name = name
            self.start = start
            self.end = max(start, end)
            self.attributes = attributes
        }
    }

    let context: TraceContext
    /// The caller's header `tracestate`.
    var state = ""
    /// The whole request.
    var root: Span
    var children: [Span] = []
    /// Whether the member has failed, rather than the client.
    var isError = false

    init(_ context: TraceContext, root: Span) {
        self.context = context
        self.root = root
    }

    var spanCount: Int { 1 + children.count }

    /// - Parameter origin: the time since 1970 at which the member's clock was zero.
    func spans(origin: Duration) -> [Otlp_Span] {
        func message(_ span: Span, _ kind: Otlp_Span.Kind, parent: Data) -> Otlp_Span {
            .with {
                $0.traceID = Self.bytes(context.traceID)
                $0.spanID = Self.bytes(UInt64.random(in: 1 ... .max))
                $0.parentSpanID = parent
                $0.traceState = state
                $0.name = span.name
                $0.kind = kind
                $0.startTimeUnixNano = UInt64(clamping: (origin + span.start.uptime).wholeNanoseconds)
                $0.endTimeUnixNano = UInt64(clamping: (origin + span.end.uptime).wholeNanoseconds)
                $0.attributes = span.attributes.map { Otlp_Attribute($0.name, $0.value) }
            }
        }
        var server = message(root, .server, parent: context.parentID == 0 ? Data() : Self.bytes(context.parentID))
        if isError { server.status.code = .error }
        return [server] + children.map { message($0, .internal, parent: server.spanID) }
    }

    private static func bytes(_ id: some FixedWidthInteger) -> Data { withUnsafeBytes(of: id.bigEndian) { Data($0) } }
}

extension Otlp_Attribute {
    init(_ name: String, _ content: Trace.Span.Value) {
        self.init()
        key = name
        switch content {
        case .text(let text): value.text = text
        case .integer(let number): value.integer = number
        }
    }
}

/// Collects the spans of a sampled call, and exports them when it ends. Confined to the loop of the call.
final class SampledCall: CallTrace {
    /// A request that has many conflicts repeats its steps.
    private static let maxSpans = 64
    /// The limit of W3C Trace Context.
    private static let maxStateBytes = 512

    private var trace: Trace
    private let exporter: TraceExporter

    var id: String { trace.context.traceText }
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

    func addSpan(_ name: String, from start: Instant, to end: Instant, _ attributes: [(String, String)]) {
        guard trace.children.count < Self.maxSpans else { return }
        trace.children.append(Trace.Span(name, from: start, to: end, attributes.map { ($0, .text($1)) }))
    }

    func note(_ name: String, _ number: Int64) { trace.root.attributes.append((name, .integer(number))) }

    func ended(_ call: ServerCall, with code: RPCCode) {
        trace.root.end = .now
        note("rpc.grpc.status_code", Int64(code.rawValue))
        if let user = call.client.user { trace.root.attributes.append(("enduser.id", .text(user))) }
        trace.isError = [.unknown, .deadlineExceeded, .unimplemented, .internal, .unavailable, .dataLoss].contains(code)
        exporter.export(trace)
    }
}
