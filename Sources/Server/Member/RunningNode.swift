// Builds the parts of a member, starts them, and stops them in order.

import CMoonraftSupport
import FoundationEssentials
import Glibc
import Logging
import MoonraftAPI
import MoonraftAPIOptions
import MoonraftBase
import MoonraftLogging
import MoonraftMetrics
import MoonraftModuleKit
import MoonraftNode
import MoonraftPluginHost
import MoonraftPluginRuntime
import MoonraftPluginTools
import MoonraftRPC
import MoonraftReplica
import MoonraftSettings
import MoonraftStateMachine
import MoonraftTLS
import MoonraftTOML
import MoonraftText
import MoonraftThreads
import MoonraftUpgrade
import Synchronization

/// A node and its API server.
final class RunningNode {
    let node: Node
    private let server: APIServer
    private let logger: Logger
    private let eventLogger: EventLogger
    private let loaded: LoadedConfiguration
    private let policy: PolicyEngine
    private let auditReports = AuditReports()
    private let plugins: LoadedPlugins
    private let sharedPlugins: SharedPlugins
    private let reloader: Reloader
    private let peers: PeerWiring
    private var survey: PeerSurvey?
    private let tls: ClientTLS?
    private let peerTLS: PeerTLS
    private let evicted: Eviction
    private let memberSettings: MemberSettings
    private let membership: ManagedMembership
    private var settingsReporter: SettingsReporter
    /// The `ConfigurationWatch.loadCount` that `memberSettings` has seen.
    private var fileLoadCount = 0
    private let users: DeclaredUsers?
    private let files: LoadedFiles
    private var inputs: InputReporter
    private let modules: ModuleHost
    private let metrics: MetricsCollector
    private var hasCaughtUp = false
    private var hasClosedSinks = false
    /// The addresses of `clients.take-over` that are not open yet.
    private var takeOver: [EndpointURL]
    private var hasReportedTakeOver = false

    /// - Parameter formed: the place of a member without data, if it has waited for one.
    init(
        _ loaded: LoadedConfiguration, formed: FormedPlace?, membership: ManagedMembership, logger: Logger,
        output: LogOutput, loggedProblems: LoggedProblems,
        eventLogger: EventLogger, failure: FailureNotice,
        fatal: @escaping FatalHandler
    ) throws {
        self.loaded = loaded
        self.membership = membership
        self.eventLogger = eventLogger
        self.logger = logger
        evicted = Eviction()
        let settings = loaded.configuration
        takeOver = EndpointURL.listeners(settings.clients.takeOver)
        plugins = try LoadedPlugins(loaded) { entry in Self.log(entry, to: logger) }
        if let mistake = plugins.mistakesOfNewCluster(settings).first { throw mistake.error }
        let cores = settings.transport.eventLoops
        // One core is left for the log, the database and the peers. They delay every write if they have to wait for a
        // core.
        let loops = cores > 0 ? cores : min(4, max(1, ProcessInfo.processInfo.activeProcessorCount - 1))
        // The other half of the processors is for the clients that are connected.
        tls = try ClientTLS(loaded, threadCount: max(1, loops / 2), logger: logger)
        peerTLS = try PeerTLS(loaded, logger: logger)
        // A new data directory fixes the member's identity, so a wrong setting must fail before there is one.
        for module in Program.modules { try module.check(loaded) { _ in } }
        var options = NodeOptions(settings, logger: logger)
        options.formed = formed
        options.askOthers(settings, tls: peerTLS, logger: logger)
        node = try Node(options: options, report: eventLogger.report, fatal: fatal)
        failure.stage.withLock { [node] in $0 = .opened(node) }
        files = LoadedFiles(clientTLS: tls?.credentials, peerTLS: peerTLS.credentials.first)
        inputs = InputReporter(dataDirectory: options.dataDirectory, files, logger: logger)
        users = try DeclaredUsers(settings, node, logger: logger)
        memberSettings = MemberSettings(loaded, node)
        let agreement = PluginAgreement(plugins.set, logger: logger)
        let feeds = SharedFeeds()
        peers = try PeerWiring(
            node: node, settings: loaded, topics: [agreement, feeds, auditReports, plugins.environment.rates],
            tls: peerTLS)
        let wiring = peers
        policy = PolicyEngine(
            set: plugins.set, directory: plugins.directory, environment: plugins.environment,
            node: node, sharedFeeds: feeds, auditReports: auditReports, logger: logger, fatal: fatal)
        try SinkNumbers.convert(in: policy.sinkDirectory)
        try policy.start()
        reloader = Reloader(policy, loaded, logger: logger, bus: node.bus) { agreement.changed($0) }
        sharedPlugins = SharedPlugins(policy, node, logger: logger, runTests: Self.runTests) {
            agreement.changed($0)
        }
        sharedPlugins.start()
        for mistake in policy.mistakes {
            // Meaning: A plugin that was already in force runs, but a part of its policy has no effect.
            // See the [runbook](runbook.md#a-binding-has-a-mistake).
            logger.warning("a binding has a mistake", metadata: ["reason": "\(mistake)"])
        }
        let pool = MemoryPool { [budget = options.memory, store = node.store] in
            budget.pool(indexBytesInUse: store.indexBytesInUse)
        }
        var serving = APIOptions(settings, options.memory)
        serving.signedTokens = try SignedTokens(loaded)
        settingsReporter = SettingsReporter(memberSettings.current.inUse, node.bus, logger: logger)
        let api = SharedServices(
            node: node, options: serving, policy: policy, peers: { wiring.counters }, agreement: agreement,
            fatal: fatal)
        metrics = api.metrics
        metrics.register(output)
        metrics.register(TLSMetrics(clients: tls, peers: peerTLS))
        modules = try ModuleHost(
            Program.modules,
            MemberHandle(
                settings: memberSettings, api: api, peers: peers, logger: logger, loggedProblems: loggedProblems,
                files: files,
                checks: Program.modules.flatMap { $0.checks }))
        server = try APIServer(
            api, extensions: modules.modules, configuration: RPCServerConfiguration(settings, pool), loopCount: loops,
            admin: reloader.administration(beside: sharedPlugins), logger: logger)
        followSettings(serving)
        peers.serveQueries(modules.queryHandler)
        survey = PeerSurvey(node, settings, tls: peerTLS, peers: peers)
        try survey?.askBeforeServing(settings)
        node.start(
            sinks: server.sinks, peers: peers, loops: TurnLoops(clients: server.onlyLoop, peers: peers.turns),
            pluginsChanged: sharedPlugins.follow, observer: policy.record,
            evicted: { [evicted] reason in evicted.leave(reason, logger) })
        modules.start()
        failure.stage.withLock { [modules] in $0 = .started(modules) }
        waitUntilServable()
        try listen()
    }

    /// Hands each change of the settings to the parts that use them.
    private func followSettings(_ options: APIOptions) {
        memberSettings.follow { [node, server] settings in
            node.setStoragePolicy(StoragePolicy(settings))
            node.setLeaderPriority(settings.leaderPriority)
            options.setLimits(settings)
            server.setWeights(
                ClientWeights(settings), prefixes: FairnessSection.weights(settings.fairness.prefixWeights))
        }
        settingsReporter.report(memberSettings.current)
    }

    private func waitUntilServable() {
        if node.isSoleVoter, !node.waitUntilReady(seconds: 60) {
            logger.warning("still applying the log; requests will wait")
        }
        // As in etcd, the port opens when the member list contains this member's client URLs. A member that cannot
        // publish itself yet opens the port anyway, because it can serve requests that need no quorum.
        let isOut = { [evicted, node] in evicted.reason != nil || node.status.serving == .otherLineage }
        if !node.waitUntilPublished(seconds: 5, unless: isOut), !isOut() {
            logger.warning("this member is not published yet; without a quorum it only serves serializable reads")
        }
        // A member that was down first learns the cluster's current plugins.
        hasCaughtUp = node.isSoleVoter || (!isOut() && server.waitUntilCaughtUp(seconds: 3))
        if !hasCaughtUp, !isOut() {
            logger.warning("no leader yet; serializable reads are evaluated by the plugins that this member knows")
        }
        if !sharedPlugins.waitUntilLoaded(seconds: 30) {
            logger.warning("the plugins of the cluster are not loaded yet; requests will wait")
        }
    }

    private func listen() throws {
        let settings = loaded.configuration
        let clients = server.rpc
        try Listeners.serve(on: "clients.listen", settings.clients.listen, of: loaded, clients, tls)
        try Listeners.serve(on: "clients.listen-http", settings.clients.listenHTTP, of: loaded, clients, tls)
        try Listeners.serveAdminSocket(of: loaded, clients)
        if !settings.metrics.listen.isEmpty {
            let scrapers = try server.makeMetricsServer()
            try Listeners.serve(on: "metrics.listen", settings.metrics.listen, of: loaded, scrapers, tls)
        }
        modules.startServing()
        if node.status.serving == .awaitingMigration {
            logger.info("this member serves no clients until `moonctl migrate --cut-over` has finished")
        }
    }

    var clusterID: UInt64 { node.clusterID }

    /// Whether `takeOverAddresses` has work left.
    var awaitsAddresses: Bool { !takeOver.isEmpty }

    /// Opens those addresses of `clients.take-over` that are free. Until the member serves clients it leaves them alone,
    /// because etcd may only be restarting.
    func takeOverAddresses() {
        guard awaitsAddresses, node.status.serving == .yes else { return }
        defer { hasReportedTakeOver = true }
        takeOver.removeAll { url in
            do {
                try Listeners.serve(on: "clients.take-over", [url], of: loaded, server.rpc, tls)
                logger.info("took over a client address", metadata: ["url": "\(url)"])
                return true
            } catch {
                if !hasReportedTakeOver {
                    logger.info("waiting for a client address", metadata: ["reason": "\(error)"])
                }
                return false
            }
        }
    }

    /// Applies what has changed in the configuration file, in the volumes of plugins and in the other inputs.
    func follow(_ watch: inout ConfigurationWatch) {
        watch.update()
        membership.follow(watch, self)
        if fileLoadCount != watch.loadCount { takeFile(from: watch, isSignalled: false) }
        settingsReporter.report(memberSettings.current)
        survey?.repeatIfNeeded(memberSettings.configuration)
        reloader.followVolumes()
        reloader.followSecrets()
        inputs.poll()
        users?.follow { server.waitUntilCaughtUp(seconds: 1) }
        files.usersDifference.withLock { $0 = users?.difference }
    }

    /// Without a signal the file may be half written, so it must not change what the member stores or deletes.
    private func takeFile(from watch: ConfigurationWatch, isSignalled: Bool) {
        fileLoadCount = watch.loadCount
        let before = memberSettings.current.own.configuration.texts
        memberSettings.update { state in
            state.latest = watch.latest
            state.fileProblem = watch.error.map {
                "The file is invalid, so the settings stay and a restart would fail: \($0)."
            }
            if isSignalled, watch.error == nil { state.own.reload(from: watch.latest) }
            membership.amend(&state)
        }
        let changes = memberSettings.current.own.configuration.texts.filter { before[$0.key] != $0.value }
            .map { "\($0.key): \(before[$0.key] ?? "unset") -> \($0.value)" }
        if !changes.isEmpty { policy.recordSettings(changes.sorted(), isSignalled ? "SIGHUP" : "file") }
    }

    var hasLeader: Bool { peers.lookup().hasLeader }

    /// Why this member no longer belongs to its cluster; nil when it does.
    var eviction: String? { evicted.reason }

    /// Whether the member can serve every request now. Blocks for up to a second.
    func checkReadiness() -> Bool {
        guard evicted.reason == nil, node.status.hasLeader, node.status.isPublished.load(ordering: .acquiring),
            node.status.serving == .yes, metrics.readinessProblem == nil
        else { return false }
        // A learner among wanted members will soon be a voter, and serves clients only then.
        if loaded.configuration.wantedMembers != nil, node.status.isLearner.load(ordering: .relaxed) { return false }
        if !hasCaughtUp { hasCaughtUp = server.waitUntilCaughtUp(seconds: 1) }
        return hasCaughtUp && sharedPlugins.waitUntilLoaded(seconds: 0)
    }

    /// From now on the log reports elections and lost peers, which are normal during a start.
    func endStart() { eventLogger.started(as: node.memberID) }

    /// Logs one line that summarizes the start.
    func announce() {
        let settings = loaded.configuration
        let leader = MemberID(node.status.leader.load(ordering: .relaxed))
        // Meaning: The member has a leader, has caught up, and serves all requests.
        logger.info(
            "ready",
            metadata: [
                // Test rigs and start scripts wait for these words of etcd.
                "status": "SERVING", "state": "ready to serve client requests",
                "version": "\(ProductVersion.moonraft)", "api": "\(ProductVersion.server)",
                "name": "\(settings.member.name)",
                "member": "\(node.memberID)",
                "cluster": "\(node.clusterID.hexadecimal)",
                "history": "\((peers.lineage?.id ?? 0).hexadecimal)",
                "parent-history": "\(peers.lineage?.ancestors.first.map { $0.hexadecimal } ?? "none")",
                "leader": "\(leader)",
                "term": "\(node.status.term.load(ordering: .relaxed))",
                "clients": "\(settings.clients.listen.map(\.description).joined(separator: ","))",
                "data": "\(settings.member.dataDirectory)",
                "revision": "\(node.store.currentRevision)",
                "replayed": "\(node.replayedEntries)",
                "index": node.usesSavedIndex ? "saved" : "rebuilt",
                "plugins": "\(plugins.set.plugins.map { "\($0.id):\($0.mode.rawValue)" }.joined(separator: ","))",
            ])
        for line in [EtcdLogLine.published, .capabilitiesEnabled] { eventLogger.report(.etcdLine(line)) }
    }

    /// Loads the settings and the plugins from the file again. If anything is wrong, the old ones stay.
    func reload(_ watch: inout ConfigurationWatch) {
        watch.reload()
        membership.follow(watch, self)
        takeFile(from: watch, isSignalled: true)
        let hasReported = settingsReporter.report(memberSettings.current, repeats: true)
        if reloader.hasBindings {
            _ = reloader.reload("SIGHUP")
        } else if !hasReported {
            logger.warning("nothing to reload: no plugin is bound, and no setting has changed")
        }
    }

    private static func runTests(of package: PluginPackage, beside others: [PluginPackage], in directory: String) throws
        -> String?
    {
        try PluginTestRunner.firstFailure(
            of: package, beside: others, in: directory, extensions: Program.pluginExtensions)
    }

    private static func log(_ entry: PluginLogEntry, to logger: Logger) {
        let level: Logger.Level
        switch entry.level {
        case .debug: level = .debug
        case .info: level = .info
        case .warning: level = .warning
        case .error: level = .error
        }
        var metadata: Logger.Metadata = ["plugin": "\(entry.plugin)"]
        for field in entry.fields { metadata[field.name] = "\(field.value)" }
        logger.log(level: level, "\(entry.message)", metadata: metadata)
    }

    /// Closes connections gracefully, then stops the node. Afterwards everything applied is durable.
    ///
    /// - Returns: what the data directory holds; nil if it is damaged.
    func stop(because cause: String) throws -> LineageSummary? {
        modules.processEnds(.shutdownBegins(cause: cause, isEvicted: eviction != nil))
        auditReports.leave()
        try server.drain()
        modules.stop()
        tls?.stop()
        let lineage = node.stop()
        survey = nil
        peers.close()
        peerTLS.stop()
        sharedPlugins.stop()
        hasClosedSinks = policy.stop()
        try server.stop()
        modules.processEnds(.shutDown)
        return lineage
    }

    /// After ``stop()``: gives the receivers time to take what waits in the outboxes. A signal to stop ends the wait.
    func drainOutboxes(_ signals: SignalWaiter) {
        guard hasClosedSinks else { return }
        for provider in policy.sinkProviders {
            provider.drain(isRemoved: eviction != nil) { !signals.isAskedToStop(within: $0) }
        }
    }
}

/// The first reason why the member must stop. Another thread sets it, and wakes the main thread.
private final class Eviction: Sendable {
    private let text = Mutex<String?>(nil)
    var reason: String? { text.withLock { $0 } }

    func leave(_ reason: String, _ logger: Logger) {
        let isFirst = text.withLock { text -> Bool in
            defer { text = text ?? reason }
            return text == nil
        }
        guard isFirst else { return }
        logger.error("\(reason)")
        kill(getpid(), SignalWaiter.wakeUp)
    }
}

extension LogOutput: StatusSource {}

private struct TLSMetrics: StatusSource {
    let clients: ClientTLS?
    let peers: PeerTLS

    func writeMetrics(to out: inout Exposition) {
        let own = clients.map { [$0.credentials] } ?? []
        CertificateMetrics.write([(TLSUse.client.rawValue, own), (TLSUse.peer.rawValue, peers.credentials)], to: &out)
        clients?.writeMetrics(to: &out)
    }
}
