import MoonraftBase
import MoonraftLogging
import MoonraftPluginRuntime
import MoonraftPluginSinks
import MoonraftStateMachine
import MoonraftTOML
import Synchronization

/// One plugin loaded by a test, in the real sandbox, with fake clock, store and sinks. It is the first one in its set.
final class PluginUnderTest {
    let set: PluginSet
    let loop: HookChain
    private let worker: HookChain
    private let events: EventHooks
    let store: FakeStore
    let sinks = Sinks()
    let clock: TestClock
    let log: Log
    private(set) var maxima: [PluginHook: PluginTestReport.Maximum] = [:]

    final class TestClock: Sendable {
        private let time: Mutex<(now: Double, monotonic: Double)>
        init(_ now: Double) { time = Mutex((now, 1000)) }
        var now: Double { time.withLock { $0.now } }
        var monotonic: Double { time.withLock { $0.monotonic } }
        func advance(_ seconds: Double) {
            time.withLock { time in
                time.now += seconds
                time.monotonic += max(0, seconds)
            }
        }
    }

    final class Log: Sendable {
        private let entries = Mutex([PluginLogEntry]())
        func add(_ entry: PluginLogEntry) { entries.withLock { $0.append(entry) } }
        var all: [PluginLogEntry] { entries.withLock { $0 } }
    }

    final class Sinks: Sendable {
        private let lines = Mutex([String: MemorySink.Lines]())
        let formats = Mutex([String: any BatchFormat]())
        func at(_ path: String) -> MemorySink.Lines {
            lines.withLock { lines in
                if let known = lines[path] { return known }
                let new = MemorySink.Lines()
                lines[path] = new
                return new
            }
        }
    }

    /// Loads the package with the binding that `options` describe.
    ///
    /// - Parameter output: gets its log lines too.
    init(
        _ package: PluginPackage, options: LuaValue, seed: UInt64, extensions: PluginExtensions = .init(),
        output: Log = Log(), coverage: LineCoverage? = nil
    ) throws(PluginError) {
        let manifest = try PluginManifest(package)
        let toml = try Self.binding(manifest, package, options) + Self.companions(of: package, options["with"])
        let clock = TestClock(options["now"]?.number ?? 1_700_000_000)
        let log = Log()
        let sinks = sinks
        self.clock = clock
        store = FakeStore { clock.now }
        self.log = log
        var environment = PluginEnvironment(
            configurationDirectory: package.directory, sinkDirectory: "", extensions: extensions)
        environment.clock = PluginClock(now: { clock.now }, monotonic: { clock.monotonic })
        environment.log = {
            log.add($0)
            output.add($0)
        }
        // The warning about a slow hook depends on how busy the machine is, so a test that compares log lines would
        // fail at random.
        environment.limits.slowNanoseconds = .max
        environment.openSink = { options throws(SinkError) in
            sinks.formats.withLock { $0[options.path] = options.batchFormat }
            return try MemorySink(options: options, target: sinks.at(options.path))
        }
        if let prefixes = options["secret_prefixes"] {
            guard let items = prefixes.items, items.allSatisfy({ $0.string != nil }) else {
                throw PluginError(message: "t.plugin: secret_prefixes must be an array of strings")
            }
            environment.secrets = SecretPrefixes(items.compactMap(\.string))
        }
        environment.stubProvider = { _ in StubProvider(isUnderTest: true) }
        environment.hookPeriod = 1
        environment.seed = seed
        environment.coverage = coverage
        let bindings: [PluginBinding]
        do {
            let table = try TOMLDocument.parse(text: toml, file: "t.plugin")
            bindings = try PluginBinding.parse((table["plugin"]?.array ?? []).compactMap(\.table))
        } catch {
            throw PluginError(error)
        }
        set = try PluginSet(bindings: bindings, directory: "", environment: environment)
        if let mistake = set.plugins.flatMap(\.reportedMistakes).first { throw mistake.error }
        if let name = options["derived"] {
            guard let state = DerivedState(rawValue: name.described) else {
                throw PluginError(message: "t.plugin: derived must be \"building\", \"ready\" or \"stale\"")
            }
            store.derivedState = state
        }
        if let pairs = options["kv"]?.pairs {
            for pair in pairs {
                guard let key = pair.key.bytes, let value = pair.value.bytes else {
                    throw PluginError(message: "t.plugin: kv maps strings to strings")
                }
                store.put(key, value)
            }
        }
        for (id, value) in Self.numbered(options["leases"] ?? .null) {
            guard let id, id != 0, let lease = TestValues.lease(value) else {
                throw PluginError(message: "t.plugin: leases maps ids to { ttl =, remaining =, keys = }")
            }
            store.grant(id, lease)
        }
        loop = HookChain(set, storeView: store)
        worker = HookChain(set, role: .worker, storeView: store)
        events = try EventHooks(set, storeView: store)
    }

    /// The entries of a table with integer keys. Lua passes one with the keys 1, 2 and so on as an array.
    private static func numbered(_ table: LuaValue) -> [(Int64?, LuaValue)] {
        table.items?.enumerated().map { (Int64($0 + 1), $1) } ?? (table.pairs ?? []).map { ($0.key.integer, $0.value) }
    }

    private static let bindingValues = ["id", "mode", "order", "allow_relax", "tolerate_existing"]
    private static let bindingTables = ["config", "match", "failure", "budget"]

    /// The bindings of the option `with`.
    private static func companions(of package: PluginPackage, _ list: LuaValue?) throws(PluginError) -> String {
        guard let list else { return "" }
        let malformed = PluginError(message: "t.plugin: with is an array of bindings, such as { { name = \"quota\" } }")
        guard let items = list.items else { throw malformed }
        var toml = ""
        for item in items {
            guard let name = item["name"]?.string, let options = item.pairs?.filter({ $0.key.string != "name" }),
                options.allSatisfy({ (bindingValues + bindingTables).contains($0.key.described) })
            else { throw malformed }
            let companion = try package.sibling(name)
            toml += try binding(try PluginManifest(companion), companion, .map(options))
        }
        return toml
    }

    private static func binding(
        _ manifest: PluginManifest, _ package: PluginPackage, _ options: LuaValue
    ) throws(PluginError) -> String {
        guard let pairs = options.pairs else { throw PluginError(message: "t.plugin takes a table") }
        var toml =
            "[[plugin]]\nname = \(TOMLText.quoted(manifest.name))\npath = \(TOMLText.quoted(package.directory))\n"
        for pair in pairs {
            let key = pair.key.described
            switch key {
            case _ where bindingValues.contains(key):
                toml += "\(key) = \(LuaText.toml(pair.value) ?? "\"\"")\n"
            case "now" where pair.value.number?.isFinite != true:
                throw PluginError(message: "t.plugin: now must be seconds since 1970; time.parse converts a string")
            case "kv", "leases":
                guard pair.value.pairs != nil || (key == "leases" && pair.value.items != nil) else {
                    throw PluginError(message: "t.plugin: \(key) must be a table")
                }
            case "now", "secret_prefixes", "derived", "with": break
            case _ where bindingTables.contains(key): break
            default: throw PluginError(message: "t.plugin: unknown option \(key)")
            }
        }
        for key in bindingTables {
            guard let value = options[key] else { continue }
            guard let inner = value.pairs else { throw PluginError(message: "t.plugin: \(key) must be a table") }
            toml += "[plugin.\(key)]\n"
            for pair in inner {
                let schema = key == "config" ? manifest.config.first { $0.name == pair.key.string }?.schema : nil
                var text = LuaText.toml(pair.value, schema)
                if key == "match", let pairs = pair.value.pairs, pairs.isEmpty { text = "[]" }
                guard let text else {
                    throw PluginError(message: "t.plugin: \(key).\(pair.key.described) cannot be written as TOML")
                }
                toml += "\(TOMLText.quoted(pair.key.described)) = \(text)\n"
            }
        }
        return toml
    }

    func note(_ hook: PluginHook, _ statistics: (instructions: UInt64, nanoseconds: UInt64)) {
        let call = PluginTestReport.Maximum(instructions: statistics.instructions, nanoseconds: statistics.nanoseconds)
        maxima.merge([hook: call], uniquingKeysWith: +)
    }

    // MARK: - Hooks

    func decide(_ hook: PluginHook, _ request: LuaValue, _ identity: LuaValue) throws(HostError) -> LuaValue {
        var request = try TestValues.request(request).withPaths
        let identity = try TestValues.identity(identity)
        if hook != .authz { request.dropLeaseKeys() }
        loop.beginRequest()
        var decision: Decision
        var changed = false
        switch hook {
        case .authz: decision = loop.authorize(request, identity)
        case .admitMutate: (decision, changed) = loop.mutate(&request, identity)
        default: decision = loop.validate(request, identity)
        }
        var record = loop.records.last
        if record != nil && record?.verdict != .skipped { note(hook, loop.lastStatistics(0)) }
        let notes = record?.detail?.annotations ?? []
        if case .allow(let warnings) = decision, request.isWrite, let preconditions = loop.state.preconditions {
            let outcome = preconditions.failed(store.unmet(preconditions, by: request), request, identity)
            decision =
                outcome.denial.map(Decision.deny)
                ?? .allow(warnings: warnings + outcome.warnings)
            record = outcome.decisions.first ?? record
        }
        var pairs = Self.fields(of: decision, record, request)
        pairs.append(("annotations", .table(notes.map { ($0.name, .text($0.value)) })))
        pairs.append(("changed", .boolean(changed)))
        if hook == .admitMutate { pairs.append(("request", TestValues.table(request))) }
        return .table(pairs)
    }

    static func fields(of decision: Decision, _ record: DecisionRecord?, _ request: PluginRequest)
        -> [(String, LuaValue)]
    {
        var pairs: [(String, LuaValue)] = [("ran", .boolean(record != nil && record?.verdict != .skipped))]
        pairs.append(("added", TestValues.table(decision.isAllowed ? Array(request.added) : [])))
        switch decision {
        case .allow(let warnings):
            pairs.append(("verdict", .text("allow")))
            pairs.append(("warnings", .array(warnings.map { .text($0) })))
        case .deny(let status):
            pairs.append(("verdict", .text("deny")))
            pairs.append(("code", .text(status.code.luaName)))
            pairs.append(("text", .text(status.message)))
            pairs.append(("warnings", .array([])))
        case .wait: preconditionFailure("a test's store is never behind")
        }
        if let record {
            switch record.verdict {
            case .error:
                pairs.append(("error", .text(record.detail?.text ?? "failed")))
                pairs.append(("traceback", .array((record.detail?.traceback ?? []).map { .text($0) })))
            case .deny, .wouldDeny: pairs.append(("reason", .text(record.detail?.text ?? "")))
            case .allow, .changed, .skipped: break
            }
        }
        return pairs
    }

    func authenticate(_ credential: LuaValue, _ peer: LuaValue) throws(HostError) -> LuaValue {
        let request = try TestValues.credential(credential, peer, plugin: set.plugins[0].id)
        let owner: HookChain
        if case .password = request.credential { owner = worker } else { owner = loop }
        owner.beginRequest()
        let outcome = owner.authenticate(request)
        note(.authn, owner.lastStatistics(0))
        var pairs: [(String, LuaValue)] = []
        switch outcome {
        case .identity(let identity):
            pairs = [("verdict", .text("identity")), ("user", .text(identity.user))]
            pairs.append(("roles", .array(identity.roles.map { .text($0) })))
            if let claims = identity.claims?.table, claims != .map([]) { pairs.append(("claims", claims)) }
            if let session = identity.login?.session, !session.isEmpty { pairs.append(("session", .string(session))) }
            if identity.isExternal { pairs.append(("external", .boolean(true))) }
            if identity.isUnprivileged { pairs.append(("unprivileged", .boolean(true))) }
            if let expires = identity.expires { pairs.append(("expires", .number(expires))) }
        case .pass, .needsWorker, .needsReadIndex, .needsKeys, .needsProvider: pairs = [("verdict", .text("pass"))]
        case .deny, .unavailable: pairs = [("verdict", .text("deny"))]
        }
        if let record = owner.records.last {
            let text = record.detail?.text ?? ""
            switch record.verdict {
            case .error: pairs.append(("error", .text(text)))
            case .deny, .wouldDeny: pairs.append(("text", .text(text)))
            case .allow, .changed, .skipped: break
            }
        }
        return .table(pairs)
    }

    func audit(_ value: LuaValue) throws(HostError) -> LuaValue {
        let record = try TestValues.record(value, now: clock.now)
        let plugin = set.plugins[0]
        let before = plugin.shared.hookStatistics
        let outcome = events.audit([record]).first ?? .written
        note(.audit, events.lastStatistics(0))
        switch outcome {
        case .failed(let status): return Self.result(status.message)
        case .written:
            // A test also sees the failure of a sink that is not required.
            let after = plugin.shared.hookStatistics
            let index = Int(PluginHook.audit.rawValue) - 1
            let failed = after[index].errors != before[index].errors || after[index].denies != before[index].denies
            let sinkErrors = log.all.last {
                $0.message == "audit sink failed" || $0.message == "audit record not written"
                    || $0.message == "hook failed"
            }
            return Self.result(failed ? sinkErrors?.fields.last?.value ?? "failed" : nil)
        }
    }

    func deliver(_ batch: LuaValue) throws(HostError) -> LuaValue {
        guard let items = batch.items else { throw HostError("on_event takes an array of events") }
        var events: [HookEvent] = []
        for (i, item) in items.enumerated() { events.append(try TestValues.event(item, number: i, now: clock.now)) }
        return Self.result(problem(delivering: events))
    }

    /// Calls `rule.observe` for what a request has changed. An error of a rule fails the test.
    func observe(_ applied: ApplyResult?, by identity: PluginIdentity) throws(HostError) {
        guard set.plugins[0].manifest.ruleHooks.contains(.onEvent), let changes = applied?.events else { return }
        let batch = store.events(of: changes, by: identity, time: clock.now)
        if let problem = problem(delivering: batch) { throw HostError("rule.observe: \(problem)") }
    }

    private func problem(delivering batch: [HookEvent]) -> String? {
        let outcome = events.deliver(batch, to: 0)
        note(.onEvent, events.lastStatistics(0))
        switch outcome {
        case .taken: return nil
        case .rejected(let problem), .failed(let problem): return problem
        }
    }

    /// Any hook of the plugin thread that takes plain values.
    func run(_ hook: PluginHook, arguments: [LuaValue]) -> LuaValue {
        let problem = events.run(hook, arguments)
        note(hook, events.lastStatistics(0))
        return Self.result(problem)
    }

    func health() -> LuaValue {
        let health = events.health().first
        note(.health, events.lastStatistics(0))
        guard let health, !health.isHealthy else { return Self.result(nil) }
        return Self.result(health.text)
    }

    func shutdown() -> LuaValue {
        loop.shutdown()
        worker.shutdown()
        events.shutdown()
        return Self.result(nil)
    }

    /// The value of a series; a histogram gives its count and sum.
    func metric(_ name: String, _ labels: [String]) throws(HostError) -> [LuaValue] {
        let registry = set.plugins[0].metrics
        guard let index = registry.declarations.firstIndex(where: { $0.name == name }) else {
            throw HostError("the manifest declares no metric \(name)")
        }
        guard let value = registry.value(index, key: MetricRegistry.key(labels)) else { return [.null] }
        if registry.declarations[index].kind == .histogram {
            return [.integer(Int64(value.count)), .number(value.value)]
        }
        return [Int64(exactly: value.value).map { .integer($0) } ?? .number(value.value)]
    }

    static func result(_ problem: String?) -> LuaValue {
        .table([("ok", .boolean(problem == nil))] + (problem.map { [("error", .text($0))] } ?? []))
    }
}

/// `p:encode` and `p:judge`. Their batch is all that the plugin has written to the sink.
extension PluginUnderTest {
    /// The body and the headers.
    func encode(sink name: String) throws(HostError) -> [LuaValue] {
        let (format, batch) = try formatAndBatch(of: name)
        do {
            let payload = try format.encode(batch)
            return [.string(payload.body), .table(payload.headers.map { ($0.name, .text($0.value)) })]
        } catch {
            throw HostError(error.message)
        }
    }

    /// The verdicts and the reasons, or nil if the status decides.
    func judge(sink name: String, _ response: LuaValue) throws(HostError) -> [LuaValue] {
        guard let status = response["status"]?.integer else { throw HostError("a response is { status =, body = }") }
        let (format, batch) = try formatAndBatch(of: name)
        do {
            let response = ReceiverResponse(status: Int(status), body: response["body"]?.bytes ?? [])
            guard let verdicts = try format.judge(response, to: batch)?.map(Self.describe) else { return [.null] }
            return [.array(verdicts.map { .text($0.name) }), .array(verdicts.map(\.reason))]
        } catch {
            throw HostError(error.message)
        }
    }

    private static func describe(_ verdict: RecordVerdict) -> (name: String, reason: LuaValue) {
        switch verdict {
        case .accepted: ("accepted", .null)
        case .retry(let reason): ("retry", .text(reason))
        case .rejected(let reason): ("rejected", .text(reason))
        case .abandoned(let reason): ("abandoned", .text(reason))
        }
    }

    private func formatAndBatch(of name: String) throws(HostError) -> (any BatchFormat, ExportBatch) {
        guard let format = sinks.formats.withLock({ $0[name] }) else {
            throw HostError("the plugin has no sink \(name) with a format in Lua")
        }
        let lines = sinks.at(name).lines
        guard !lines.isEmpty else { throw HostError("the sink \(name) has no lines; call p:audit or p:on_event first") }
        return (
            format, ExportBatch(bytes: Array((lines.joined(separator: "\n") + "\n").utf8), count: lines.count)
        )
    }
}

// The requests of a test that change its store: writes, leases, calls, timers and jobs.

extension PluginUnderTest {
    private typealias Fields = [(String, LuaValue)]

    /// `p:write`
    func write(_ request: PluginRequest, _ identity: PluginIdentity) throws(HostError) -> LuaValue {
        guard RPCSet.writes.contains(request.rpc) || [.leaseGrant, .leaseRevoke, .leaseKeepAlive].contains(request.rpc)
        else {
            throw HostError("write takes a put, delete_range, txn, lease_grant, lease_revoke or lease_keep_alive")
        }
        guard
            request.rpc != .leaseGrant
                || (request.lease != 0 && request.ttl > 0 && store.lease(request.lease) == .absent)
        else {
            throw HostError("a lease_grant needs ttl, and an unused id in lease")
        }
        return .table(try execute(request, identity).fields)
    }

    /// Splits `ID/NAME`. A plain name belongs to the plugin under test.
    private func resolve(_ script: String) throws(HostError) -> (plugin: LoadedPlugin, name: String) {
        let parts = script.split(separator: "/", maxSplits: 1).map(String.init)
        guard parts.count == 2 else { return (set.plugins[0], script) }
        guard let plugin = set[parts[0]] else { throw HostError("the test has loaded no plugin \(parts[0])") }
        return (plugin, parts[1])
    }

    func call(_ name: String, _ arguments: [UInt8], _ identity: LuaValue) throws(HostError) -> LuaValue {
        let (plugin, name) = try resolve(name)
        let script = ScriptCall(procedure: "\(plugin.id)/\(name)", arguments: arguments)
        guard set.has(script) else { throw HostError("the manifest declares no procedure \(name)") }
        let (fields, run) = try execute(script.request, TestValues.identity(identity), script)
        return .table(fields + (run?.result.map { [("result", .string($0))] } ?? []))
    }

    /// Runs all steps of one run of a timer or a job. The decision is that of the last step.
    func run(_ hook: PluginHook, _ name: String, _ arguments: [UInt8] = []) throws(HostError) -> LuaValue {
        let (plugin, name) = try resolve(name)
        var state = ScriptCall.firstState(of: hook, version: plugin.version, now: clock.now)
        state.job?.arguments = arguments
        state.job?.revision = store.revision
        var findings: [LuaValue] = []
        let repairsEach = hook == .job && plugin.jobs[name]?.repairs == .each
        var misses = repairsEach ? store.missedEnds(of: plugin.id)?.recent[...] ?? [] : []
        if repairsEach, misses.isEmpty {
            throw HostError("the plugin has missed no keys; p:advance(seconds, { missed = true }) makes it")
        }
        while state.steps <= ScriptCall.maxSteps {
            let script = ScriptCall(step: name, of: plugin.id, state, missed: misses.first)
            guard set.has(script) else { throw HostError("the manifest declares no \(hook.name) \(name)") }
            let (fields, run) = try execute(script.request, script.timerIdentity, script)
            findings += (run?.findings ?? []).map { .table([("key", .string($0.key)), ("text", .text($0.text))]) }
            if run?.result == nil { _ = misses.popFirst() }
            guard let cursor = run?.result ?? (run != nil && !misses.isEmpty ? [] : nil) else {
                return .table(
                    fields + [("steps", .integer(Int64(state.steps)))]
                        + (hook == .job ? [("findings", .array(findings))] : []))
            }
            state.cursor = cursor
            state.steps += 1
        }
        throw HostError("the run has more than \(ScriptCall.maxSteps) steps")
    }

    /// Ends the leases whose time is up. Returns a decision for each one, with `lease` and `missed`.
    ///
    /// - Parameter areMissed: whether they end without the plugin.
    func expireLeases(areMissed: Bool) throws(HostError) -> LuaValue {
        let ids = set.plugins.map(\.id)
        return .array(
            try store.expiredLeases.map { lease throws(HostError) in
                let (fields, run) = areMissed ? ([], nil) : try execute(.expiry(of: lease), .member)
                // The store does not have the lease any more if the plugin's writes were applied.
                if run == nil { store.expire(lease, missedBy: ids) }
                return .table(fields + [("lease", .integer(lease)), ("missed", .boolean(run == nil))])
            })
    }

    /// Takes a request through all its hooks, and applies it to the store.
    ///
    /// - Returns: the fields of the decision, and the run if the request has succeeded.
    private func execute(_ original: PluginRequest, _ identity: PluginIdentity, _ script: ScriptCall? = nil)
        throws(HostError) -> (fields: Fields, run: PolicyRun?)
    {
        let execution = store.execute(original.withPaths, identity, script: script, through: loop)
        if let own = loop.records.last(where: { $0.pluginID == set.plugins[0].id }) {
            note(own.hook, loop.lastStatistics(0))
        }
        try observe(execution.applied, by: identity)
        let fields = Self.fields(of: execution.decision, execution.run.decidingRecord, execution.run.request)
        return (fields, execution.decision.isAllowed ? execution.run : nil)
    }
}
