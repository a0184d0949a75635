import CMoonraftLua
import MoonraftBase
import MoonraftKVCodec
import MoonraftLogging
import MoonraftPluginSinks
import MoonraftTOML
import MoonraftText
import Synchronization

/// A checked package with its binding: everything that its VMs need. It does not change while the set is loaded.
///
/// Unchecked: `hooks`, `rules`, `prefixes`, `recordPlan`, `declaredRecords`, `differences`, `derivedInSet` and `reportedMistakes` change only
/// while the set is checked, before other threads see the object. Everything else is immutable or locked.
package final class LoadedPlugin: @unchecked Sendable {
    private let owner = ThreadOwner()
    package let id: String
    /// Names the plugin in records.
    package let label: PluginLabel
    package let manifest: PluginManifest
    package let binding: PluginBinding
    package let package: PluginPackage
    package let libraries: [PluginLibrary]
    package let mode: PluginMode
    package let order: Int
    /// The id of the plugin that this one is compared with, or nil.
    package var shadowOf: String? { binding.shadowOf }
    /// Where a shadow has differed since it or its plugin last changed.
    package private(set) var differences = ShadowDifferences()
    package let match: PluginMatch
    /// The prefixes that it derives from others, in whatever mode it is.
    package let derived: [DerivedPrefix]
    /// The derived prefixes of its whole set with the ids of their plugins, for `kv.state`.
    private(set) var derivedInSet: [(plugin: String, derived: DerivedPrefix)] = []
    /// What `init` and the lint have found.
    package private(set) var reportedMistakes: [BindingMistake] = []
    private static let maxReportedMistakes = 20
    package let instructions: UInt64
    package let nanoseconds: UInt64
    package let memory: Int
    package let shared: PluginSharedState
    package let metrics: MetricRegistry
    /// Nil without the capability.
    package let state: DurableState?
    package let environment: PluginEnvironment

    /// The hooks that run: none in mode `off`, and none that `init` skipped.
    package private(set) var hooks: HookSet
    /// The hooks that `hook.skip` accepts. Only the binding decides whether a plugin checks credentials or writes
    /// records.
    static let skippable: HookSet = [.authz, .admitMutate, .admitValidate]
    /// The hooks that `hook.pure` accepts.
    static let cacheable: HookSet = [.authz, .admitValidate]
    private let openHooks: HookSet
    /// Until when a circuit breaker skips each hook, in monotonic seconds.
    let pauseEnds = Mutex([PluginHook: Double]())
    /// What the node does with the plugin's audit records without Lua; nil if the plugin thread must see them.
    private(set) var recordPlan: RecordPlan?
    /// Empty unless it leaves its records to the node.
    private(set) var declaredRecords = DeclaredRecords()
    /// The encoded configuration for `init`.
    let configuration: [UInt8]
    let configurationDigest: ConfigurationDigest
    private let values: ConfigValues
    package var secrets: [[UInt8]] { values.secrets }
    /// The numbers of the secrets that are placeholders, because only the members can read them.
    var placeholders: Set<Int> { values.placeholders }
    package var files: [ConfiguredFile] { values.files }
    package var secretFiles: [SecretFile] { values.secretFiles }
    var secretWarnings: [String] { values.warnings }
    let credentials: CredentialSources
    package let providers: [BoundProvider]
    let sources: LuaSources
    /// Empty if it is bound to all keys.
    package private(set) var prefixes: [[UInt8]]
    /// Nil until the check has loaded its code.
    package private(set) var rules: [Rule]?
    private let authzRPCs: RPCSet
    private let admissionRPCs: RPCSet
    let auditRPCs: RPCSet

    package var version: String { manifest.version }
    /// Whether its hooks may read the store.
    package let readsStore: Bool
    /// Names it in the operations that it adds. A shadow has the name of its plugin, so equal writes compare as equal.
    let author: PluginAuthor
    /// The prefixes below which it may add writes, including the derived ones.
    package var writes: [[UInt8]] { author.prefixes }
    /// The hooks that read at one revision and through pending writes, and whose reads are checked if they decide.
    let trackedHooks: HookSet
    /// The timers that run, by name.
    package var timers: [String: TimerSchedule] {
        hooks.contains(.timer) && mode != .shadow ? manifest.timers.merging(binding.timers) { $1 } : [:]
    }

    /// The jobs that can run, by name.
    package var jobs: [String: JobSchedule] {
        guard hooks.contains(.job), mode != .shadow else { return [:] }
        var jobs = manifest.jobs
        for built in derived where jobs[built.job]?.prefixes == [] {
            jobs[built.job]?.prefixes = [built.prefix] + built.sources
        }
        return jobs
    }

    /// Whether its `admit_mutate` hook sees the keys that the member deletes by itself. Only a plugin that writes can do
    /// anything about them, and they have no caller that a binding could match.
    var subscribesToEnds: Bool {
        hooks.contains(.admitMutate) && !writes.isEmpty && admissionRPCs.contains(.leaseExpire)
            && match.users == nil && match.roles == nil
    }

    /// Whether an operation has a key below the prefixes of its binding.
    package func covers(_ op: PluginOp) -> Bool {
        prefixes.isEmpty || prefixes.contains { op.touches(KeyInterval(prefix: $0)) }
    }

    /// The digests of all its code.
    var codeDigests: [String] { [package.digest] + libraries.map(\.package.digest) }

    /// Checks a binding against its package.
    ///
    /// - Parameter previous: the binding with this id in the set that is replaced. Its store, counters and sinks are
    ///   kept, and its metrics if their declarations are unchanged.
    /// - Throws: the first error with its location.
    package init(
        _ binding: PluginBinding, package: PluginPackage, manifest: PluginManifest, libraries: [PluginLibrary] = [],
        environment: PluginEnvironment,
        previous: LoadedPlugin?, secrets: [SecretFile] = []
    ) throws(PluginError) {
        id = binding.id
        label = PluginLabel(id: binding.id, version: manifest.version)
        self.binding = binding
        self.package = package
        self.manifest = manifest
        self.libraries = libraries
        self.environment = environment
        mode = binding.mode
        order = binding.order ?? manifest.priority
        do {
            var values = ConfigValues(
                directory: environment.configurationDirectory, isOnMember: environment.isOnMember,
                isConfined: binding.isShared, known: secrets)
            let config = try ConfigSchema.read(
                fields: manifest.config, reader: binding.config.map { TOMLReader($0, path: "plugin.config") },
                location: binding.config?.location ?? binding.location, into: &values)
            configuration = LuaEncoder.encode(config)
            let declared = try binding.providers.map { table throws(ConfigurationError) in
                try ProviderOptions.schema.read(table, name: "plugin.providers", into: &values)
            }
            providers = try BoundProvider.all(
                of: binding, manifest, declared: declared, values, environment, previous: previous?.providers ?? [])
            configurationDigest = ConfigurationDigest(declared.map { .array([config, $0]) } ?? config, values)
            self.values = values
            let fingerprint = configurationDigest.fingerprint(withCode: [package] + libraries.map(\.package))
            derived = try DerivedPrefix.all(of: binding, manifest, configuration: config, fingerprint: fingerprint)
        } catch {
            throw PluginError(error)
        }
        // A rule observes a change once in the cluster, unless the binding asks for each member.
        match = PluginMatch(leader: manifest.ruleHooks.contains(.onEvent) ? true : nil).overridden(by: manifest.match)
            .overridden(by: binding.match).including(derived.flatMap(\.sources))
        readsStore = manifest.capabilities.contains(.kvRead)
        author = PluginAuthor(id: binding.shadowOf ?? binding.id, prefixes: manifest.writes + derived.map(\.prefix))
        trackedHooks = mode != .enforce && mode != .shadow ? [] : manifest.tracksReads ? .tracking : .scripts
        prefixes = (match.prefixes ?? []).contains([]) ? [] : match.prefixes ?? []
        authzRPCs = (match.rpcs ?? .all).withRevocations.withScripts.intersection(.authorizable)
        admissionRPCs = (match.rpcs ?? .writes).withRevocations.intersection(.admissible)
        auditRPCs = (match.rpcs ?? .all).withRevocations.withScripts
        switch binding.mode {
        case .off: hooks = []
        // Its records and events would reach the same files a second time.
        case .shadow: hooks = manifest.hooks.intersection([.request, .scripts, .initialize, .shutdown])
        case .enforce, .warn, .audit: hooks = manifest.hooks
        }
        do {
            try Self.check(binding, manifest, match, environment.limits)
            openHooks = try Self.openHooks(binding, manifest)
            let budget = manifest.budget.overridden(by: binding.budget)
            let limits = environment.limits
            instructions = budget.instructions ?? limits.defaultInstructions
            nanoseconds = budget.nanoseconds ?? limits.defaultNanoseconds
            memory = budget.memory ?? limits.defaultMemory
            try Self.checkBudget(
                of: binding, instructions: instructions, nanoseconds: nanoseconds, memory: memory, limits)
        } catch {
            throw PluginError(error)
        }
        if let digest = binding.digest, digest != package.digest {
            throw PluginError(
                location: binding.table["digest"]?.location ?? binding.location,
                message: "plugin.digest: \(package.directory) has the digest \(package.digest)")
        }
        shared = previous?.shared ?? PluginSharedState()
        state = try manifest.capabilities.contains(.state) ? Self.state(of: binding, environment, previous) : nil
        let series = previous.flatMap { $0.metrics.declarations == manifest.metrics ? $0.metrics : nil }
        metrics = series ?? MetricRegistry(manifest.metrics, of: binding.id)
        credentials = CredentialSources(replacing: previous?.credentials)
        sources = LuaSources(package, libraries)
    }

    private static func state(
        of binding: PluginBinding, _ environment: PluginEnvironment, _ previous: LoadedPlugin?
    ) throws(PluginError) -> DurableState {
        if let kept = previous?.state { return kept }
        let file = AtomicFile(directory: environment.sinkDirectory, name: ".state-\(binding.id)")
        do {
            return try DurableState(environment.keepsState ? file : nil)
        } catch {
            throw PluginError(location: binding.location, message: error.message)
        }
    }

    private static func checkBudget(
        of binding: PluginBinding, instructions: UInt64, nanoseconds: UInt64, memory: Int, _ limits: PluginLimits
    ) throws(ConfigurationError) {
        func error(_ key: String, _ bounds: String) -> ConfigurationError {
            ConfigurationError(
                location: binding.table["budget"]?.table?[key]?.location ?? binding.location,
                message: "plugin.budget.\(key) of \"\(binding.id)\": \(bounds)")
        }
        guard instructions <= limits.maxInstructions else {
            throw error("instructions", "at most \(limits.maxInstructions)")
        }
        guard nanoseconds <= limits.maxNanoseconds else {
            throw error("time", "at most \(limits.maxNanoseconds / 1_000_000)ms")
        }
        guard (limits.minimumMemory...limits.maxMemory).contains(memory) else {
            throw error(
                "memory",
                "from \(SettingText.text(size: limits.minimumMemory)) to \(SettingText.text(size: limits.maxMemory))")
        }
    }

    private static func check(
        _ binding: PluginBinding, _ manifest: PluginManifest, _ match: PluginMatch, _ limits: PluginLimits
    ) throws(ConfigurationError) {
        let matchTable = binding.table["match"]?.table
        func place(_ key: String) -> TOMLLocation { matchTable?[key]?.location ?? binding.location }
        if let prefixes = match.prefixes, prefixes.count > limits.maxPrefixes {
            throw ConfigurationError(
                location: place("prefixes"),
                message: "plugin.match.prefixes: more than \(limits.maxPrefixes) prefixes")
        }
        if let unknown = binding.timers.keys.sorted().first(where: { manifest.timers[$0] == nil }) {
            throw ConfigurationError(
                location: binding.table["timers"]?.location ?? binding.location,
                message: "plugin.timers: \(manifest.name) has no timer \"\(unknown)\"")
        }
        if binding.table["tolerate_existing"] != nil, !manifest.ruleHooks.contains(.admitValidate) {
            throw ConfigurationError(
                location: binding.table["tolerate_existing"]?.location ?? binding.location,
                message: "plugin.tolerate_existing: \(manifest.name) has no rule.validate")
        }
        if match.rpcs != nil, !manifest.ruleHooks.isDisjoint(with: .request) {
            throw ConfigurationError(
                location: place("rpcs"), message: "plugin.match.rpcs: rules see every call that changes a key")
        }
        let admission: HookSet = [.admitMutate, .admitValidate]
        if let rpcs = match.rpcs, !manifest.hooks.isDisjoint(with: admission),
            manifest.hooks.isDisjoint(with: [.authz, .audit]),
            !rpcs.isSubset(of: .admissible)
        {
            let wrong = RPCKind.allCases.first { rpcs.contains($0) && !RPCSet.admissible.contains($0) }
            throw ConfigurationError(
                location: place("rpcs"),
                message: "plugin.match.rpcs: \(wrong.map { "\($0.name)" } ?? "") does not pass the admission hooks")
        }
    }

    private static func openHooks(
        _ binding: PluginBinding, _ manifest: PluginManifest
    ) throws(ConfigurationError) -> HookSet {
        var open = HookSet()
        for hook in PluginHook.mayOpen {
            let asked = manifest.failure[hook] ?? .closed
            let bound = binding.failure[hook] ?? asked
            if bound == .open && asked == .closed && !binding.allowsRelaxing {
                let table = binding.table["failure"]?.table
                throw ConfigurationError(
                    location: table?[hook.name]?.location ?? binding.location,
                    message: "plugin.failure.\(hook.name): the manifest says closed; set allow_relax = true to open it")
            }
            if bound == .open, manifest.ruleHooks.contains(hook) {
                throw ConfigurationError(
                    location: binding.location,
                    message:
                        "plugin.failure.\(hook.name): rules always fail closed, or an error would skip the other keys")
            }
            if bound == .open { open.insert(hook.set) }
        }
        return open
    }

    /// Removes hooks. Only the check of a set may call this.
    func skip(_ skipped: HookSet) {
        owner.assertCurrent()
        hooks.subtract(skipped)
    }

    /// Binds it to the keys of its rules, unless one of its hooks needs others. Only the check of a set may call this.
    func adopt(_ registered: [Rule]) {
        owner.assertCurrent()
        rules = registered
        let used = registered.filter { !$0.prefixes.isEmpty }
        skip(manifest.ruleHooks.subtracting(HookSet(used.map(\.kind.hook.set))))
        if used.isEmpty, !registered.isEmpty {
            report(mistake("match.prefixes", "they have no key in common with the prefixes of the plugin's rules"))
        }
        let selecting: HookSet = [.authz, .admitMutate, .admitValidate, .audit, .onEvent]
        guard !used.isEmpty, manifest.ruleHooks.isSuperset(of: manifest.hooks.intersection(selecting)) else { return }
        let all = Set(used.flatMap(\.prefixes))
        prefixes = all.contains([]) ? [] : all.sorted { $0.lexicographicallyPrecedes($1) }
    }

    /// Only the check of a set may call this.
    func report(_ mistake: BindingMistake) {
        owner.assertCurrent()
        if reportedMistakes.count < Self.maxReportedMistakes, !reportedMistakes.contains(mistake) {
            reportedMistakes.append(mistake)
        }
    }

    /// Learns what the plugins of its set derive. Only the check of a set may call this.
    func findDerivedPrefixes(among plugins: [LoadedPlugin]) {
        owner.assertCurrent()
        derivedInSet = plugins.filter { $0.shadowOf == nil && $0.mode != .off }.flatMap { plugin in
            plugin.derived.map { (plugin.id, $0) }
        }
    }

    /// Continues the comparison of an unchanged shadow. Only the check of a set may call this.
    func keepDifferences(of previous: LoadedPlugin) {
        owner.assertCurrent()
        differences = previous.differences
    }

    /// Lets event loops write the plugin's audit records. Only the check of a set may call this.
    func leaveRecords(to plan: RecordPlan) {
        owner.assertCurrent()
        // A request waits until a required record is written.
        if !needsRecord { recordPlan = plan }
    }

    /// Lets event loops decide which records the plugin ignores. Only the check of a set may call this.
    func writesRecords(as declared: DeclaredRecords) {
        owner.assertCurrent()
        declaredRecords = declared
    }

    package func failurePolicy(_ hook: PluginHook) -> FailurePolicy { openHooks.contains(hook) ? .open : .closed }

    /// - Parameter requestBytes: the size of the request's keys and values, or of the record's.
    func budget(_ hook: PluginHook, requestBytes: Int = 0) -> moonraft_budget {
        switch hook {
        case .initialize, .shutdown:
            moonraft_budget(
                instructions: instructions &* environment.limits.initializationFactor,
                nanoseconds: max(1_000_000_000, nanoseconds))
        case .onEvent:
            moonraft_budget(instructions: instructions &* environment.limits.eventFactor, nanoseconds: nanoseconds)
        default:
            moonraft_budget(
                instructions: instructions &+ environment.limits.instructionsPerByte &* UInt64(requestBytes),
                nanoseconds: nanoseconds &+ environment.limits.nanosecondsPerByte &* UInt64(requestBytes))
        }
    }

    /// What a rule gets in addition for a value that it reads.
    func budget(forBytes bytes: Int) -> moonraft_budget {
        moonraft_budget(
            instructions: environment.limits.instructionsPerByte &* UInt64(bytes),
            nanoseconds: environment.limits.nanosecondsPerByte &* UInt64(bytes))
    }

    /// No request waits for a format, so it has the budget of `init`, and more for each byte of its arguments.
    func formatBudget(bytes: Int) -> moonraft_budget {
        var budget = budget(.initialize)
        budget.instructions &+= environment.limits.instructionsPerByte &* UInt64(bytes)
        budget.nanoseconds &+= environment.limits.nanosecondsPerByte &* UInt64(bytes)
        return budget
    }

    /// The calls for which a hook runs.
    package func rpcs(_ hook: PluginHook) -> RPCSet {
        switch hook {
        case .authz: authzRPCs
        case .admitMutate, .admitValidate: admissionRPCs
        case .audit: auditRPCs
        default: []
        }
    }

    func log(_ level: PluginLogEntry.Level, _ message: String, _ fields: [(name: String, value: String)] = []) {
        environment.log(PluginLogEntry(plugin: id, level: level, message: message, fields: fields))
    }

    /// Logs something that clients can cause as often as they like.
    package func logBounded(
        _ level: PluginLogEntry.Level, _ message: String, _ fields: @autoclosure () -> [(name: String, value: String)]
    ) {
        guard let dropped = shared.takeLine(now: environment.clock.monotonic()) else { return }
        log(level, message, fields() + (dropped > 0 ? [("lines_left_out", "\(dropped)")] : []))
    }
}

// The requests and records that a binding applies to.

/// What the `match.rpcs` of a binding selects for one hook.
struct CallSelection {
    private(set) var calls: RPCSet
    /// The calls whose operations also select a transaction that contains them.
    let operations: RPCSet

    init(_ plugin: LoadedPlugin, _ hook: PluginHook) {
        calls = plugin.hooks.contains(hook) ? plugin.rpcs(hook) : []
        let guardsReads = hook == .authz && calls.contains(.range)
        operations = calls.intersection(guardsReads ? RPCSet.writes.union(RPCSet(.range)) : .writes)
        if guardsReads && !plugin.prefixes.isEmpty { calls.insert(RPCSet(.snapshot)) }
    }

    /// Whether it selects any request of this call.
    func mayContain(_ rpc: RPCKind) -> Bool { calls.contains(rpc) || (rpc == .txn && !operations.isEmpty) }

    /// Whether it selects a request on the keys of a plugin, whoever has made it.
    ///
    /// - Parameter anyKey: the request may touch keys that no operation names.
    func contains(_ request: PluginRequest, for plugin: LoadedPlugin, anyKey: Bool = false) -> Bool {
        if !calls.isDisjoint(with: request.kinds) {
            return plugin.prefixes.isEmpty || anyKey || request.rpc.reachesEveryKey
                || request.ops.contains(where: plugin.isBound)
        }
        return request.rpc == .txn
            && request.ops.contains { !operations.isDisjoint(with: $0.kind.call) && plugin.isBound(to: $0) }
    }
}

extension LoadedPlugin {
    /// Whether a request is rejected if this plugin cannot write its audit record.
    var needsRecord: Bool { mode == .enforce && failurePolicy(.audit) == .closed }

    /// A secret prefix to which it is bound, or from which it derives keys; nil if it sees secret keys at most among others.
    var followedSecretPrefix: [UInt8]? {
        let secrets = environment.secrets.prefixes
        return secrets.first { secret in prefixes.contains { $0.starts(with: secret) } }
            ?? KeyMatch.firstPrefix(of: secrets, overlapping: derived.flatMap(\.sources))
    }

    /// What a snapshot is to this plugin: a read of each of its prefixes. Empty if it is bound to all keys.
    var readsOfSnapshot: [PluginOp] {
        prefixes.map { PluginOp(kind: .range, key: $0, rangeEnd: KeyInterval(prefix: $0).rangeEnd) }
    }

    func wantsAudit(_ stage: AuditRecord.Stage, _ request: PluginRequest, _ identity: PluginIdentity) -> Bool {
        if let stages = match.stages, !stages.contains(stage) { return false }
        return CallSelection(self, .audit).contains(request, for: self) && matches(identity)
    }

    /// Whether the binding applies to an audit record.
    func wants(_ record: AuditRecord) -> Bool {
        // A summary replaces records that any binding may have wanted.
        if record.request.rpc == .summary { return true }
        guard match.stages?.contains(record.stage) ?? true || record.ignoresStages else { return false }
        let mayHaveRole = record.isRebuilt && match.roles != nil && !record.identity.user.isEmpty
        return CallSelection(self, .audit).contains(record.request, for: self)
            && (mayHaveRole || matches(record.identity))
    }

    /// Like ``wants(_:)``, but false as well if the plugin's rules give the record the level `none`.
    func uses(_ record: AuditRecord) -> Bool {
        wants(record) && declaredRecords.levels?.contains { $0.choose(record).level != .none } ?? true
    }

    /// The prefixes by which ``uses(_:)`` tells one key from another.
    var auditedPrefixes: [[UInt8]] {
        Set(prefixes + (declaredRecords.levels?.flatMap(\.prefixes) ?? [[]])).sorted {
            $0.lexicographicallyPrecedes($1)
        }
    }

    fileprivate func isBound(to op: PluginOp) -> Bool {
        prefixes.isEmpty || prefixes.contains { KeyMatch.touches(op.key, op.rangeEnd, $0) }
    }

    /// Whether the binding applies to this caller.
    func matches(_ identity: PluginIdentity) -> Bool {
        guard match.users != nil || match.roles != nil else { return true }
        if let users = match.users, !identity.user.isEmpty, users.contains(identity.user) { return true }
        if let roles = match.roles, identity.roles.contains(where: roles.contains) { return true }
        return false
    }
}
