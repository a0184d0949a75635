import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftTOML
import Synchronization

/// Evaluates past requests against a policy, without a node and without side effects (`plugin replay` and
/// `plugin scan`).
package final class PolicyTrial {
    /// What the policy would do to one request.
    package struct Finding: Sendable, Equatable {
        package enum Kind: String, Sendable, CaseIterable { case refused, failed, changed, warned }

        package var verdict: Kind
        package var plugin: String
        package var hook = ""
        package var text: String
    }

    private let set: PluginSet
    private let chain: HookChain
    private let clock: Clock
    private let asksAuthz: Bool
    private let store: EvaluatingStore
    package private(set) var totals = TrialTotals()
    /// The ids and locations of the bindings in use. Empty if the configuration has none, so the defaults apply.
    package let usedBindings: [String]
    /// The ids under which the policy appears in audit records.
    private let ids: Set<String>
    /// Whether the verdict depends on a lease. The properties of past leases are unknown.
    private var isUndecided = false
    private var hasSetConditions = false

    /// The time of the current request, or the real one.
    private final class Clock: Sendable {
        private let time = Mutex(PluginClock.system.now())
        var now: Double { time.withLock { $0 } }
        func set(_ now: Double) { time.withLock { $0 = now } }
    }

    /// - Parameters:
    ///   - path: the package.
    ///   - bindings: `[[plugin]]` tables. Those with the package's name are used, with the package at `path` instead of
    ///     their own. Without one, the package is bound to everything.
    ///   - directory: the directory of files that the bindings name.
    ///   - asksAuthz: whether callers are known.
    ///   - store: the store that the policy reads, and that its preconditions are checked against.
    package init(
        path: String, bindings: [TOMLTable], directory: String, asksAuthz: Bool, store: EvaluatingStore,
        extensions: PluginExtensions = .init()
    ) throws(PluginError) {
        let package = try PluginPackage(directory: path)
        let manifest = try PluginManifest(package)
        guard !manifest.hooks.isDisjoint(with: [.authz, .admitMutate, .admitValidate, .scripts]) else {
            throw PluginError(file: path, message: "the plugin decides about no requests")
        }
        let clock = Clock()
        var environment = PluginEnvironment(
            configurationDirectory: directory, sinkDirectory: "", extensions: extensions)
        environment.clock = PluginClock(now: { clock.now }, monotonic: { clock.now })
        environment.openSink = { _ throws(SinkError) in throw SinkError("there are no sinks here") }
        environment.stubProvider = { _ in StubProvider(isUnderTest: false) }
        let named = try Self.bindings(of: manifest, in: bindings)
        let used = try named.isEmpty ? Self.defaultBindings(package, manifest) : named
        usedBindings = named.map { "\"\($0.id)\" at \($0.location.file):\($0.location.line)" }
        ids = Set(used.map { $0.shadowOf ?? $0.id })
        set = try PluginSet(
            bindings: used.map { $0.enforced(with: package.directory) }, directory: "", environment: environment)
        chain = HookChain(set, storeView: store)
        self.clock = clock
        self.asksAuthz = asksAuthz
        self.store = store
    }

    static func bindings(
        of manifest: PluginManifest, in tables: [TOMLTable]
    ) throws(PluginError) -> [PluginBinding] {
        do throws(ConfigurationError) {
            let named = try PluginBinding.parse(tables).filter { $0.name == manifest.name }
            let active = named.filter { $0.shadowOf == nil }
            return active.isEmpty ? named : active
        } catch {
            throw PluginError(error)
        }
    }

    static func defaultBindings(
        _ package: PluginPackage, _ manifest: PluginManifest
    ) throws(PluginError) -> [PluginBinding] {
        do throws(ConfigurationError) {
            let needs = manifest.config.filter { $0.schema.isRequired }.map(\.name)
            guard needs.isEmpty else {
                let keys = needs.joined(separator: ", ")
                throw ConfigurationError(
                    message: "\(manifest.name) needs the configuration \(keys); name a file that binds it with --config"
                )
            }
            let text = "[[plugin]]\nname = \(TOMLText.quoted(manifest.name))\n"
            let document = try TOMLDocument.parse(text: text, file: package.directory)
            return try PluginBinding.parse((document["plugin"]?.array ?? []).compactMap(\.table))
        } catch {
            throw PluginError(error)
        }
    }

    /// Whether a binding only applies to certain callers, who must then be known.
    package var asksForCallers: Bool { self.set.plugins.contains { $0.match.users != nil || $0.match.roles != nil } }
    /// Whether the policy may read the store, or has set a condition so far.
    package var usesStore: Bool { hasSetConditions || self.set.plugins.contains(where: \.readsStore) }

    /// The first step of each timer and job, as if it ran now.
    package var firstSteps: [RecordedRequest] {
        self.set.plugins.flatMap { plugin in
            let steps =
                plugin.timers.keys.sorted().map { firstStep($0, .timer, of: plugin.id) }
                + plugin.jobs.keys.sorted().map { firstStep($0, .job, of: plugin.id) }
            return steps.map { RecordedRequest($0.request, identity: $0.timerIdentity, place: "now") }
        }
    }

    private func firstStep(_ function: String, _ hook: PluginHook, of plugin: String) -> ScriptCall {
        ScriptCall(
            step: function, of: plugin,
            ScriptCall.firstState(of: hook, version: set[plugin]?.version ?? "", now: clock.now))
    }

    /// Whether later requests see the writes that the policy adds to earlier ones, in reads of single keys.
    package var assumesAddedWrites = false

    /// Runs the request hooks in their order. Returns nil if the request would pass unchanged.
    package func ask(_ recorded: RecordedRequest) -> Finding? {
        if let time = recorded.time { clock.set(time) }
        totals.requests += 1
        guard !recorded.hidesKeys else {
            totals.unknown += 1
            return nil
        }
        chain.scope.hidesValues = recorded.hidesValues
        chain.scope.hasReadHiddenValue = false
        isUndecided = false
        let finding = evaluate(recorded)
        if chain.scope.hasReadHiddenValue || isUndecided {
            totals.unknown += 1
            return nil
        }
        totals.count(
            finding,
            wasRejectedByPolicy: !recorded.rejectingPlugins.isEmpty && recorded.rejectingPlugins.isSubset(of: ids))
        return finding
    }

    /// The procedure, timer or job of this policy that a request has run. Records do not have the cursor of a timer.
    private func script(of request: PluginRequest) -> ScriptCall? {
        guard request.rpc.runsScript else { return nil }
        let call = ScriptCall(procedure: request.name, arguments: request.ops.first?.value ?? [])
        let script =
            request.rpc == .call
            ? call : firstStep(call.function, request.rpc == .job ? .job : .timer, of: call.plugin)
        return set.has(script) ? script : nil
    }

    private func evaluate(_ recorded: RecordedRequest) -> Finding? {
        var request = recorded.request
        let identity = recorded.identity
        let script = script(of: request)
        if script != nil {
            request.ops.removeAll { $0.author != nil }
            if recorded.hidesValues && request.rpc == .call { chain.scope.hasReadHiddenValue = true }
        } else {
            // The admission hooks see the script of another plugin as a transaction of its writes.
            if request.rpc.runsScript {
                request.rpc = .txn
                request.ops = Array(request.added)
            }
            // This policy adds its own writes again.
            request.ops.removeAll { $0.author.map { ids.contains($0.id) } ?? false }
        }
        let before = script == nil ? request.ops.filter { $0.kind != .leaseKey } : []
        let asksAuthz = asksAuthz && (script != nil || request.rpc == recorded.request.rpc)
        var run = PolicyRun(request, identity, through: chain, script: script, asksAuthz: asksAuthz)
        if case .wait = run.decision {
            isUndecided = true
            return nil
        }
        request = run.request
        if request.isWrite, let preconditions = run.preconditions {
            hasSetConditions = true
            run.settle(unmet: store.unmet(preconditions, by: request))
            isUndecided = run.decision.isAllowed && store.dependsOnUnknownLease(preconditions, request)
        }
        if !run.decision.isAllowed, let record = run.decidingRecord {
            return Finding(
                verdict: record.verdict == .error ? .failed : .refused, plugin: record.plugin.id,
                hook: record.hook.name, text: record.detail?.text ?? "")
        }
        if request.ops != before {
            if assumesAddedWrites, script == nil { store.assume(request.added) }
            let change = run.records.last { $0.verdict == .changed }
            return Finding(
                verdict: .changed, plugin: change?.plugin.id ?? "", hook: (change?.hook ?? .admitMutate).name,
                text: TrialText.changes(from: before, to: request.ops))
        }
        guard case .allow(let warnings) = run.decision, let first = warnings.first else { return nil }
        let parts = first.split(separator: ":", maxSplits: 1).map(String.init)
        return Finding(
            verdict: .warned, plugin: parts[0], text: parts.count > 1 ? String(parts[1].drop { $0 == " " }) : "")
    }
}

extension PluginBinding {
    /// The binding with another package and in mode `enforce`, because a trial must see each of its decisions.
    func enforced(with path: String) -> PluginBinding {
        var binding = self
        binding.path = path
        binding.digest = nil
        binding.mode = .enforce
        binding.shadowOf = nil
        // A trial writes no audit records, so it must not require any.
        for hook in PluginHook.mayOpen where hook != .audit { binding.failure[hook] = .closed }
        return binding
    }
}
