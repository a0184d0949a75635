import Logging
import MoonraftBase
import MoonraftMetrics
import MoonraftNode
import MoonraftRPC
import MoonraftStateMachine
import MoonraftThreads
import Synchronization

/// The methods that a server has.
struct MethodSeries {
    let all: [Method]
    /// Half of the page's lines, each with the position of its counter.
    let handled: [(Exposition.Series, Int)]

    init(_ methods: [Method]) {
        all = methods
        handled = methods.flatMap { method in
            RPCCode.allCases.map { code in
                let labels = [("grpc_code", code.name)] + method.labels
                let series = Exposition.Series(Metric.grpcHandled.name, labels: labels)
                return (series, method.id.rawValue * 17 + Int(code.rawValue))
            }
        }
    }
}

/// The metrics of the calls of all event loops, and of applied log entries.
///
/// As in etcd, a series of these histograms appears after its first call. If every method and result had one from the
/// start, they would be the larger half of a scrape.
enum CallMetrics {
    private typealias Row = (labels: Exposition.Labels, histogram: CallDurations.Histogram)

    /// - Parameter isExtensive: what `--metrics extensive` means in etcd.
    static func write(
        _ loops: [LoopStatistics], _ methods: MethodSeries, node: Node, isExtensive: Bool, to out: inout Exposition
    ) {
        outcomes(loops, node, &out)
        guard var rpc = loops.first?.rpc else { return }
        for other in loops.dropFirst() { rpc.add(other.rpc) }
        grpc(rpc, methods, &out)
        clients(loops, &out)
        out.write(
            .counter("moonraft_slow_requests_total", "Unary requests that were slow enough to be logged."),
            loops.reduce(UInt64(0)) { $0 &+ $1.slowRequests })
        let requests = methods.all.filter { $0.flow == .unary && rpc.durations.hasCalls($0.id) }.flatMap { method in
            [false, true].map {
                Row([("success", "\($0)"), ("type", method.name)], rpc.durations.doubling(method.id, isOK: $0))
            }
        }
        write(.requestDuration, requests.filter { !$0.histogram.isEmpty }, &out)
        applies(node.status.statistics.applyDurations, &out)
        guard isExtensive else { return }
        // As in etcd, all methods are present from the start.
        write(
            .histogram(
                "grpc_server_handling_seconds",
                "Histogram of response latency (seconds) of gRPC that had been application-level handled by the server."
            ), methods.all.map { ($0.labels, rpc.durations.decimal($0.id)) }, &out)
    }

    private static func grpc(_ rpc: ServerStatistics, _ methods: MethodSeries, _ out: inout Exposition) {
        func value(_ values: [UInt64], _ index: Int) -> Double {
            index < values.count ? Double(values[index]) : 0
        }
        func byMethod(_ metric: Metric, _ values: [UInt64]) {
            out.write(metric, methods.all) { ($0.labels, value(values, $0.id.rawValue)) }
        }
        byMethod(.counter("grpc_server_started_total", "Total number of RPCs started on the server."), rpc.started)
        out.family(.grpcHandled)
        for (series, index) in methods.handled { out.sample(series, value(rpc.handled, index)) }
        for method in methods.all where value(rpc.rejectedByPolicy, method.id.rawValue) > 0 {
            out.sample(
                Metric.grpcHandled.name, labels: [("grpc_code", "RejectedByPolicy")] + method.labels,
                value(rpc.rejectedByPolicy, method.id.rawValue))
        }
        byMethod(.messagesReceived, rpc.messagesReceived)
        byMethod(
            .counter("grpc_server_msg_sent_total", "Total number of gRPC stream messages sent by the server."),
            rpc.messagesSent)
        out.write(
            .counter(
                "etcd_network_client_grpc_received_bytes_total", "The total number of bytes received from grpc clients."
            ), rpc.messageBytesIn)
        out.write(
            .counter("etcd_network_client_grpc_sent_bytes_total", "The total number of bytes sent to grpc clients."),
            rpc.messageBytesOut)
        out.write(.clientConnections, rpc.connectionsOpen)
        out.write(
            .counter(
                "moonraft_client_connections_refused_total",
                "Client connections refused, or closed for exceeding a limit."), ConnectionRefusal.allCases
        ) {
            ([("reason", $0.name)], Double(rpc.rejections[$0.rawValue]))
        }
    }

    private static func outcomes(_ loops: [LoopStatistics], _ node: Node, _ out: inout Exposition) {
        func handled(_ method: Method, _ code: RPCCode) -> UInt64 {
            let cell = method.id.rawValue * 17 + Int(code.rawValue)
            return loops.reduce(0) { $0 &+ (cell < $1.rpc.handled.count ? $1.rpc.handled[cell] : 0) }
        }
        // Successful Range calls, and ranges inside transactions.
        let ranges = handled(.range, .ok) &+ node.status.statistics.operations.ranges
        out.write(.counter("etcd_mvcc_range_total", "Total number of ranges seen by this member."), ranges)
        // Streams that ended because a message was malformed or too large.
        out.write(
            .counter(
                "etcd_network_server_stream_failures_total",
                "The total number of stream failures from the local server."),
            [("lease-keepalive", Method.leaseKeepAlive), ("watch", .watch)]
        ) { api, method in
            (
                [("API", api), ("Type", "receive")],
                Double(handled(method, .internal) &+ handled(method, .resourceExhausted))
            )
        }
    }

    private static func applies(_ durations: ApplyDurations, _ out: inout Exposition) {
        var rows: [Row] = []
        for kind in Command.Kind.allCases {
            guard let operation = kind.etcdName else { continue }
            for succeeded in [false, true] {
                let histogram = durations[kind, succeeded: succeeded]
                let (counts, sum) = histogram.snapshot
                rows.append(
                    (
                        [("op", operation), ("success", "\(succeeded)"), ("version", "v3")],
                        .init(bounds: histogram.buckets.upperBounds, counts: counts, sumSeconds: sum)
                    ))
            }
        }
        write(
            .histogram(
                "etcd_server_apply_duration_seconds", "The latency distributions of v2 apply called by backend."),
            rows.filter { !$0.histogram.isEmpty }, &out)
    }

    /// Omits a family without samples, like etcd's metrics library.
    private static func write(_ metric: Metric, _ rows: [Row], _ out: inout Exposition) {
        if !rows.isEmpty { out.family(metric) }
        for (labels, histogram) in rows {
            out.histogram(
                metric.name, labels: labels, bounds: histogram.bounds, counts: histogram.counts,
                sum: histogram.sumSeconds)
        }
    }

    private static func clients(_ loops: [LoopStatistics], _ out: inout Exposition) {
        var sums: [String: (unary: UInt64, stream: UInt64)] = [:]
        for row in loops.flatMap(\.clientVersions.rows) {
            let version = row.version.isEmpty ? "unknown" : String(decoding: row.version, as: UTF8.self)
            sums[version, default: (0, 0)].unary &+= row.unary
            sums[version, default: (0, 0)].stream &+= row.stream
        }
        let rows = sums.sorted { $0.key < $1.key }.flatMap { [($0, "unary", $1.unary), ($0, "stream", $1.stream)] }
        out.write(
            .counter("etcd_server_client_requests_total", "The total number of client requests per client version."),
            rows
        ) { version, type, count in
            ([("client_api_version", version), ("type", type)], Double(count))
        }
    }
}

extension Method {
    /// The labels that gRPC's metrics library uses.
    var labels: [(String, String)] {
        [("grpc_method", name), ("grpc_service", service), ("grpc_type", flow.rawValue)]
    }
}

extension Command.Kind {
    /// The label `op` of etcd's apply durations; nil for commands that etcd does not count.
    fileprivate var etcdName: String? {
        switch self {
        case .put: "Put"
        case .deleteRange: "DeleteRange"
        case .txn: "Txn"
        case .compact: "Compaction"
        case .leaseGrant: "LeaseGrant"
        case .leaseRevoke: "LeaseRevoke"
        case .leaseCheckpoint: "LeaseCheckpoint"
        case .beginLineage: "BeginHistory"
        case .concede: "Concede"
        case .raiseFeatureLevel: "RaiseFeatureLevel"
        case .alarm: "Alarm"
        case .memberUpdate: "ClusterMemberAttrSet"
        case .clusterVersion: "ClusterVersionSet"
        case .authEnable: "AuthEnable"
        case .authDisable: "AuthDisable"
        case .authenticate: "Authenticate"
        case .userAdd: "AuthUserAdd"
        case .userDelete: "AuthUserDelete"
        case .userChangePassword: "AuthUserChangePassword"
        case .userGrantRole: "AuthUserGrantRole"
        case .userRevokeRole: "AuthUserRevokeRole"
        case .roleAdd: "AuthRoleAdd"
        case .roleDelete: "AuthRoleDelete"
        case .roleGrantPermission: "AuthRoleGrantPermission"
        case .roleRevokePermission: "AuthRoleRevokePermission"
        case .memberURLs, .pluginChunk, .pluginSet, .pluginActivate, .pluginVote, .pluginConclude, .pluginLogin,
            .importData, .record, .initialUsers:
            nil
        }
    }
}

extension Metric {
    package static let requestDuration = histogram(
        "etcd_server_request_duration_seconds", "Response latency distribution in seconds for each type.")
    package static let grpcHandled = counter(
        "grpc_server_handled_total", "Total number of RPCs completed on the server, regardless of success or failure.")
    package static let messagesReceived = counter(
        "grpc_server_msg_received_total", "Total number of RPC stream messages received on the server.")
    package static let clientConnections = gauge("moonraft_client_connections", "Open client connections.")
}

// Logs refused connections. The client only sees a closed connection, so the reason must be logged here.

/// Logs refused connections, at most one line in ten seconds for each reason. The next line says how many were not
/// logged. Metrics count all of them.
final class ConnectionRefusals: Sendable {
    private struct Reason {
        var quietUntil: Instant = .distantPast
        var unlogged = 0
    }

    private let logger: Logger
    private let reasons = Mutex([Reason](repeating: Reason(), count: ConnectionRefusal.allCases.count))
    private static let quietTime: Duration = .seconds(10)

    init(_ logger: Logger) { self.logger = logger }

    /// May be called on any event loop.
    func note(_ refused: RefusedConnection) {
        let now = Instant.now
        let unlogged = reasons.withLock { reasons -> Int? in
            let index = refused.reason.rawValue
            if now < reasons[index].quietUntil {
                reasons[index].unlogged += 1
                return nil
            }
            defer { reasons[index] = Reason(quietUntil: now + Self.quietTime) }
            return reasons[index].unlogged
        }
        guard let unlogged else { return }
        var metadata: Logger.Metadata = ["reason": "\(refused.reason.name)", "remote": "\(refused.peer)"]
        if !refused.message.isEmpty { metadata["detail"] = "\(refused.message)" }
        if unlogged > 0 { metadata["not_logged"] = "\(unlogged)" }
        logger.warning("refused a client connection", metadata: metadata)
    }
}
