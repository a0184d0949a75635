import Logging
import MoonraftBase
import MoonraftMetrics
import MoonraftNode
import MoonraftRPC
import MoonraftStateMachine
import MoonraftThreads
import Synchronization

/// The metrics of the calls of all event loops, and of applied log entries.
///
/// If every method had a series for every status, those zeros would be most of a scrape. But `rate` misses the step with which a
/// series appears. So a method has series from its first call on, or from the start if applications depend on it, and these
/// include the statuses that alerts count as failures.
enum CallMetrics {
    private static let methodsFromStart: [Method] = [
        .range, .put, .deleteRange, .txn, .compact, .watch, .leaseGrant, .leaseRevoke, .leaseKeepAlive,
    ]
    private static let codesFromStart: Set<RPCCode> = [
        .ok, .unknown, .deadlineExceeded, .resourceExhausted, .failedPrecondition, .internal, .unavailable, .dataLoss,
    ]

    /// - Parameter isExtensive: what `--metrics extensive` means in etcd.
    static func write(
        _ loops: [LoopStatistics], _ all: [Method], node: Node, isExtensive: Bool, to out: inout Exposition
    ) {
        outcomes(loops, node, &out)
        guard var rpc = loops.first?.rpc else { return }
        for other in loops.dropFirst() { rpc.add(other.rpc) }
        let methods = all.filter { methodsFromStart.contains($0) || value(rpc.started, $0.id.rawValue) > 0 }
        grpc(rpc, methods, &out)
        clients(loops, &out)
        out.write(
            .counter("moonraft_slow_requests_total", "Unary requests that were slow enough to be logged."),
            loops.reduce(UInt64(0)) { $0 &+ $1.slowRequests })
        let requests = methods.filter { $0.flow == .unary }.flatMap { method in
            [false, true].map {
                ([("success", "\($0)"), ("type", method.name)], rpc.durations.doubling(method.id, isOK: $0))
            }
        }
        out.write(.requestDuration, histograms: requests)
        applies(node.status.statistics.applyDurations, &out)
        guard isExtensive else { return }
        out.write(
            MetricFamily(
                .histogram(
                    "grpc_server_handling_seconds",
                    "Histogram of response latency (seconds) of gRPC that had been application-level handled by the server."
                ), samples: methods.map { MetricSample(labels: $0.labels, rpc.durations.decimal($0.id)) }))
    }

    private static func value(_ values: [UInt64], _ index: Int) -> Double {
        index < values.count ? Double(values[index]) : 0
    }

    private static func grpc(_ rpc: ServerStatistics, _ methods: [Method], _ out: inout Exposition) {
        func byMethod(_ metric: Metric, _ values: [UInt64]) {
            out.write(metric, methods) { ($0.labels, value(values, $0.id.rawValue)) }
        }
        byMethod(.counter("grpc_server_started_total", "Total number of RPCs started on the server."), rpc.started)
        var handled = MetricFamily(.grpcHandled)
        for method in methods {
            func add(_ code: String, _ count: Double, isFromStart: Bool) {
                guard count > 0 || isFromStart else { return }
                handled.samples.append(MetricSample(labels: [("grpc_code", code)] + method.labels, value: count))
            }
            for code in RPCCode.allCases {
                let count = value(rpc.handled, method.id.rawValue * 17 + Int(code.rawValue))
                add(code.name, count, isFromStart: codesFromStart.contains(code))
            }
            add("RejectedByPolicy", value(rpc.rejectedByPolicy, method.id.rawValue), isFromStart: false)
        }
        out.write(handled)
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
        var rows: [(Exposition.Labels, Histogram)] = []
        for kind in Command.Kind.allCases {
            guard let operation = kind.etcdName else { continue }
            for succeeded in [false, true] {
                let labels = [("op", operation), ("success", "\(succeeded)"), ("version", "v3")]
                rows.append((labels, durations[kind, succeeded: succeeded].snapshot))
            }
        }
        out.write(
            .histogram(
                "etcd_server_apply_duration_seconds", "The latency distributions of v2 apply called by backend."),
            histograms: rows)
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
    var labels: Exposition.Labels {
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
            .importData, .record, .initialUsers, .beginLineage, .concede, .raiseFeatureLevel:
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
