// This member's part in the plugins that the whole cluster shares.
//
// An activation has two steps. First every member checks, tests and loads the set next to the current one, and responds
// through the log. Then one log entry activates the set, and a member that has loaded it switches in the turn that
// applies this entry. A member that was down finds the set in its state. Its clients wait until it has loaded the set.

import Glibc
import Logging
import MoonraftBase
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftStateMachine
import MoonraftThreads
import MoonraftWire
import Synchronization

/// Keeps the plugins of this member in sync with those of the cluster.
package final class SharedPlugins: Sendable {
    /// Runs the tests of a package in a scratch directory. Returns a description of their failure, or nil if none fails.
    package typealias TestRunner =
        @Sendable (_ package: PluginPackage, _ libraries: [PluginPackage], _ directory: String) throws -> String?

    private struct State {
        /// The replicated state as of the last turn.
        var cluster: PluginState
        /// The set of the pending activation, if this member has accepted it.
        var prepared: PolicyEngine.Loaded?
        /// Why the plugin thread could not switch to the active set.
        var failure: String?
        /// Why the active set could not be loaded the last time.
        var problem: String?
        var isStopping = false
    }

    private let engine: PolicyEngine
    private let node: Node
    private let logger: Logger
    private let runTests: TestRunner
    private let state: Mutex<State>
    private let wakeUps = Mailbox<Void>(capacity: 1)
    private let thread = Mutex<OwnedThread?>(nil)
    /// Called with each set that is in use, on the thread of this object.
    private let changed: @Sendable (PluginSet) -> Void

    private static let tickInterval: Duration = .seconds(1)
    /// How long a stop waits for the check of a set.
    private static let stopTimeout: Duration = .seconds(10)
    /// The delay before a set that failed to load is retried. The cause may be external, such as a missing file.
    private static let retryInterval: Duration = .seconds(5)

    /// - Parameter changed: called with each new set that is in use.
    package init(
        _ engine: PolicyEngine, _ node: Node, logger: Logger, runTests: @escaping TestRunner,
        changed: @escaping @Sendable (PluginSet) -> Void
    ) {
        self.engine = engine
        self.node = node
        self.logger = logger
        self.runTests = runTests
        self.changed = changed
        state = Mutex(State(cluster: node.status.replicated.plugins.withLock { $0 }))
    }

    /// Loads the set that was active when this member stopped, then follows the cluster.
    package func start() {
        let work = Work(self)
        engine.thread.follow(state.withLock { $0.cluster })
        state.withLock { engine.required.store($0.cluster.activation, ordering: .releasing) }
        work.round()
        let handle = OwnedThread(name: "shared-plugins") { [self, handover = Handover(work)] in
            let work = handover.value
            var items: [Void] = []
            var tried: UInt64 = 0
            while true {
                if let activation = engine.holder.current.shared?.activation,
                    exchange(&tried, with: activation) != activation
                {
                    engine.tryNewerVersions()
                }
                wakeUps.take(into: &items, deadline: Instant.now + Self.tickInterval)
                items.removeAll()
                if state.withLock({ $0.isStopping }) { return }
                work.round()
            }
        }
        thread.withLock { $0 = handle }
    }

    package func stop() {
        state.withLock { $0.isStopping = true }
        wakeUps.post(())
        // The start check of a set opens files on the disk of the sinks, which may be stalled.
        let deadline = Instant.now + Self.stopTimeout
        thread.withLock { $0 }?.join(until: { Instant.now > deadline })
    }

    /// Why this member cannot load the active set; nil if it has, or is still trying for the first time.
    package var problem: String? { state.withLock { $0.problem } }

    /// Waits until the active plugins are loaded. Returns false when they cannot be, or when that takes longer than
    /// `seconds`.
    package func waitUntilLoaded(seconds: Int) -> Bool {
        let deadline = Instant.now + .seconds(seconds)
        while (engine.holder.current.shared?.activation ?? 0) < engine.required.load(ordering: .acquiring) {
            if Instant.now > deadline || problem != nil { return false }
            usleep(1_000)
        }
        return true
    }

    /// Takes the replicated state in the turn that changed it, before that turn's responses.
    package func follow(_ cluster: PluginState) {
        engine.thread.follow(cluster)
        if let ended = cluster.outcomes.last, !ended.reason.isEmpty,
            state.withLock({ $0.cluster.outcomes.last?.id }) != ended.id
        {
            engine.thread.audit(own: engine.thread.nodeAudit.record(ofFailed: ended, cluster))
            node.bus.publish([.plugin(.failed)])
        }
        let ready = state.withLock { state -> PolicyEngine.Loaded? in
            let isNew = cluster.activation != state.cluster.activation
            state.cluster = cluster
            guard isNew else {
                if cluster.pending == nil { state.prepared = nil }
                return nil
            }
            state.failure = nil
            state.problem = nil
            engine.loadFailure.store(.none, ordering: .relaxed)
            // From here on, clients wait until the set is in use. With a prepared one that is at once.
            engine.required.store(cluster.activation, ordering: .releasing)
            defer { state.prepared = nil }
            return state.prepared?.set.shared?.activation == cluster.activation ? state.prepared : nil
        }
        if let ready { _ = adopt(ready) }
        wakeUps.post(())
    }

    /// Uses a set without waiting for the plugin thread. Returns false if the set is outdated.
    private func adopt(_ loaded: PolicyEngine.Loaded) -> Bool {
        let activation = loaded.set.shared?.activation ?? 0
        return engine.adopt(loaded) { [self] problem in
            report(on: activation) { state in
                state.failure = problem
                engine.required.store(.max, ordering: .releasing)
            }
            wakeUps.post(())
        }
    }

    /// Records how the load of an activation has ended, unless another activation has followed it.
    ///
    /// `required` and `loadFailure` of the engine change only under the lock of the state, so they always agree with it.
    private func report(on activation: UInt64, _ change: (inout State) -> Void) {
        state.withLock { state in
            if state.cluster.activation == activation { change(&state) }
        }
    }

    // MARK: The thread

    /// The work that runs outside the replica's turns. The starting thread makes the first round, and hands it over.
    private final class Work {
        private unowned let owner: SharedPlugins
        private var reported: UInt64
        private var retry: (activation: UInt64, at: Instant) = (0, .distantPast)
        /// This member's response to an activation: the reason for a rejection, or an empty string.
        private var response: (activation: UInt64, rejection: String)?
        /// Digests of packages whose tests have passed here.
        private var tested: Set<String> = []

        init(_ owner: SharedPlugins) {
            self.owner = owner
            reported = owner.engine.holder.generation
        }

        func round() {
            let (cluster, failure, problem) = owner.state.withLock { ($0.cluster, $0.failure, $0.problem) }
            catchUp(cluster, failure, problem)
            if let pending = cluster.pending { evaluate(pending, cluster) }
            let generation = owner.engine.holder.generation
            if generation != reported {
                reported = generation
                owner.changed(owner.engine.holder.current)
            }
        }

        /// Loads the active set if this member has another one.
        private func catchUp(_ cluster: PluginState, _ failure: String?, _ problem: String?) {
            let engine = owner.engine
            let own = engine.holder.current.shared?.activation ?? 0
            guard own != cluster.activation || failure != nil else { return }
            let now = Instant.now
            if cluster.activation == retry.activation, now < retry.at { return }
            do {
                if let failure, problem == nil { throw PolicyError(description: failure) }
                let shared = try SharedBindings(cluster, activation: cluster.activation, set: cluster.active)
                do {
                    try engine.reload(shared: shared, for: .activation)
                } catch  where failure == nil && engine.thread.watchdog.stall != nil {
                    // A stalled disk must stop only the requests that need an audit record.
                    guard owner.adopt(try engine.load(shared: shared)) else { return }
                }
                owner.report(on: cluster.activation) { state in
                    // The plugin thread has failed meanwhile, which the next round handles.
                    guard state.failure == failure else { return }
                    state.failure = nil
                    state.problem = nil
                    engine.required.store(cluster.activation, ordering: .releasing)
                    engine.loadFailure.store(.none, ordering: .relaxed)
                }
                retry = (0, .distantPast)
                owner.logger.info("plugins of the cluster loaded", metadata: ["set": "\(cluster.active)"])
            } catch {
                retry = (cluster.activation, now + SharedPlugins.retryInterval)
                let missing = try? SharedBindings(cluster, activation: cluster.activation, set: cluster.active)
                let deciding: HookSet = engine.holder.current.hasAuthn ? [.authn, .authz] : .authn
                let mayDecide = missing?.mayHave(anyOf: deciding) ?? true
                owner.report(on: cluster.activation) { state in
                    state.problem = "\(error)"
                    engine.loadFailure.store(
                        mayDecide ? .administratorsUnknown : .administratorsKnown, ordering: .relaxed)
                }
                // Leases still expire. Their keys must not end unreported.
                let own = engine.holder.current.keySubscriptions
                owner.node.subscribe(
                    to: own
                        + (missing?.keySubscriptions ?? []).filter { new in !own.contains { $0.plugin == new.plugin } })
                if problem == "\(error)" { return }
                owner.node.bus.publish([.plugin(.failed)])
                owner.logger.error(
                    "the plugins of the cluster cannot be loaded; requests are rejected",
                    metadata: ["set": "\(cluster.active)", "reason": "\(error)"])
            }
        }

        /// Checks the set of an activation and responds. The response is repeated until it is in the log.
        private func evaluate(_ pending: PluginActivation, _ cluster: PluginState) {
            let hasResponded = pending.agreed.contains(owner.node.memberID)
            // The member's own bindings may have changed after it accepted the activation.
            let prepared = owner.state.withLock { $0.prepared }
            let isPrepared =
                prepared.map { $0.set.shared?.activation == pending.id && !owner.engine.isOutdated($0) } ?? false
            if response?.activation != pending.id || (response?.rejection == "" && !isPrepared) {
                response = (pending.id, prepare(pending, cluster))
            } else if hasResponded {
                return
            }
            guard let response, !hasResponded || !response.rejection.isEmpty else { return }
            let command = Command.pluginVote(pending.id, by: owner.node.memberID, rejection: response.rejection)
            _ = owner.node.propose(command, waiter: nil)
        }

        /// - Returns: why this member cannot use the set; an empty string if it can.
        private func prepare(_ pending: PluginActivation, _ cluster: PluginState) -> String {
            do {
                let shared = try SharedBindings(cluster, activation: pending.id, set: pending.set)
                let loaded = try owner.engine.load(shared: shared)
                try owner.engine.checkDerivedPrefixes(of: loaded)
                // The way back to a set that has been active stays open.
                if !cluster.history.contains(pending.set) { try owner.engine.checkMistakes(of: loaded) }
                try owner.engine.tryOut(shared)
                let directory = owner.node.options.dataDirectory + "/plugin-tests"
                // These passed their tests before they became active. After an upgrade, a test that expects the old wording
                // of an error must block neither a rollback nor a set that keeps its package.
                let proven = ([cluster.active] + cluster.history).flatMap { cluster.sets[$0]?.packages ?? [] }
                tested.formUnion(proven.map(\.digest))
                for package in shared.allPackages {
                    // A new version of a library can break the plugins that require it.
                    let libraries = try shared.libraries(of: try PluginManifest(package)).map(\.package)
                    if (libraries + [package]).allSatisfy({ tested.contains($0.digest) }) { continue }
                    // The tests would create a data directory again that has gone.
                    do { try AtomicFile.createDirectory(directory) } catch { return error.message }
                    let others = shared.packages(beside: package)
                    if let failure = try owner.runTests(package, others, directory) { return failure }
                }
                tested.formUnion(shared.allPackages.map(\.digest))
                owner.state.withLock { state in
                    // The activation may have ended while this member was busy.
                    if state.cluster.pending?.id == pending.id { state.prepared = loaded }
                }
                return ""
            } catch {
                return "\(error)"
            }
        }
    }
}

extension SharedBindings {
    /// Why the active set would not load beside a member's own plugins: one line for each binding that fails, or none if the
    /// set loads. It opens no sink.
    package static func problems(
        ofActiveSet cluster: PluginState, beside own: [PluginBinding], directory: String, environment: PluginEnvironment
    ) -> [String] {
        var environment = environment
        environment.log = { _ in }
        let shared: SharedBindings
        do { shared = try SharedBindings(cluster, activation: cluster.activation, set: cluster.active) } catch {
            return ["\(error)"]
        }
        func failure(of bindings: [PluginBinding]) -> PluginError? {
            var part = shared
            part.bindings = bindings
            do { _ = try PluginSet(bindings: own, directory: directory, environment: environment, shared: part) } catch
            {
                return error
            }
            return nil
        }
        guard failure(of: shared.bindings) != nil else { return [] }
        // A load ends at its first error. Adding one binding at a time finds the others, and those that only fail together.
        var loading: [PluginBinding] = []
        var problems: [String] = []
        for binding in shared.bindings {
            if let error = failure(of: loading + [binding]) {
                problems.append("\(binding.id): \(error)")
            } else {
                loading.append(binding)
            }
        }
        return problems
    }
}

// Unpacks the cluster's plugins from the replicated state.

extension SharedBindings {
    /// - Parameter set: the number of a set in `cluster`; 0 for no plugins.
    /// - Throws: the first error in the bindings or a package.
    init(_ cluster: PluginState, activation: UInt64, set: UInt64) throws {
        guard set != 0 else {
            try self.init(activation: activation, set: 0, text: "", packages: [])
            return
        }
        guard let record = cluster.sets[set] else {
            throw PolicyError(description: "the cluster has no plugin set \(set)")
        }
        var packages: [PluginPackage] = []
        var shadows: [String: PluginPackage] = [:]
        for entry in record.packages {
            guard let bytes = cluster.packages[entry.digest]?.bytes,
                let files = try? Moonraftpb_PluginFiles(serializedBytes: bytes)
            else { throw PolicyError(description: "the package \(entry.name) cannot be unpacked") }
            let package = try PluginPackage(
                name: entry.name, files: files.files.map { (path: $0.path, bytes: [UInt8]($0.data)) })
            guard package.digest == entry.digest else {
                throw PolicyError(description: "the package \(entry.name) has the digest \(package.digest)")
            }
            if entry.shadow.isEmpty { packages.append(package) } else { shadows[entry.shadow] = package }
        }
        try self.init(activation: activation, set: set, text: record.bindings, packages: packages, shadows: shadows)
    }
}

/// A shared set keeps the code that was pushed, and that code may not know a mistake in its configuration yet. So the member
/// also tries the bindings with the newer versions in its own folder, such as the bundled plugins after an upgrade.
enum NewerVersions {
    /// What a push of these versions would reject.
    static func mistakes(in shared: SharedBindings, folder: String, _ environment: PluginEnvironment)
        -> [BindingMistake]
    {
        let newer = shared.allPackages.compactMap { stored -> PluginPackage? in
            guard let own = try? PluginPackage(directory: "\(folder)/\(stored.name)") else { return nil }
            return version(of: stored).lexicographicallyPrecedes(version(of: own)) ? own : nil
        }
        if newer.isEmpty { return [] }
        let set = try? StartCheck.run(
            own: [], directory: folder, environment: environment, shared: shared.replacing(newer))
        return set?.plugins.flatMap(\.reportedMistakes) ?? []
    }

    private static func version(of package: PluginPackage) -> [Int] {
        (try? PluginManifest(package))?.version.split(separator: ".").map { Int($0) ?? 0 } ?? []
    }
}
