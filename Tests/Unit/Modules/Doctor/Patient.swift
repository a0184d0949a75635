import MoonraftAdminWire
import MoonraftBase
import MoonraftMetrics

@testable import MoonraftDoctor
@testable import MoonraftRPC

let maxBackupAge = "moonraft_backup_max_age_seconds"
let restorableTime = "moonraft_backup_restorable_timestamp_seconds"

/// A member whose metrics and load a test makes up.
struct Patient {
    private(set) var record = MemberRecord(annotations: AnnotationLog(), table: testedTable)
    var gauges = ["etcd_server_has_leader": 1.0]
    var isAudited = false
    var puts = 0.0
    var pluginErrors: [String: Double] = [:]
    /// Further series, by name and labels.
    var series: [String: [[String: String]: Double]] = [:]
    var sample = MemberSample()
    private(set) var seconds: Int64 = 1_000_000

    /// Takes a sample every two seconds.
    mutating func run(seconds duration: Int, before change: (inout Patient) -> Void = { _ in }) {
        for _ in 0..<duration / 2 {
            change(&self)
            seconds += 2
            var out = Exposition()
            func write(_ name: String, _ labels: Exposition.Labels, _ value: Double) {
                out.write(.gauge(name, ""), labels: labels, value)
            }
            for (name, value) in gauges { write(name, [], value) }
            write("grpc_server_msg_received_total", [("grpc_method", "Put")], puts)
            for (plugin, count) in pluginErrors { write("moonraft_plugin_errors_total", [("plugin", plugin)], count) }
            for (name, all) in series { for (labels, value) in all { write(name, labels.map { ($0, $1) }, value) } }
            if isAudited { write("moonraft_plugin_calls_total", [("hook", "audit")], 1) }
            sample.metrics = MetricSnapshot(out)
            record.add(sample, at: Instant.distantPast + .seconds(seconds), time: seconds)
        }
    }

    /// From now on, these users send so many requests a second from one address.
    mutating func serve(_ users: [String: UInt64], prefixes: [String: UInt64] = [:]) {
        func entry(_ kind: LoadAccount.Kind, _ name: String, _ rate: UInt64) -> LoadAccounts.Entry {
            .init(kind: kind, name: Array(name.utf8), load: Load(requests: 2 * rate, bytes: 200 * rate))
        }
        sample.load = users.map { entry(.user, $0, $1) } + [entry(.address, "192.0.2.1", users.values.reduce(0, +))]
        sample.load += prefixes.map { entry(.prefix, $0, $1) }
    }

    var failing: [String] { record.findings.map(\.check) }

    func report(as name: String) -> Moonraftpb_DiagnosisReport {
        var report = record.report(historySeconds: 3600)
        report.member.name = name
        report.member.responds = true
        return report
    }
}
