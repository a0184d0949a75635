import MoonraftKVCodec
import MoonraftMetrics
import MoonraftPluginSinks
import MoonraftStateMachine
import Synchronization

/// All loaded and checked plugins of a node. Immutable and shared by the event loops. A reload replaces the whole set.
package final class PluginSet: Sendable {
    /// The packages of a running set and the secrets with which they start again.
    package struct Kept {
        let plugins: [LoadedPlugin]
        let secrets: [SecretFile]

        package init(of set: PluginSet, newSecrets: [SecretFile]) {
            plugins = set.own
            secrets = newSecrets + set.plugins.flatMap(\.secretFiles)
        }
    }

    /// All bindings in the order of the file, including those in mode `off`.
    package let plugins: [LoadedPlugin]
    package let environment: PluginEnvironment
    /// The plugins that all members share; nil before the cluster has activated any.
    package let shared: SharedBindings?
    /// Whether a plugin checks credentials.
    package let hasAuthn: Bool
    /// Where the decisions of the `authz` hooks about the keys of a lease can change; nil unless all have called `hook.lease_prefixes`.
    package let leaseBounds: KeyBounds?
    /// Whether a plugin can ask another system.
    package let hasProviders: Bool
    /// Whether a request may be evaluated again, after a conflict or the response of a provider.
    let mayEvaluateAgain: Bool
    /// What the enforced plugins derive.
    package let derivations: [Derivation]
    /// The plugins that this member binds in its own configuration. One that the shared set binds too is not in `plugins`,
    /// and runs again when a later set lacks it.
    package let own: [LoadedPlugin]

    /// All bindings by their `order` and then their id, each followed by its shadows.
    package var inOrder: [LoadedPlugin] {
        plugins.filter { $0.shadowOf == nil }.sorted { ($0.order, $0.id) < ($1.order, $1.id) }.flatMap { plugin in
            [plugin] + plugins.filter { $0.shadowOf == plugin.id }
        }
    }

    /// Indices into `plugins` by hook, in the order in which they run.
    private let chains: [[Int]]
    /// By call: the request and audit hooks that any plugin has for it.
    private let hooksByRPC: [HookSet]
    /// By call: the prefixes of the plugins bound to it, with their hooks; hooks bound to every key are in `always`.
    private let matchers: [Matcher]

    private struct Matcher: Sendable {
        var always = HookSet()
        /// The hooks for any key, except for those whose place rules take.
        var withoutRules = HookSet()
        var prefixes: [(prefix: [UInt8], hooks: HookSet)] = []
    }

    /// A set without plugins.
    package convenience init(environment: PluginEnvironment) {
        self.init(plugins: [], own: [], environment: environment, shared: nil)
    }

    /// Loads and checks every binding: package, manifest, digest, configuration, syntax, declared hooks, `init`.
    ///
    /// - Parameters:
    ///   - directory: the directory of packages without an explicit path.
    ///   - shared: the plugins of the cluster, with their packages. They are listed after the others, but `order`
    ///     determines when they run.
    ///   - previous: the set to be replaced. Bindings with the same id keep their store and metrics.
    ///   - kept: what is not read again.
    /// - Throws: the first error. Nothing outside the new set has changed then.
    package convenience init(
        bindings own: [PluginBinding], directory: String, environment: PluginEnvironment, shared: SharedBindings? = nil,
        previous: PluginSet? = nil, kept: Kept? = nil
    ) throws(PluginError) {
        let bindings = own + (shared?.bindings ?? [])
        guard bindings.count <= environment.limits.maxBindings else {
            throw PluginError(
                location: bindings.last?.location,
                message: "more than \(environment.limits.maxBindings) plugins are bound")
        }
        var packages: [String: (PluginPackage, PluginManifest)] = [:]
        var plugins: [LoadedPlugin] = []
        for binding in bindings {
            let path = binding.isShared ? "" : binding.directory(in: directory, environment)
            let old = previous?.plugins.first { $0.id == binding.id }
            let same = binding.isShared ? nil : kept?.plugins.first { $0.id == binding.id }
            var (package, manifest): (PluginPackage, PluginManifest)
            if binding.isShared, let found = shared?.package(of: binding) {
                package = found
                manifest = try PluginManifest(found)
            } else if let known = same.map({ ($0.package, $0.manifest) }) ?? packages[path] {
                (package, manifest) = known
            } else {
                do {
                    package = try PluginPackage(directory: path)
                } catch  where error.file == path {
                    let hint = binding.path == nil ? "; plugins.folder names the directory of plugins" : ""
                    throw PluginError(
                        location: binding.table["path"]?.location ?? binding.location,
                        message: "plugin \"\(binding.id)\": \(error)\(hint)")
                }
                manifest = try PluginManifest(package)
                packages[path] = (package, manifest)
            }
            if let kept = KeptPackage(binding, among: bindings, environment) {
                package = try kept.package(edited: package, running: old?.package)
                manifest = try PluginManifest(package)
            }
            guard manifest.name == binding.name else {
                throw PluginError(
                    location: binding.table["name"]?.location ?? binding.location,
                    message: "plugin.name: the package at \(path) is \"\(manifest.name)\"")
            }
            let libraries =
                if binding.isShared, let shared { try shared.libraries(of: manifest) } else if let same {
                    same.libraries
                } else {
                    try PluginLibrary.beside(package, manifest)
                }
            plugins.append(
                try LoadedPlugin(
                    binding, package: package, manifest: manifest, libraries: libraries, environment: environment,
                    previous: old, secrets: kept?.secrets ?? [])
            )
        }
        let ownPlugins = plugins.filter { !$0.binding.isShared }
        plugins = try Self.withoutMovedBindings(plugins)
        for plugin in plugins {
            plugin.findDerivedPrefixes(among: plugins)
            try PluginCheck.run(plugin)
            try plugin.checkRequiredRecords()
        }
        try Self.checkDerivedPrefixes(plugins.filter { $0.shadowOf == nil })
        try MutationOrder(plugins.filter { $0.shadowOf == nil }).checkCycles()
        try environment.checkAuditRule(plugins)
        try Self.checkShadows(plugins, previous: previous?.plugins ?? [])
        self.init(plugins: plugins, own: ownPlugins, environment: environment, shared: shared)
    }

    private init(plugins: [LoadedPlugin], own: [LoadedPlugin], environment: PluginEnvironment, shared: SharedBindings?)
    {
        self.plugins = plugins
        self.own = own
        self.shared = shared
        self.environment = environment
        chains = PluginHook.allCases.map { hook in
            let followed = Set(plugins.filter { $0.hooks.contains(hook) }.compactMap(\.shadowOf))
            let chain = plugins.indices.filter { i in
                plugins[i].shadowOf == nil && (plugins[i].hooks.contains(hook) || followed.contains(plugins[i].id))
            }
            guard hook == .admitMutate else {
                return chain.sorted { (plugins[$0].order, plugins[$0].id) < (plugins[$1].order, plugins[$1].id) }
            }
            return MutationOrder(chain.map { plugins[$0] }).sorted.compactMap { plugin in
                plugins.firstIndex { $0 === plugin }
            }
        }
        hasAuthn = !chains[Int(PluginHook.authn.rawValue) - 1].isEmpty
        let leasePrefixes = plugins.filter { $0.hooks.contains(.authz) }.map { plugin in
            plugin.credentials.leasePrefixes.withLock { $0 }.map { Array($0) + plugin.prefixes }
        }
        leaseBounds = leasePrefixes.contains(nil) ? nil : KeyBounds(prefixes: leasePrefixes.flatMap { $0 ?? [] })
        derivations = plugins.filter { $0.mode == .enforce }.flatMap(\.derivations)
        hasProviders = plugins.contains { !$0.providers.isEmpty }
        mayEvaluateAgain = hasProviders || plugins.contains { !$0.trackedHooks.isDisjoint(with: $0.hooks) }
        var hooksByRPC: [HookSet] = []
        var matchers: [Matcher] = []
        for rpc in RPCKind.allCases {
            var hooks = HookSet()
            var matcher = Matcher()
            for plugin in plugins {
                var own = HookSet()
                for hook in [PluginHook.authz, .admitMutate, .admitValidate, .audit]
                where CallSelection(plugin, hook).mayContain(rpc) {
                    own.insert(hook.set)
                }
                // An import passes `authz` as a snapshot, and is recorded under its own name.
                if rpc == .snapshot && plugin.hooks.contains(.audit) && plugin.auditRPCs.contains(.importData) {
                    own.insert(.audit)
                }
                guard !own.isEmpty else { continue }
                hooks.formUnion(own)
                matcher.withoutRules.formUnion(own.subtracting(plugin.manifest.ruleHooks))
                if plugin.prefixes.isEmpty { matcher.always.formUnion(own) }
                for prefix in plugin.prefixes { matcher.prefixes.append((prefix, own)) }
                // A client's write below a derived prefix must reach the stage that rejects it.
                if own.contains(.admitMutate) { matcher.prefixes += plugin.derived.map { ($0.prefix, .admitValidate) } }
            }
            if environment.auditRule == .any && (rpc == .txn || rpc.changesState) {
                // A write passes here even if no plugin is bound to it, because it is rejected then.
                hooks.insert(.audit)
                matcher.always.insert(.audit)
            }
            hooksByRPC.append(hooks)
            matchers.append(matcher)
        }
        self.hooksByRPC = hooksByRPC
        self.matchers = matchers
    }

    /// A plugin moves from the members' files to the shared set by being in both for a while. The shared binding then runs in
    /// place of the member's own. Both must decide alike, so that a set cannot displace what a member's operator has bound.
    private static func withoutMovedBindings(_ plugins: [LoadedPlugin]) throws(PluginError) -> [LoadedPlugin] {
        var kept: [LoadedPlugin] = []
        for plugin in plugins {
            guard !plugin.binding.isShared,
                let twin = plugins.first(where: { $0.id == plugin.id && $0.binding.isShared })
            else {
                kept.append(plugin)
                continue
            }
            // A fingerprint has too few bits of the secrets to stop somebody who searches for a match.
            guard twin.fingerprint == plugin.fingerprint, twin.codeDigests == plugin.codeDigests,
                twin.secrets == plugin.secrets, twin.timers == plugin.timers
            else {
                throw PluginError(
                    location: twin.binding.location,
                    message: "plugin.id: this member binds \"\(plugin.id)\" itself, at \(plugin.binding.location), "
                        + "with other files or settings")
            }
        }
        return kept
    }

    /// A shadow needs decisions to compare with. It must not add `authn` to a node that does not check credentials,
    /// because that would reject clients.
    private static func checkShadows(_ plugins: [LoadedPlugin], previous: [LoadedPlugin]) throws(PluginError) {
        for plugin in plugins {
            guard let id = plugin.shadowOf, let original = plugins.first(where: { $0.id == id }) else { continue }
            guard !original.manifest.hooks.isDisjoint(with: [.request, .scripts]) else {
                throw PluginError(
                    location: plugin.binding.location,
                    message: "plugin.shadow_of: \"\(id)\" decides about no requests, so there is nothing to compare")
            }
            if original.mode == .off { plugin.skip(.everything) }
            if !original.hooks.contains(.authn) { plugin.skip(.authn) }
            // Differences of other versions would mislead the operator who decides about this one.
            if let old = previous.first(where: { $0.shadowOf == id && $0.fingerprint == plugin.fingerprint }),
                previous.contains(where: { $0.fingerprint == original.fingerprint })
            {
                plugin.keepDifferences(of: old)
            }
        }
    }

    // MARK: - Selection

    package var isEmpty: Bool { plugins.isEmpty }
    package subscript(id: String) -> LoadedPlugin? { plugins.first { $0.id == id } }

    /// The keys whose end the enforced plugins must see.
    package var keySubscriptions: [KeySubscription] {
        plugins.filter { $0.mode == .enforce && $0.subscribesToEnds }.map { plugin in
            KeySubscription(plugin: plugin.id, prefixes: plugin.prefixes)
        }
    }

    /// Whether a binding has this procedure, timer or job.
    package func has(_ script: ScriptCall) -> Bool {
        plugins.contains { $0.id == script.plugin && $0.manifest.declares(script) }
    }
    /// Whether a hook that checks credentials may read the store.
    package var authnReadsStore: Bool { chain(.authn).contains { plugins[$0].readsStore } }

    /// Indices into ``plugins`` of the bindings with this hook, in the order in which they run. A binding without it is
    /// included if one of its shadows has it.
    package func chain(_ hook: PluginHook) -> [Int] { chains[Int(hook.rawValue) - 1] }

    /// The hooks that any plugin has for this call, for any key. This is a single array read.
    package func selects(_ rpc: RPCKind) -> HookSet { hooksByRPC[Int(rpc.rawValue)] }

    /// The same for a request to which plugins may have added operations.
    func selects(_ request: PluginRequest) -> HookSet {
        guard request.ops.last?.author != nil else { return selects(request.rpc) }
        return [selects(request.rpc), selects(.txn), selects(.put), selects(.deleteRange)]
    }

    /// The hooks that may run for a call on one key or range. The caller can skip all others. For a transaction, take
    /// the union over its operations.
    package func selects(_ rpc: RPCKind, key: [UInt8], rangeEnd: [UInt8]) -> HookSet {
        let hooks = hooksByRPC[Int(rpc.rawValue)]
        if hooks.isEmpty { return hooks }
        let matcher = matchers[Int(rpc.rawValue)]
        var found = matcher.always
        for entry in matcher.prefixes where !found.isSuperset(of: entry.hooks) {
            if KeyMatch.touches(key, rangeEnd, entry.prefix) { found.formUnion(entry.hooks) }
        }
        return found
    }

    /// Whether any hook may run for a call on one key or range. It copies nothing if a hook is bound to all keys.
    package func selectsAny(_ rpc: RPCKind, key: UnsafeRawBufferPointer, rangeEnd: UnsafeRawBufferPointer) -> Bool {
        if hooksByRPC[Int(rpc.rawValue)].isEmpty { return false }
        if !matchers[Int(rpc.rawValue)].always.isEmpty { return true }
        return !selects(rpc, key: Array(key), rangeEnd: Array(rangeEnd)).isEmpty
    }

    /// Whether a hook that decides about this call gets the keys of its leases. A rule needs only those that the call deletes.
    package func showsLeaseKeys(to rpc: RPCKind) -> Bool {
        let hooks = rpc == .put || rpc == .txn ? matchers[Int(rpc.rawValue)].withoutRules : selects(rpc)
        return !hooks.isDisjoint(with: [.authz, .admitMutate, .admitValidate])
    }

    /// Whether a client has the user name of a plugin's timers, for which policies make exceptions.
    package func isMistakenForTimer(_ identity: PluginIdentity) -> Bool {
        identity.source != .timer && identity.user.utf8.starts(with: ScriptCall.userPrefix.utf8)
            && self[String(identity.user.trimmingPrefix(ScriptCall.userPrefix))] != nil
    }

    /// The plugins that follow the ends of keys, and have rejected a request, have failed, or were skipped.
    package func missingSubscribers(in records: [DecisionRecord]) -> [String] {
        records.filter { $0.hook == .admitMutate && [.deny, .error, .skipped].contains($0.verdict) }.map(\.pluginID)
            .filter { self[$0]?.mode == .enforce && self[$0]?.subscribesToEnds == true }
    }

    /// Whether a plugin wants a record of this stage, and whether the request must wait for it.
    @usableFromInline package enum AuditNeed: Sendable { case none, bestEffort, required }

    /// The needs of both stages.
    package func auditNeeds(
        _ request: PluginRequest, _ identity: PluginIdentity
    ) -> (decided: AuditNeed, completed: AuditNeed) {
        (auditNeed(.decided, request, identity), auditNeed(.completed, request, identity))
    }

    /// Whether requests may have to wait until their audit record is written.
    package var holdsRequestsForRecords: Bool {
        chain(.audit).contains { plugins[$0].needsRecord && plugins[$0].match.stages?.contains(.decided) ?? true }
    }

    /// The audit plugins that need the keys of a lease before it is revoked. For the others, the result names them.
    package var auditorsOfLeaseKeys: [LoadedPlugin] {
        chain(.audit).map { plugins[$0] }.filter {
            $0.auditRPCs.contains(.leaseRevoke) && ($0.needsRecord || !$0.prefixes.isEmpty)
        }
    }

    /// The required audit plugins that make no record of a revocation, with the prefixes below which a further key would change
    /// that. A key that joins the lease there during its revocation must not end without their record.
    ///
    /// - Returns: prefixes without keys of the lease, or the empty prefix if any new key may matter.
    func requiredAuditors(unconcernedBy attached: LeaseKeys.List, of identity: PluginIdentity)
        -> [(plugin: LoadedPlugin, prefixes: [[UInt8]])]
    {
        func revocation(of keys: [[UInt8]], count: Int) -> AuditRecord {
            var request = PluginRequest(rpc: .leaseRevoke)
            request.showRevokedKeys(keys, count: count)
            return AuditRecord(
                stage: .decided, id: "", microseconds: 0, clusterID: 0, memberID: 0, request: request,
                identity: identity)
        }
        let auditors = auditorsOfLeaseKeys.filter(\.needsRecord)
        if auditors.isEmpty { return [] }
        let present = revocation(of: attached.keys, count: attached.count)
        return auditors.filter { !$0.uses(present) }.compactMap { auditor in
            let recorded = auditor.auditedPrefixes.filter { auditor.uses(revocation(of: [$0], count: 1)) }
            let hasKeys = present.request.ops.contains { op in
                recorded.contains { KeyMatch.touches(op.key, op.rangeEnd, $0) }
            }
            return recorded.isEmpty ? nil : (auditor, hasKeys ? [[]] : recorded)
        }
    }

    /// Whether every write needs a record (`plugins.audit-rule`).
    package var recordsEveryWrite: Bool { if case .any = environment.auditRule { true } else { false } }

    /// Whether it is a write that no required audit plugin records.
    package func isUnrecorded(_ request: PluginRequest, _ identity: PluginIdentity) -> Bool {
        request.isWrite && auditNeeds(request, identity).decided != .required
    }

    package func auditNeed(_ stage: AuditRecord.Stage, _ request: PluginRequest, _ identity: PluginIdentity)
        -> AuditNeed
    {
        guard selects(request).contains(.audit) else { return .none }
        var need = AuditNeed.none
        for index in chain(.audit) {
            let plugin = plugins[index]
            guard plugin.wantsAudit(stage, request, identity) else { continue }
            if plugin.needsRecord { return .required }
            need = .bestEffort
        }
        return need
    }

    // MARK: - State

    /// Writes the values that plugins keep across restarts, if they have changed.
    package func saveState() {
        for plugin in plugins {
            do throws(SinkError) {
                try plugin.state?.save()
            } catch {
                plugin.logBounded(.error, "cannot save the state of a plugin", [("error", error.message)])
            }
        }
    }
}

extension PluginBinding {
    /// The directory of the package, for a binding in a member's file.
    package func directory(in folder: String, _ environment: PluginEnvironment) -> String {
        path ?? PluginPackage.path(of: name, in: folder, or: environment.bundledDirectory)
    }
}

/// The current set, replaced atomically. Event loops compare `generation`, and create a new ``HookChain`` when it has
/// changed.
@usableFromInline package final class PluginSetHolder: Sendable {
    private let held: Mutex<PluginSet>
    /// Counts the replacements. Every request reads it, so it is not locked. It changes after the set, so a reader that
    /// sees a new number also gets the new set.
    @usableFromInline let swaps = Atomic<UInt64>(1)

    package init(_ set: PluginSet) { held = Mutex(set) }

    package var current: PluginSet { held.withLock { $0 } }
    @inlinable package var generation: UInt64 { swaps.load(ordering: .acquiring) }

    /// Replaces the set, unless `previous` is no longer the current one. The new one must be loaded.
    ///
    /// - Parameter first: runs before other threads see the new set.
    /// - Returns: whether the new set is in use.
    package func replace(_ previous: PluginSet, by new: PluginSet, first: () -> Void = {}) -> Bool {
        held.withLock { held in
            guard held === previous else { return false }
            first()
            held = new
            swaps.add(1, ordering: .releasing)
            return true
        }
    }
}

extension PluginSet {
    /// Begins the refreshes that are due. It does not block.
    package func refreshKeySets() {
        for keys in plugins.flatMap(\.credentials.keySets) { keys.refreshIfDue() }
    }

    /// Families about the key sets, with the labels `plugin` and `source`.
    func keySetMetricFamilies() -> [MetricFamily] {
        func family(_ metric: Metric, _ value: (FollowedKeys) -> Double) -> MetricFamily {
            var samples: [MetricSample] = []
            for plugin in plugins where plugin.mode != .off {
                // A binding can follow one source with different options, but a series must be unique.
                let values = Dictionary(
                    plugin.credentials.keySets.map { ($0.source.name, value($0)) }, uniquingKeysWith: min)
                samples += values.sorted { $0.key < $1.key }.map {
                    MetricSample(labels: [("plugin", plugin.id), ("source", $0.key)], value: $0.value)
                }
            }
            return MetricFamily(metric, samples: samples)
        }
        return [
            family(.pluginKeySetUp) { $0.isFailing ? 0 : 1 },
            family(.pluginKeySetExpirySeconds, \.expiry),
        ]
    }
}

extension Metric {
    package static let pluginKeySetUp = gauge(
        "moonraft_plugin_key_set_up", "0 while a key set cannot be refreshed, else 1.")
    package static let pluginKeySetExpirySeconds = gauge(
        "moonraft_plugin_key_set_expiry_seconds",
        "When a key set expires unless it is refreshed, in seconds since 1970.")
}

// Keeps secret values out of audit records when scripts handle them. A script can encode a value in any way, so nothing here
// compares bytes: whatever may have come from a secret, or may have become one, counts as secret.

extension PluginSet {
    /// Marks the values of a request that are secret because of scripts. `HookChain` has marked those that a script wrote after
    /// it had read a secret.
    package func markSecrets(in request: inout PluginRequest) {
        let secrets = environment.secrets
        if secrets.isEmpty { return }
        let addsSecret = request.added.contains { $0.kind == .put && secrets.cover($0.key) }
        for (i, op) in request.ops.enumerated() where op.kind == .put {
            if addsSecret || (op.key.starts(with: ScriptCall.keyPrefix) && mayTakeSecret(callOf: op.key)) {
                request.ops[i].isSecret = true
            }
        }
    }

    /// Whether the arguments of a call may be meant for a secret key. That matters for a call that is rejected before it
    /// writes, for example because its name is misspelled.
    private func mayTakeSecret(callOf key: [UInt8]) -> Bool {
        let name = String(decoding: key.dropFirst(ScriptCall.keyPrefix.count), as: UTF8.self)
        guard let plugin = self[ScriptCall(procedure: name, arguments: []).plugin] else { return true }
        return KeyMatch.firstPrefix(of: plugin.writes, overlapping: environment.secrets.prefixes) != nil
    }
}
