// The plugins of a node: the loaded set, the plugin thread, the thread that checks passwords, and the tokens.

import Configuration
import Logging
import MVCC
import NIOCore
import Node
import Plugins
import RPC
import Synchronization
import Text

/// All plugins of one node: those that it binds itself, and those that the cluster shares.
package final class PolicyEngine: Sendable {
    let holder: PluginSetHolder
    let thread: PluginThread
    let worker: CredentialWorker
    let tokens = TokenTable()
    let decisions = RecentDecisions()
    /// The activation whose plugins judge requests on this member, or a later one that is not loaded yet. Requests then
    /// wait.
    let required = Atomic<UInt64>(0)
    /// Whether the required plugins cannot be loaded. Requests are then refused at once.
    let isStuck = Atomic<Bool>(false)
    /// Requests that were judged again because the cluster changed its plugins.
    let judgedAgain = Atomic<UInt64>(0)
    /// When revisions were written.
    let times: WriteTimes
    /// Identifies this run of the process in audit records.
    let startID: String
    private let environment: PluginEnvironment
    private let folder: String
    private let logger: Logger
    private let node: Node

    /// Wraps a loaded set. Nothing runs before `start`.
    package init(
        set: PluginSet, folder: String, environment: PluginEnvironment, node: Node,
        sharedFeeds: SharedFeeds = SharedFeeds(), logger: Logger, fatal: @escaping FatalHandler
    ) {
        holder = PluginSetHolder(set)
        self.environment = environment
        self.folder = folder
        self.logger = logger
        self.node = node
        times = WriteTimes(directory: environment.sinkDirectory, clusterID: node.clusterID)
        startID = String(wallClockNanoseconds() / 1_000_000, radix: 36)
        thread = PluginThread(
            node: node, sharedFeeds: sharedFeeds, sinkDirectory: environment.sinkDirectory, times: times,
            idPrefix: environment.idPrefix, startID: startID, logger: logger, fatal: fatal)
        worker = CredentialWorker()
    }

    /// The folder with the files that plugins write.
    var sinkDirectory: String { environment.sinkDirectory }

    /// Starts the threads; throws when a plugin's sink or a reader of the store cannot be opened.
    package func start() throws {
        do {
            try times.load()
        } catch {
            logger.warning("the ages of keys start anew", metadata: ["reason": "\(error)"])
        }
        try thread.start(holder.current)
        try worker.start(holder.current, node, times)
    }

    /// Runs the `shutdown` hooks and ends the threads.
    package func stop() {
        worker.stop()
        thread.stop()
        // Event loops may have changed the state after the thread's last look.
        holder.current.saveState()
    }

    /// Loads plugins again and replaces the set. If the new set fails its checks, the old one stays.
    ///
    /// - Parameters:
    ///   - own: the bindings of this member's configuration; nil for the present ones.
    ///   - shared: the plugins that the cluster shares; nil for the present ones.
    ///   - change: the reason, for the audit record.
    @discardableResult
    package func reload(
        _ own: [PluginBinding]? = nil, shared: SharedBindings? = nil, for change: PolicyChange
    ) throws -> PluginSet {
        while true {
            let loaded = try load(own, shared: shared)
            // The new set can open its sinks only after the old one has closed them. So the plugin thread switches first,
            // and switches back if that fails.
            try thread.replace(loaded.set, change)
            // The cluster may have switched to another set in the meantime.
            guard holder.replace(loaded.set, since: loaded.generation) else { continue }
            adopted(loaded.set)
            logger.info("plugins reloaded", metadata: ["plugins": "\(loaded.set.plugins.map(\.id))"])
            return loaded.set
        }
    }

    /// Records a reload that failed before its plugins were started.
    package func recordFailedReload(_ how: String, by identity: PluginIdentity, _ problem: String) {
        thread.audit(own: thread.nodeAudit.record(ofFailedReload: how, by: identity, problem))
    }

    /// A checked set that is not in use yet.
    struct Loaded: Sendable {
        let set: PluginSet
        /// The generation of the set that it can replace.
        let generation: UInt64
    }

    /// Loads and checks a set beside the present one.
    func load(_ own: [PluginBinding]? = nil, shared: SharedBindings? = nil) throws -> Loaded {
        let generation = holder.generation
        let old = holder.current
        var newest = old.shared
        if let shared, shared.activation >= newest?.activation ?? 0 { newest = shared }
        let set = try PluginSet(
            bindings: own ?? old.own.map(\.binding), folder: folder, environment: environment, shared: newest,
            previous: old)
        return Loaded(set: set, generation: generation)
    }

    /// Starts the plugins of a new shared set for a moment, without using them.
    ///
    /// - Throws: why they would not start.
    func tryOut(_ shared: SharedBindings) throws {
        try PluginTrial.run(
            own: holder.current.own.map(\.binding), folder: folder, environment: environment, shared: shared)
    }

    /// Uses a loaded set at once, without waiting for the plugin thread. Requests that see it queue their records behind
    /// the switch of that thread.
    ///
    /// - Parameter failed: gets the error if the plugin thread cannot switch.
    /// - Returns: false if the loaded set does not fit any more.
    func adopt(_ loaded: Loaded, failed: @escaping @Sendable (String) -> Void) -> Bool {
        let isInUse = holder.replace(loaded.set, since: loaded.generation) {
            thread.replace(loaded.set, .activation) { if let problem = $0 { failed(problem) } }
        }
        if isInUse { adopted(loaded.set) }
        return isInUse
    }

    private func adopted(_ set: PluginSet) {
        worker.replace(set)
        tokens.removeAll()
    }

    /// The loaded plugins as a JSON array, for operators.
    package var listJSON: String {
        let rows = holder.current.inOrder.map { plugin -> String in
            let statistics = plugin.shared.hookStatistics
            let calls = statistics.reduce(UInt64(0)) { $0 &+ $1.calls }
            let denies = statistics.reduce(UInt64(0)) { $0 &+ $1.denies }
            let errors = statistics.reduce(UInt64(0)) { sum, figure in
                figure.errors.reduce(sum, &+)
            }
            let hooks = PluginHook.allCases.filter { plugin.hooks.contains($0) }
                .map { "\"\($0.name)\"" }.joined(separator: ",")
            return "{\"id\":\"\(plugin.id)\",\"name\":\"\(plugin.manifest.name)\","
                + "\"version\":\(plugin.version.quotedForJSON),"
                + "\"digest\":\"\(plugin.package.digest)\",\"mode\":\"\(plugin.mode.rawValue)\","
                + "\"hooks\":[\(hooks)],\"calls\":\(calls),\"denies\":\(denies),"
                + "\"errors\":\(errors)}"
        }
        return "[\(rows.joined(separator: ","))]"
    }

    /// Whether this member binds plugins in its own configuration.
    package var hasOwnBindings: Bool { !holder.current.own.isEmpty }

    // MARK: Metrics

    /// Runs the `metrics_collect` hooks, then returns the metrics of the plugins and of their host as text.
    func metricsText(on loop: any EventLoop) -> EventLoopFuture<String> {
        let promise = loop.makePromise(of: String.self)
        let finish: @Sendable () -> Void = { [self] in
            promise.succeed(
                PolicyMetrics.text(
                    holder.current, thread.statistics, required: required.load(ordering: .relaxed),
                    judgedAgain: judgedAgain.load(ordering: .relaxed)))
        }
        if !thread.collectMetrics(finish) { finish() }
        return promise.futureResult
    }
}

extension WriteTimes {
    /// When a revision was written, as ``PolicyStoreView`` answers it.
    func written(_ revision: Int64) -> (after: Double?, before: Double) {
        written(revision, now: Double(wallClockNanoseconds()) / 1e9)
    }
}
