import FoundationEssentials
import MoonraftBase
import MoonraftMetrics
import MoonraftWire

/// What `top` shows: the statistics of a cluster, computed from the responses of its members.
struct ClusterOverview: Sendable {
    enum Role: String, Sendable {
        case leader, follower, learner
        /// Runs, but does not report its state, for example because the login fails.
        case up
        /// Does not respond.
        case down
    }

    struct Member: Sendable {
        var id: UInt64 = 0
        var name = ""
        var endpoint = ""
        var role = Role.down
        var version = ""
        /// Why it does not respond.
        var failure = ""
        var fileBytes: UInt64 = 0
        var usedBytes: UInt64 = 0
        /// 0: unlimited or unknown.
        var quotaBytes: UInt64 = 0
        /// Entries of the leader's log that it does not have yet, and the age of the oldest one.
        var lagEntries: UInt64?
        var lagSeconds: Double?
        var requestsPerSecond: Double?
        var connections: UInt64?
        var watchers: UInt64?
        /// Watchers that have not caught up, and the events that wait for them.
        var slowWatchers: UInt64?
        var pendingEvents: UInt64?
        /// 1 is one core.
        var processor: Double?
        var memoryBytes: UInt64?
        /// The 99th percentile of the syncs of its log.
        var syncSeconds: Double?
        var areBackupsFailing = false
    }

    /// The archive of backups, as all members together know it.
    struct Backups: Sendable, Equatable {
        /// Of the newest restorable point; nil if there is none.
        var ageSeconds: Double?
        /// Of the oldest point from which the archive has no gap.
        var windowStartAgeSeconds: Double?
        /// Since a base backup was last read back.
        var proofAgeSeconds: Double?
        var isLate: Bool
        /// The members whose last attempt has failed.
        var failing: [String]
    }

    /// A kind of call, or a hook of a plugin, on all members together.
    struct Work: Sendable {
        let name: String
        let perSecond: Double
        /// 0 if the members do not measure it.
        let meanSeconds: Double
        /// The 99th percentile.
        let slowSeconds: Double
        let failuresPerSecond: Double
        /// Seconds of work in each second: what to look at first.
        var load: Double { perSecond * meanSeconds }
    }

    private(set) var clusterID: UInt64 = 0
    private(set) var revision: Int64 = 0
    private(set) var term: UInt64 = 0
    private(set) var keys: UInt64?
    private(set) var members: [Member] = []
    private(set) var calls: [Work] = []
    private(set) var hooks: [Work] = []
    /// Calls that were slow enough for the log, per second.
    private(set) var slowCalls = 0.0
    private(set) var alarms: [String] = []
    /// Nil if no member makes backups.
    private(set) var backups: Backups?
    /// Whether a member that does not report its state knows a leader.
    private(set) var hasUnknownLeader = false

    init(_ state: [String: MemberTimeSeries]) {
        let responses = state.values.filter { $0.failure == nil }.compactMap(\.new)
        // The most advanced member has the newest membership.
        let newest = responses.max {
            ($0.status.raftTerm, $0.status.raftIndex) < ($1.status.raftTerm, $1.status.raftIndex)
        }
        clusterID = newest?.status.header.clusterID ?? 0
        revision = responses.map(\.status.header.revision).max() ?? 0
        term = newest?.status.raftTerm ?? 0
        keys = newest?.metrics?.count("etcd_debugging_mvcc_keys_total")
        alarms = Set(responses.flatMap(\.status.errors)).sorted()

        let leader = responses.first { $0.status.leader == $0.status.header.memberID && $0.status.raftTerm == term }
        var rest = state
        for known in newest?.members ?? [] {
            let found = rest.first { endpoint, timeSeries in
                timeSeries.new.map { $0.status.header.memberID == known.id } ?? known.isAt(endpoint)
            }
            if let found { rest[found.key] = nil }
            members.append(Self.member(known, found, leader))
        }
        // Endpoints that belong to no member, or about which nothing is known.
        for (endpoint, timeSeries) in rest.sorted(by: { $0.key < $1.key }) {
            if newest != nil, timeSeries.failure == nil { continue }
            let role: Role = timeSeries.knowsLeader == nil ? .down : .up
            members.append(Member(endpoint: endpoint, role: role, failure: timeSeries.failure ?? "no response yet"))
        }
        hasUnknownLeader = state.values.contains { $0.knowsLeader == true }
        addWork(Array(state.values))
        addBackups(responses.compactMap(\.metrics))
    }

    private mutating func addBackups(_ pages: [MetricsPage]) {
        guard let maxAge = pages.compactMap({ $0.sum("moonraft_backup_max_age_seconds") }).max() else { return }
        func leastAge(_ timestamp: String) -> Double? {
            let newest = pages.compactMap { $0.sum(timestamp) }.max() ?? 0
            return newest > 0 ? max(0, (Date().timeIntervalSince1970 - newest).rounded(.down)) : nil
        }
        let age = leastAge("moonraft_backup_restorable_timestamp_seconds")
        backups = Backups(
            ageSeconds: age, windowStartAgeSeconds: leastAge("moonraft_backup_window_start_timestamp_seconds"),
            proofAgeSeconds: leastAge("moonraft_backup_proven_timestamp_seconds"),
            isLate: age.map { $0 > maxAge } ?? true,
            failing: members.filter(\.areBackupsFailing).map(\.name))
    }

    private static func member(
        _ known: Etcdserverpb_Member, _ found: (key: String, value: MemberTimeSeries)?, _ leader: MemberSample?
    ) -> Member {
        var member = Member()
        member.id = known.id
        member.name = known.name
        member.endpoint = found?.key ?? known.clientUrls.first ?? ""
        addLag(&member, found?.value.new, leader)
        guard let timeSeries = found?.value, let sample = timeSeries.new, timeSeries.failure == nil else {
            member.failure = found?.value.failure ?? (known.name.isEmpty ? "not started yet" : "no response yet")
            if found?.value.knowsLeader != nil { member.role = .up }
            return member
        }
        let status = sample.status
        member.role = known.isLearner ? .learner : status.leader == known.id ? .leader : .follower
        member.version = status.version
        member.fileBytes = UInt64(clamping: status.dbSize)
        member.usedBytes = UInt64(clamping: status.dbSizeInUse)
        member.quotaBytes = UInt64(clamping: status.dbSizeQuota)
        guard let metrics = sample.metrics else { return member }
        if member.quotaBytes == 0 {
            member.quotaBytes = metrics.count("etcd_server_quota_backend_bytes") ?? 0
        }
        member.requestsPerSecond = timeSeries.rate("grpc_server_msg_received_total")
        member.areBackupsFailing = metrics.count("moonraft_backup_failing") == 1
        member.connections = metrics.count("moonraft_client_connections")
        member.watchers = metrics.count("etcd_debugging_mvcc_watcher_total")
        member.slowWatchers = metrics.count("etcd_debugging_mvcc_slow_watcher_total")
        member.pendingEvents = metrics.count("etcd_debugging_mvcc_pending_events_total")
        member.processor = timeSeries.rate("process_cpu_seconds_total")
        member.memoryBytes = metrics.count("process_resident_memory_bytes")
        member.syncSeconds = timeSeries.histogram("etcd_disk_wal_fsync_duration_seconds")?.quantile(0.99)
        return member
    }

    /// The leader knows the lag of its followers. etcd's leader does not report it, but the log indexes show it.
    private static func addLag(_ member: inout Member, _ sample: MemberSample?, _ leader: MemberSample?) {
        guard let leader, leader.status.header.memberID != member.id else { return }
        let id = member.id.hexadecimal
        func value(_ name: String) -> Double? { leader.metrics?[name].first { $0.labels["To"] == id }?.value }
        member.lagSeconds = value("moonraft_follower_lag_seconds")
        member.lagEntries =
            value("moonraft_follower_lag_entries").flatMap { UInt64(exactly: $0.rounded()) }
            ?? sample.map { leader.status.raftIndex - min(leader.status.raftIndex, $0.status.raftIndex) }
    }

    // MARK: Work

    private mutating func addWork(_ allTimeSeries: [MemberTimeSeries]) {
        let live = allTimeSeries.filter { $0.failure == nil }
        calls = Self.work(live, "etcd_server_request_duration_seconds", by: "type") { timeSeries, name in
            timeSeries.rate("etcd_server_request_duration_seconds_count") {
                $0["type"] == name && $0["success"] == "false"
            }
        }
        // etcd counts calls, but does not measure how long they take.
        if calls.isEmpty { calls = Self.counted(live) }
        hooks = Self.work(live, "moonraft_plugin_duration_seconds", by: "plugin") { timeSeries, name in
            timeSeries.rate("moonraft_plugin_denies_total") { $0["plugin"] == name }
        }
        slowCalls = live.reduce(0) { $0 + ($1.rate("moonraft_slow_requests_total") ?? 0) }
    }

    private static func counted(_ allTimeSeries: [MemberTimeSeries]) -> [Work] {
        let name = "grpc_server_handled_total"
        let unary = allTimeSeries.flatMap { $0.new?.metrics?[name] ?? [] }.filter { $0.labels["grpc_type"] == "unary" }
        return Set(unary.compactMap { $0.labels["grpc_method"] }).compactMap { method -> Work? in
            func rate(_ isWanted: ([String: String]) -> Bool) -> Double {
                allTimeSeries.reduce(0) { sum, timeSeries in
                    sum + (timeSeries.rate(name) { $0["grpc_method"] == method && isWanted($0) } ?? 0)
                }
            }
            let all = rate { _ in true }
            return all > 0
                ? Work(
                    name: method, perSecond: all, meanSeconds: 0, slowSeconds: 0,
                    failuresPerSecond: rate { $0["grpc_code"] != "OK" }) : nil
        }.sorted { ($0.perSecond, $1.name) > ($1.perSecond, $0.name) }
    }

    /// The work of all members by kind, the one that takes most time first.
    private static func work(
        _ allTimeSeries: [MemberTimeSeries], _ name: String, by label: String,
        failures: (MemberTimeSeries, String) -> Double?
    ) -> [Work] {
        var durations: [String: MetricSnapshot.Histogram] = [:]
        var rates: [String: Double] = [:]
        for timeSeries in allTimeSeries {
            guard let seconds = timeSeries.seconds else { continue }
            let histograms = timeSeries.histograms(name, by: label)
            durations.merge(histograms, uniquingKeysWith: +)
            rates.merge(histograms.mapValues { Double($0.count) / seconds }, uniquingKeysWith: +)
        }
        return durations.map { kind, histogram in
            Work(
                name: kind, perSecond: rates[kind] ?? 0, meanSeconds: histogram.mean,
                slowSeconds: histogram.quantile(0.99) ?? 0,
                failuresPerSecond: allTimeSeries.reduce(0) { $0 + (failures($1, kind) ?? 0) })
        }.sorted { ($0.load, $1.name) > ($1.load, $0.name) }
    }
}
