// Collects the data for `/metrics` from the threads that own it.

import CMoonraftSupport
import MoonraftAPIOptions
import MoonraftAdminWire
import MoonraftBase
import MoonraftMetrics
import MoonraftNode
import MoonraftPeering
import MoonraftPluginHost
import MoonraftRPC
import MoonraftThreads
import NIOCore
import Synchronization

/// Statistics of one event loop for `/metrics`.
package struct LoopStatistics: Sendable {
    var rpc: ServerStatistics
    var watchStreams = 0
    var watchers = 0
    var slowWatchers = 0
    var eventsSent: UInt64 = 0
    var slowRequests: UInt64 = 0
    var pendingEvents = 0
    var clientVersions = ClientVersions()
}

/// What the services of an event loop know about it. Called on that loop.
package protocol LoopReporter: AnyObject {
    /// Adds their counters to those of the RPC server.
    func report(into statistics: inout LoopStatistics)
    /// The furthest behind first.
    func laggingWatchers(atMost limit: Int) -> [Moonraftpb_LaggingWatcher]
}

/// Collects the statistics of all event loops, and the state of all other components.
package final class MetricsCollector: Sendable {
    /// Set before the server listens.
    let loops = Mutex<[ServerLoop]>([])
    let maxConnections = Atomic(0)
    let methods = Mutex(Method.builtIn)
    private let registered = Mutex<[any StatusSource]>([])
    let peers: @Sendable () -> [PeerCounters]
    let node: Node
    let options: APIOptions
    private let policy: PolicyEngine?
    private let sharedCounters: SharedCounters

    init(
        node: Node, options: APIOptions, policy: PolicyEngine?,
        sharedCounters: SharedCounters, peers: @escaping @Sendable () -> [PeerCounters]
    ) {
        self.peers = peers
        self.sharedCounters = sharedCounters
        self.node = node
        self.options = options
        self.policy = policy
    }

    package func register(_ source: any StatusSource) { registered.withLock { $0.append(source) } }

    /// Sources often refer to this collector, so they would never be released otherwise.
    func removeSources() { registered.withLock { $0 = [] } }

    var sources: [any StatusSource] { registered.withLock { $0 } }

    /// The first objection of a source.
    package var readinessProblem: String? { sources.lazy.compactMap(\.readinessProblem).first }

    /// The page `/metrics`.
    func collect(on eventLoop: any EventLoop) -> EventLoopFuture<Exposition> {
        let parts = loops.withLock { $0 }.map { loop in loop.eventLoop.submit { Self.statistics(of: loop) } }
        let collected = policy?.collectMetrics(on: eventLoop) ?? eventLoop.makeSucceededVoidFuture()
        return EventLoopFuture.whenAllSucceed(parts, on: eventLoop).and(collected).map { [self] loops, _ in
            var out = Exposition()
            writeOwn(loops, to: &out)
            policy?.writeDefinedMetrics(to: &out)
            return out
        }
    }

    /// Asks one loop after the other, and blocks meanwhile.
    ///
    /// - Parameter more: runs on each loop.
    package func sampleLoops<More: Sendable>(_ more: @escaping @Sendable (ServerLoop) -> More) -> [(
        statistics: LoopStatistics, more: More
    )] {
        loops.withLock { $0 }.compactMap { loop in
            try? loop.eventLoop.submit { (Self.statistics(of: loop), more(loop)) }.wait()
        }
    }

    private static func statistics(of loop: ServerLoop) -> LoopStatistics {
        var statistics = LoopStatistics(rpc: loop.statistics)
        (loop.userState as? any LoopReporter)?.report(into: &statistics)
        return statistics
    }

    /// All metrics except those that plugins define. It runs no script.
    package func writeOwn(_ loops: [LoopStatistics], to out: inout Exposition) {
        CallMetrics.write(
            loops, methods.withLock { $0 }, node: node, isExtensive: options.servesCallDurations, to: &out)
        WatchMetrics.write(loops, to: &out)
        ReplicaMetrics(node).write(to: &out)
        StoreMetrics(node).write(to: &out)
        PeerMetrics.write(peers(), of: node.memberID, to: &out)
        ProcessMetrics.write(to: &out)
        sharedCounters.write(to: &out)
        for source in sources { source.writeMetrics(to: &out) }
        out.write(.clientConnectionsLimit, maxConnections.load(ordering: .relaxed))
        // Without a quota, report the maximum size of the database, because alerts compare its size with this number.
        // With 0 it would seem infinitely full. With etcd's −1, alerts would expect it to be full within four hours.
        out.write(.quotaBytes, options.quotaBytes.map(Double.init) ?? Double(node.options.backend.mapBytes))
        policy?.writeHostMetrics(to: &out)
    }
}

extension Metric {
    package static let clientConnectionsLimit = gauge(
        "moonraft_client_connections_limit", "The most client connections.")
    package static let quotaBytes = gauge(
        "etcd_server_quota_backend_bytes", "Current backend storage quota size in bytes.")
}

/// The metrics of the memory budget and of the clients' pool (docs/operating/sizing.md).
struct MemoryMetrics: StatusSource {
    let budget: MemoryBudget
    let pool: MemoryPool

    func writeMetrics(to out: inout Exposition) {
        out.write(.memoryBudgetBytes, budget.bytes)
        out.write(.memoryPoolBytes, pool.limit)
        let usage = pool.usage
        out.write(.memoryPoolUsedBytes, MemoryKind.allCases) {
            ([("kind", "\($0)")], Double(usage[$0]))
        }
    }
}

extension Metric {
    package static let memoryBudgetBytes = gauge(
        "moonraft_memory_budget_bytes", "The memory from which the member sizes its queues (limits.memory).")
    package static let memoryPoolBytes = gauge("moonraft_memory_pool_bytes", "The memory that all clients share.")
    package static let memoryPoolUsedBytes = gauge(
        "moonraft_memory_pool_used_bytes", "What clients hold of the memory pool.")
}

/// The metrics that Prometheus' client libraries export for every process.
enum ProcessMetrics {
    static func write(to out: inout Exposition) {
        var statistics = moonraft_process_statistics()
        guard moonraft_process_statistics_read(&statistics) == 0 else { return }
        let cpu = Double(statistics.cpu_user_microseconds &+ statistics.cpu_system_microseconds) / 1e6
        out.write(.cpuSeconds, cpu)
        out.write(.residentMemoryBytes, statistics.resident_bytes)
        out.write(.gauge("process_virtual_memory_bytes", "Virtual memory size in bytes."), statistics.virtual_bytes)
        out.write(.openFiles, statistics.open_descriptors)
        out.write(.maxOpenFiles, statistics.max_descriptors)
        out.write(.gauge("os_fd_used", "The number of used file descriptors."), statistics.open_descriptors)
        out.write(.gauge("os_fd_limit", "The file descriptor limit."), statistics.max_descriptors)
        if statistics.start_time_seconds > 0 {
            out.write(
                .gauge("process_start_time_seconds", "Start time of the process since unix epoch in seconds."),
                statistics.start_time_seconds)
        }
    }
}

extension Metric {
    package static let cpuSeconds = counter(
        "process_cpu_seconds_total", "Total user and system CPU time spent in seconds.")
    package static let residentMemoryBytes = gauge("process_resident_memory_bytes", "Resident memory size in bytes.")
    package static let openFiles = gauge("process_open_fds", "Number of open file descriptors.")
    package static let maxOpenFiles = gauge("process_max_fds", "Maximum number of open file descriptors.")
}

/// The metrics of the watchers of all event loops.
enum WatchMetrics {
    static func write(_ loops: [LoopStatistics], to out: inout Exposition) {
        out.write(
            .gauge("etcd_debugging_mvcc_watch_stream_total", "Total number of watch streams."),
            loops.reduce(0) { $0 + $1.watchStreams })
        out.write(.watchers, loops.reduce(0) { $0 + $1.watchers })
        out.write(
            .gauge("etcd_debugging_mvcc_slow_watcher_total", "Total number of unsynced slow watchers."),
            loops.reduce(0) { $0 + $1.slowWatchers })
        out.write(
            .counter("etcd_debugging_mvcc_events_total", "Total number of events sent by this member."),
            loops.reduce(UInt64(0)) { $0 &+ $1.eventsSent })
        out.write(
            .gauge("etcd_debugging_mvcc_pending_events_total", "Total number of pending events to be sent."),
            loops.reduce(0) { $0 + $1.pendingEvents })
    }
}

extension Metric {
    package static let watchers = gauge("etcd_debugging_mvcc_watcher_total", "Total number of watchers.")
}

/// A component that reports its own state. Any thread calls it, also an event loop, so it must not block.
package protocol StatusSource: Sendable {
    /// Adds its metrics to `/metrics`.
    func writeMetrics(to out: inout Exposition)
    /// Adds its part to the statistics that every user may see.
    func addStatistics(to statistics: inout Moonraftpb_MemberStatistics)
    /// Why the member is not ready for clients; nil if this component has no objection. `/readyz` fails with it.
    var readinessProblem: String? { get }
}

extension StatusSource {
    package func writeMetrics(to out: inout Exposition) {}
    package func addStatistics(to statistics: inout Moonraftpb_MemberStatistics) {}
    package var readinessProblem: String? { nil }
}
