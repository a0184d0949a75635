// The plugins of a node: the loaded set, the plugin thread, and the thread that checks passwords.

import FoundationEssentials
import Logging
import MoonraftAdminWire
import MoonraftBase
import MoonraftMVCC
import MoonraftMetrics
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftRPC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftText
import MoonraftThreads
import NIOCore
import Synchronization

/// All plugins of one node: those in its own configuration, and those that the cluster shares.
package final class PolicyEngine: Sendable {
    package enum LoadFailure: UInt8, AtomicRepresentable {
        case none
        /// The missing set has no say in who is an administrator, so the member can still identify them.
        case administratorsKnown
        /// The missing set may check credentials, or deny a caller whom the member's own plugins identify.
        case administratorsUnknown
    }

    package let holder: PluginSetHolder
    package let thread: PluginThread
    package let worker: CredentialWorker
    package let failures = RecentFailures()
    /// Called on any thread when another set is in use. It must not block.
    package let changeHandler = Callback<Void>()
    package let decisions = RecentDecisions()
    /// The activation whose plugins evaluate requests on this member. If it is not loaded yet, requests wait.
    package let required = Atomic<UInt64>(0)
    /// Whether the required plugins cannot be loaded. Requests are then rejected at once.
    package let loadFailure = Atomic(LoadFailure.none)
    /// Requests that were evaluated again because the cluster changed its plugins.
    package let evaluatedAgain = Atomic<UInt64>(0)
    /// Entries of this member that had no effect, because keys had changed since a script read them.
    package let conflicts = Atomic<UInt64>(0)
    /// The number of event loops that have a ``PolicyGate``.
    package let gateCount = Atomic(0)
    /// Whether derived prefixes are being verified. That needs much memory, so only one call does it at a time.
    package let isVerifying = Atomic(false)
    /// VMs of the current set that their event loops have not taken yet.
    private let spareChains = Mutex([SpareChain]())
    /// Serializes reloads. Otherwise quick reloads of the member's own plugins could outdate the slower load of a shared
    /// set again and again, while clients wait for that set.
    private let reloadTurn = Mutex(())
    private let mistakesForNewerVersions = Mutex([BindingMistake]())
    /// A reload begins again if the cluster activates a set meanwhile.
    private static let maxReloadAttempts = 5
    /// Identifies this run of the process in audit records.
    package let startID: String
    package let environment: PluginEnvironment
    /// The folder of plugins.
    package let directory: String
    private let logger: Logger
    private let node: Node

    /// Wraps a loaded set. Nothing runs before `start`.
    package init(
        set: PluginSet, directory: String, environment: PluginEnvironment, node: Node,
        sharedFeeds: SharedFeeds = SharedFeeds(), auditReports: AuditReports = AuditReports(), logger: Logger,
        fatal: @escaping FatalHandler
    ) {
        holder = PluginSetHolder(set)
        self.environment = environment
        self.directory = directory
        self.logger = logger
        self.node = node
        startID = String(timeSince1970().wholeMilliseconds, radix: 36)
        thread = PluginThread(
            node: node, sharedFeeds: sharedFeeds, auditReports: auditReports, sinkDirectory: environment.sinkDirectory,
            idPrefix: environment.idPrefix, startID: startID,
            watchdog: PluginWatchdog(
                timeout: environment.auditTimeout, sinkDirectory: environment.sinkDirectory, logger: logger),
            logger: logger, fatal: fatal)
        worker = CredentialWorker()
        environment.onFailure.set { [failures] in failures.note($0) }
    }

    /// The directory with the files that plugins write.
    package var sinkDirectory: String { environment.sinkDirectory }
    package var sinkProviders: [any SinkProvider] { environment.sinkProviders }

    /// Starts the threads; throws when a plugin's sink or a reader of the store cannot be opened.
    package func start() throws {
        node.subscribe(to: holder.current.keySubscriptions)
        try thread.start(holder.current)
        try worker.start(holder.current, node)
        holder.current.refreshKeySets()
        // Request hooks depend on these, so a stalled disk must not stop them.
        thread.watchdog.start { [environment, holder] in
            holder.current.refreshKeySets()
            environment.rates.share()
        }
    }

    /// Runs the `shutdown` hooks and ends the threads. Returns false if the plugin thread is stalled.
    @discardableResult
    package func stop() -> Bool {
        worker.stop()
        thread.watchdog.stop()
        guard thread.stop() else {
            logger.error(
                "stopping without the plugin thread; the audit records that wait for it are lost",
                metadata: ["reason": "\(thread.watchdog.stall ?? "")"])
            return false
        }
        // Event loops may have changed the state after the thread's last check.
        holder.current.saveState()
        return true
    }

    /// Reloads the plugins and replaces the set. If the new set fails its checks, the old one stays.
    ///
    /// - Parameters:
    ///   - own: the bindings of this member's configuration; nil for the current ones.
    ///   - shared: the plugins that the cluster shares; nil for the current ones.
    ///   - newSecrets: if given, the member's own packages and all other secrets stay as they were loaded.
    ///   - change: the reason, for the audit record.
    @discardableResult
    package func reload(
        _ own: [PluginBinding]? = nil, shared: SharedBindings? = nil, newSecrets: [SecretFile]? = nil,
        for change: PolicyChange
    ) throws -> PluginSet {
        try reloadTurn.withLock { _ in
            for _ in 0..<Self.maxReloadAttempts {
                if let stall = thread.watchdog.stall { throw PluginError(message: stall) }
                let loaded = try load(own, shared: shared, newSecrets: newSecrets)
                // A set that the cluster has activated must load in any case.
                if shared == nil {
                    try checkDerivedPrefixes(of: loaded)
                    try checkMistakes(of: loaded)
                }
                // The new set can open its sinks only after the old one has closed them. So the plugin thread switches
                // first, and switches back if that fails.
                //
                // The cluster may have switched to another set in the meantime. The thread must not leave that set, or
                // it would drop the audit records of the requests that use it.
                try thread.replace(loaded.events, change, unless: { [self] in isOutdated(loaded) })
                guard publish(loaded) else { continue }
                logger.info("plugins reloaded", metadata: ["plugins": "\(loaded.set.plugins.map(\.id))"])
                return loaded.set
            }
            throw PluginError(message: "the cluster has activated another set during each attempt; reload again")
        }
    }

    /// The files from which the plugins in use have their secrets.
    package var secretFiles: [SecretFile] { holder.current.plugins.flatMap(\.secretFiles) }

    /// Starts the same plugins again if a file has a new secret. Edits of their bindings and their code still wait for a reload.
    ///
    /// - Parameter reloaded: gets the new set.
    /// - Throws: if a file is invalid. The others are in use then, because one of them may withdraw a token.
    package func reloadSecrets(_ reloaded: (PluginSet) -> Void) throws {
        var problems: Set<String> = []
        var changed: [SecretFile] = []
        for file in secretFiles {
            do { if let new = try file.replacement() { changed.append(new) } } catch { problems.insert("\(error)") }
        }
        var usable: [SecretFile] = []
        // Some secrets are only valid together.
        if changed.count > 1, (try? tryOut(changed)) != nil {
            usable = changed
        } else {
            for file in changed {
                do {
                    try tryOut(usable + [file])
                    usable.append(file)
                } catch {
                    problems.insert("\(file.path): \(error)")
                }
            }
        }
        if !usable.isEmpty {
            do {
                reloaded(try reload(newSecrets: usable, for: .reload(how: "secret", by: PluginIdentity())))
            } catch {
                problems.formUnion(usable.map { "\($0.path): \(error)" })
            }
        }
        if !problems.isEmpty { throw PolicyError(description: problems.sorted().joined(separator: "; ")) }
    }

    /// Nobody has asked for the reload of secrets, so it must not close sinks that could not be opened again.
    private func tryOut(_ newSecrets: [SecretFile]) throws {
        let old = holder.current
        try StartCheck.run(
            own: old.own.map(\.binding), directory: directory, environment: environment, shared: old.shared,
            kept: PluginSet.Kept(of: old, newSecrets: newSecrets))
    }

    /// Records a reload that failed before its plugins were started.
    package func recordFailedReload(_ how: String, by identity: PluginIdentity, _ problem: String) {
        thread.audit(own: thread.nodeAudit.record(ofFailedReload: how, by: identity, problem))
    }

    /// Records settings that this member has taken from its own file. `how` is "SIGHUP" or "file".
    package func recordSettings(_ changes: [String], _ how: String) {
        thread.audit(own: thread.nodeAudit.record(ofSettings: changes, how))
    }

    /// Records a change that the cluster has made by itself. Does not block.
    package func record(_ event: NodeLogEvent) {
        if let record = thread.nodeAudit.record(of: event) { thread.audit(own: record) }
    }

    /// A checked set that is not in use yet. Its VMs have run `init`, so the switch keeps no request waiting.
    package struct Loaded: Sendable {
        package let set: PluginSet
        /// The set that was in use when this one was loaded. It is the only one that this one can replace.
        let previous: PluginSet
        /// The VMs for the plugin thread, and for each event loop.
        package let events: Handover<EventHooks>
        let chains: [SpareChain]
    }

    /// Loads and checks a set without replacing the current one.
    package func load(_ own: [PluginBinding]? = nil, shared: SharedBindings? = nil, newSecrets: [SecretFile]? = nil)
        throws
        -> Loaded
    {
        let old = holder.current
        var newest = old.shared
        if let shared, shared.activation >= newest?.activation ?? 0 { newest = shared }
        let set = try PluginSet(
            bindings: own ?? old.own.map(\.binding), directory: directory, environment: environment, shared: newest,
            previous: old, kept: newSecrets.map { PluginSet.Kept(of: old, newSecrets: $0) })
        return Loaded(
            set: set, previous: old, events: try thread.prepare(set),
            chains: (0..<gateCount.load(ordering: .relaxed)).map { _ in
                SpareChain(set: set, chain: Handover(HookChain(set)))
            })
    }

    /// Rejects a new derived prefix that has keys of clients. One that is bound already has stopped its job, and must not block
    /// other changes.
    func checkDerivedPrefixes(of loaded: Loaded) throws(PluginError) {
        let table = node.status.replicated.timers.withLock { $0 }
        for new in loaded.set.derivations {
            guard let obstacle = new.obstacle(in: table, node.store),
                !loaded.previous.derivations.contains(where: { $0.job == new.job && $0.prefixes.contains(obstacle.key) }
                )
            else { continue }
            throw PluginError(
                location: loaded.set[new.plugin]?.binding.location,
                message: "plugin \"\(new.plugin)\": \(obstacle.text)")
        }
    }

    /// The mistakes of the plugins in use.
    package var mistakes: [BindingMistake] {
        let own = holder.current.mistakes(hasUsers: hasUsers)
        return own + mistakesForNewerVersions.withLock { $0 }.filter { !own.contains(where: $0.repeats) }
    }

    /// Call it when another shared set is in use. It runs Lua, and reads files.
    func tryNewerVersions() {
        let found = holder.current.shared.map { NewerVersions.mistakes(in: $0, folder: directory, environment) } ?? []
        mistakesForNewerVersions.withLock { $0 = found }
    }

    private var hasUsers: Bool { node.auth.isEnabled || node.status.requiresAuthentication.load(ordering: .relaxed) }

    /// Rejects a new mistake. One that is in force already must not block other changes.
    func checkMistakes(of loaded: Loaded) throws(PluginError) {
        let known = loaded.previous.mistakes(hasUsers: hasUsers)
        for mistake in loaded.set.mistakes(hasUsers: hasUsers) where !known.contains(where: mistake.repeats) {
            throw mistake.error
        }
    }

    /// Whether another set was published since this one was loaded.
    func isOutdated(_ loaded: Loaded) -> Bool { holder.current !== loaded.previous }

    /// Starts the plugins of a new shared set as a dry run.
    ///
    /// - Throws: the error that would prevent their start.
    func tryOut(_ shared: SharedBindings) throws {
        try StartCheck.run(
            own: holder.current.own.map(\.binding), directory: directory, environment: environment, shared: shared)
    }

    /// Uses a loaded set at once, without waiting for the plugin thread. Requests that see it queue their records
    /// behind the switch of that thread.
    ///
    /// - Parameter failed: gets the error if the plugin thread cannot switch.
    /// - Returns: false if the loaded set is outdated.
    func adopt(_ loaded: Loaded, failed: @escaping @Sendable (String) -> Void) -> Bool {
        publish(loaded) { thread.replace(loaded.events, .activation, failed: failed) }
    }

    /// - Parameter first: runs before other threads see the set.
    /// - Returns: false if the loaded set is outdated.
    private func publish(_ loaded: Loaded, first: () -> Void = {}) -> Bool {
        let isInUse = holder.replace(loaded.previous, by: loaded.set) {
            first()
            spareChains.withLock { $0 = loaded.chains }
            node.subscribe(to: loaded.set.keySubscriptions)
        }
        guard isInUse else { return false }
        worker.replace(loaded.set)
        loaded.set.refreshKeySets()
        changeHandler()
        return true
    }

    /// Takes the VMs of an event loop and returns those of the current set. Usually the loop runs no Lua for this.
    package func exchange(_ old: HookChain) -> HookChain {
        let set = holder.current
        if old.set === set { return old }
        worker.retire(old)
        let spare = spareChains.withLock { $0.last?.set === set ? $0.popLast() : nil }
        return spare?.chain.value ?? HookChain(set)
    }

    /// The loaded plugins as a JSON array, for operators.
    package var listJSON: String {
        let rows = holder.current.inOrder.map { plugin -> String in
            let statistics = plugin.shared.hookStatistics
            let calls = statistics.reduce(UInt64(0)) { $0 &+ $1.calls }
            let denies = statistics.reduce(UInt64(0)) { $0 &+ $1.denies }
            let errors = plugin.shared.errors.flatMap(\.counts).reduce(0, &+)
            let hooks = PluginHook.allCases.filter { plugin.hooks.contains($0) }
                .map { "\"\($0.name)\"" }.joined(separator: ",")
            let shadow = plugin.shadowOf.map { ",\"shadow_of\":\"\($0)\",\"differences\":\(plugin.differences.json)" }
            return "{\"id\":\"\(plugin.id)\",\"name\":\"\(plugin.manifest.name)\","
                + "\"version\":\(plugin.version.quotedForJSON),"
                + "\"digest\":\"\(plugin.package.digest)\",\"mode\":\"\(plugin.mode.rawValue)\","
                + "\"hooks\":[\(hooks)],\"calls\":\(calls),\"denies\":\(denies),"
                + "\"errors\":\(errors)\(shadow ?? "")\(scriptsJSON(plugin))}"
        }
        return "[\(rows.joined(separator: ","))]"
    }

    /// The fields `status` and `scripts` of a plugin. It has the latter only if it has procedures, timers or jobs.
    private func scriptsJSON(_ plugin: LoadedPlugin) -> String {
        func field(_ name: String, _ value: some Encodable) -> String {
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
            return (try? encoder.encode(value)).map { ",\"\(name)\":" + String(decoding: $0, as: UTF8.self) } ?? ""
        }
        let table = node.status.replicated.timers.withLock { $0 }
        let scripts = ScriptStatus.all(of: plugin, table, node.store)
        return field("status", HookStatus(plugin, table)) + (scripts.isEmpty ? "" : field("scripts", scripts))
    }

    /// Whether this member binds plugins in its own configuration.
    package var hasOwnBindings: Bool { !holder.current.own.isEmpty }

    /// The packages of those plugins, and their libraries.
    package var ownPackages: [PluginPackage] {
        holder.current.own.flatMap { [$0.package] + $0.libraries.map(\.package) }
    }

    /// Why requests that need an audit record are rejected; nil if they are not.
    package var auditProblem: String? { holder.current.holdsRequestsForRecords ? thread.watchdog.auditProblem : nil }

    // MARK: Metrics

    /// A scrape gets the earlier values of the `metrics_collect` hooks if the plugin thread takes longer than this.
    private static let collectTimeout: Duration = .milliseconds(250)

    /// Runs the `metrics_collect` hooks.
    package func collectMetrics(on loop: any EventLoop) -> EventLoopFuture<Void> {
        let collected = loop.makePromise(of: Void.self)
        if thread.watchdog.busyTime < Self.collectTimeout, thread.collectMetrics({ collected.succeed() }) {
            // A promise ignores its second result.
            let timer = loop.scheduleTask(in: TimeAmount(Self.collectTimeout)) { collected.succeed() }
            collected.futureResult.whenComplete { _ in timer.cancel() }
        } else {
            collected.succeed()
        }
        return collected.futureResult
    }

    /// Writes the metrics that the plugins define themselves.
    package func writeDefinedMetrics(to out: inout Exposition) {
        let isLeader = node.status.leader.load(ordering: .relaxed) == node.memberID.rawValue
        for family in holder.current.metricFamilies(isLeader: isLeader) { out.write(family) }
    }

    /// Writes the host's metrics about the plugins. It runs no script. Any thread.
    package func writeHostMetrics(to out: inout Exposition) {
        var statistics = thread.statistics
        statistics.isAuditFailing = auditProblem != nil
        statistics.stallSeconds = thread.watchdog.stall == nil ? 0 : thread.watchdog.busyTime.inSeconds
        PolicyMetrics.write(
            holder.current, statistics, required: required.load(ordering: .relaxed),
            evaluatedAgain: evaluatedAgain.load(ordering: .relaxed), conflicts: conflicts.load(ordering: .relaxed),
            timers: node.status.replicated.timers.withLock { $0 }, to: &out)
    }
}

/// Lua VMs that were built beforehand, for the first event loop that needs those of this set.
struct SpareChain: Sendable {
    let set: PluginSet
    let chain: Handover<HookChain>
}

extension PolicyStoreView {
    /// The store of a running member, for one thread.
    package convenience init(_ node: Node) throws {
        self.init(store: node.store, reader: try node.makeReader()) { [status = node.status] revision in
            let covered = status.replicated.timedRevision.load(ordering: .acquiring)
            let times = status.replicated.times.withLock { $0 }
            return times.written(revision, covered: covered, now: timeSince1970().inSeconds)
        }
        timers = { [status = node.status] in status.replicated.timers.withLock { $0 } }
    }
}
