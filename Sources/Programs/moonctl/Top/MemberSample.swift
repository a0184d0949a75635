import MoonraftBase
import MoonraftMetrics
import MoonraftWire

/// What one member reports about itself at one time.
struct MemberSample: Sendable {
    /// The series that `top` uses.
    static let series: Set<String> = [
        "etcd_debugging_mvcc_keys_total", "etcd_debugging_mvcc_pending_events_total",
        "etcd_debugging_mvcc_slow_watcher_total", "etcd_debugging_mvcc_watcher_total",
        "etcd_disk_wal_fsync_duration_seconds_bucket", "etcd_disk_wal_fsync_duration_seconds_count",
        "etcd_disk_wal_fsync_duration_seconds_sum", "etcd_server_has_leader", "etcd_server_quota_backend_bytes",
        "etcd_server_request_duration_seconds_bucket", "etcd_server_request_duration_seconds_count",
        "etcd_server_request_duration_seconds_sum", "grpc_server_handled_total", "grpc_server_msg_received_total",
        "moonraft_backup_failing", "moonraft_backup_max_age_seconds", "moonraft_backup_restorable_timestamp_seconds",
        "moonraft_backup_proven_timestamp_seconds", "moonraft_backup_window_start_timestamp_seconds",
        "moonraft_client_connections", "moonraft_follower_lag_entries", "moonraft_follower_lag_seconds",
        "moonraft_plugin_denies_total", "moonraft_plugin_duration_seconds_count",
        "moonraft_plugin_duration_seconds_sum",
        "moonraft_plugin_duration_seconds_bucket", "moonraft_slow_requests_total", "process_cpu_seconds_total",
        "process_resident_memory_bytes",
    ]

    let at: ContinuousClock.Instant
    let status: Etcdserverpb_StatusResponse
    /// The members as this one knows them.
    let members: [Etcdserverpb_Member]
    /// Nil if the page could not be read.
    let metrics: MetricsPage?
}

/// The newest samples of one endpoint.
struct MemberTimeSeries: Sendable {
    private(set) var old: MemberSample?
    private(set) var new: MemberSample?
    /// Why the last attempt failed; nil after a response.
    private(set) var failure: String?
    /// Set if the last attempt failed although the member runs.
    private(set) var knowsLeader: Bool?

    mutating func add(_ result: Result<MemberSample, ProbeFailure>) {
        switch result {
        case .success(let sample):
            old = new
            new = sample
            failure = nil
            knowsLeader = nil
        case .failure(let error):
            failure = error.reason
            knowsLeader = error.knowsLeader
        }
    }

    /// Whether there are enough samples to compute rates.
    var isReady: Bool { failure != nil || old != nil }

    // MARK: Between the two samples

    private var pages: (new: MetricsPage, old: MetricsPage, seconds: Double)? {
        guard let new, let old, let newPage = new.metrics, let oldPage = old.metrics else { return nil }
        let seconds = (new.at - old.at).inSeconds
        return seconds > 0 ? (new: newPage, old: oldPage, seconds: seconds) : nil
    }

    /// The growth of a counter per second, over all its series that pass `isWanted`.
    func rate(_ name: String, where isWanted: ([String: String]) -> Bool = { _ in true }) -> Double? {
        guard let pages else { return nil }
        func sum(_ page: MetricsPage) -> Double { page[name].reduce(0) { $0 + (isWanted($1.labels) ? $1.value : 0) } }
        let new = sum(pages.new)
        let old = sum(pages.old)
        // A member that was restarted counts from the beginning.
        return (new >= old ? new - old : new) / pages.seconds
    }

    /// What a histogram has counted, for each value of a label. Values without a count are left out.
    func histograms(_ name: String, by label: String) -> [String: MetricSnapshot.Histogram] {
        var histograms: [String: MetricSnapshot.Histogram] = [:]
        for value in Set(pages?.new[name + "_count"].compactMap { $0.labels[label] } ?? []) {
            histograms[value] = histogram(name, [label: value])
        }
        return histograms.filter { $0.value.count > 0 }
    }

    func histogram(_ name: String, _ labels: [String: String] = [:]) -> MetricSnapshot.Histogram? {
        pages.map { $0.new.histogram(name, labels).increase(since: $0.old.histogram(name, labels)) }
    }

    var seconds: Double? { pages?.seconds }
}
