import MoonraftAdminWire
import MoonraftBase
import MoonraftMetrics
import MoonraftModuleKit
import MoonraftRPC
import MoonraftThreads

/// What a member sees of itself at one time.
package struct MemberSample {
    /// What the checks need to know beyond the metrics.
    package struct Facts: Sendable {
        /// The names of the members, by their ids in hexadecimal digits.
        package var names: [String: String] = [:]
        package var voters = 1
        package var compactsAutomatically = false
        /// The URLs that other machines can use without any authentication.
        package var openClientURLs: [String] = []
        package var openPeerURLs: [String] = []
        /// A sentence for each value that the member was given, but does not use yet or cannot use.
        package var unusedSettings: [String] = []
        /// How the member's file of users differs from the cluster's users, as a sentence.
        package var usersDifference: String?
        package var inputProblems: Set<InputProblem> = []
        /// What a push would reject in the plugins in use.
        package var bindingMistakes: [String] = []
        /// The part of the data directory that has gone.
        package var missingData: String?

        package init() {}
    }

    package var metrics = MetricSnapshot()
    package var facts = Facts()
    /// The load and the slowest calls since the last sample.
    package var load: [LoadAccounts.Entry] = []
    package var slowest: [Moonraftpb_SlowCall] = []
    package var outcomes: [Outcome] = []
    package var clients: [(name: String, use: ClientUse)] = []
    package var watchers: [Moonraftpb_LaggingWatcher] = []
    package var log: [LoggedProblems.Line] = []

    package init() {}
}

/// What a member remembers of its last hours, in bounded memory. It reads no clock.
package struct MemberRecord {
    package static let maxWatchers = 20

    private(set) var metrics = MetricTimeSeries()
    private(set) var statistics = StatisticsTimeSeries()
    private(set) var load = LoadTimeSeries()
    private(set) var outcomes = OutcomeTimeSeries()
    private(set) var uses = UseTimeSeries()
    /// The locks with waiters, which only the leader looks for.
    package var contendedLocks: [Moonraftpb_Holding] = []
    private(set) var flood: Flood?
    private(set) var facts = MemberSample.Facts()
    /// The latest warnings and errors, oldest first.
    private(set) var log: [LoggedProblems.Line] = []
    /// The furthest behind first.
    var watchers: [Moonraftpb_LaggingWatcher] { lags.map(\.watcher) }
    private var lags: [(watcher: Moonraftpb_LaggingWatcher, least: UInt64)] = []
    /// Of the last sample, in seconds since 1970.
    package private(set) var time: Int64 = 0
    private(set) var uptime = 0.0
    let annotations: AnnotationLog
    let table: CheckTable
    private var sampledAt: Instant?

    package init(annotations: AnnotationLog, table: CheckTable = CheckTable()) {
        self.annotations = annotations
        self.table = table
    }

    /// - Parameter time: the same moment as `now`, in seconds since 1970.
    package mutating func add(_ sample: MemberSample, at now: Instant, time: Int64) {
        let seconds = (now - (sampledAt ?? now)).inSeconds
        let sinceLast = MetricWindow(old: metrics.now, new: sample.metrics, seconds: seconds)
        sampledAt = now
        uptime += seconds
        self.time = time
        facts = sample.facts
        log = sample.log
        metrics.add(sample.metrics, at: now)
        if statistics.isDue(at: time) {
            statistics.add(.init(metrics.window(.seconds(StatisticsTimeSeries.stepSeconds - 1)), time: time))
        }
        load.add(Self.load(sample, sinceLast))
        outcomes.add(sample.outcomes, calls: Self.calls(sample, sinceLast), seconds: seconds, time: time)
        uses.add(sample.clients, sinceLast, uptime: uptime)
        flood = Flood(load, uptime: uptime, after: flood)
        follow(sample.watchers, after: seconds)
    }

    /// The statistics of the last few seconds.
    var current: Moonraftpb_MemberFigures { .init(metrics.window(.seconds(2)), time: time) }

    private static func calls(_ sample: MemberSample, _ window: MetricWindow) -> [Incident.Scope: Double] {
        var calls: [Incident.Scope: Double] = [:]
        for (method, count) in window.increases(.messagesReceived, by: "grpc_method") {
            calls[.method(method)] = count
        }
        for entry in sample.load where entry.kind != .prefix {
            let client = "\(entry.kind):\(String(decoding: entry.name, as: UTF8.self))"
            calls[.client(client), default: 0] += Double(entry.load.requests)
        }
        return calls
    }

    private static func load(_ sample: MemberSample, _ window: MetricWindow) -> LoadTable {
        var table = LoadTable()
        table.seconds = window.seconds
        table.slowest = sample.slowest
        for entry in sample.load {
            let kind: LoadTable.Kind =
                switch entry.kind {
                case .user: .user
                case .address: .address
                case .prefix: .prefix
                }
            let load = entry.load
            table.add(
                .init(
                    requests: Double(load.requests), bytes: Double(load.bytes), seconds: Double(load.nanoseconds) / 1e9),
                to: .init(kind: kind, name: entry.name))
        }
        for (plugin, hooks) in window.histograms(.pluginDurationSeconds, by: "plugin") {
            table.add(
                .init(requests: Double(hooks.count), seconds: hooks.sum),
                to: .init(kind: .plugin, name: Array(plugin.utf8)))
        }
        return table
    }

    /// Counts the time for which each watcher has not come closer to the store than it was before. A slow reader gains a little
    /// with each part that it reads, so the last sample alone would not show that it falls behind.
    private mutating func follow(_ lagging: [Moonraftpb_LaggingWatcher], after seconds: Double) {
        lags = lagging.sorted { $0.behind > $1.behind }.prefix(Self.maxWatchers).map { watcher in
            var watcher = watcher
            let before = lags.first {
                $0.watcher.peer == watcher.peer && $0.watcher.key == watcher.key && $0.least <= watcher.behind
            }
            watcher.seconds = before.map { $0.watcher.seconds + seconds } ?? 0
            return (watcher, before?.least ?? watcher.behind)
        }
    }
}
