import CMoonraftLua
import MoonraftLogging
import MoonraftPluginSinks

/// The result of a `health` hook.
package struct PluginHealth: Sendable, Equatable {
    package let id: String
    package let isHealthy: Bool
    /// If a critical plugin is not healthy, the node is not ready.
    package let isCritical: Bool
    package let text: String
}

/// Runs the hooks that no request waits for, except required audit records: audit, events, metrics, health. Each
/// binding with such a hook has one VM. Confined to its owner's thread, which may block on files.
package final class EventHooks {
    package let set: PluginSet
    package let scope: HookScope
    private let vms: [PluginVM?]
    /// The plugins with an `audit` hook, in the order in which they run.
    let auditors: [Auditor]

    struct Auditor {
        let plugin: LoadedPlugin
        let vm: PluginVM

        /// Whether event loops write its records.
        var hasRecordPlan: Bool { plugin.recordPlan != nil }
    }

    /// Creates the VMs, which open their sinks. A file has only one sink, so call ``shutdown()`` on an old object
    /// first.
    ///
    /// - Parameter onSinkCapacity: called on any thread when a full sink has capacity again, see ``deliveries(_:)``.
    /// - Throws: the first plugin whose VM cannot be created, for example because its sink cannot be opened.
    package convenience init(
        _ set: PluginSet, storeView: (any PluginStoreView)? = nil, onSinkCapacity: (@Sendable () -> Void)? = nil
    ) throws(PluginError) {
        try self.init(preparing: set, onSinkCapacity: onSinkCapacity)
        try start(storeView: storeView)
    }

    /// Creates the VMs but opens no sink. So any thread can run the `init` hooks while the old object still works.
    package init(preparing set: PluginSet, onSinkCapacity: (@Sendable () -> Void)? = nil) throws(PluginError) {
        self.set = set
        let scope = HookScope(environment: set.environment, storeView: nil, onSinkCapacity: onSinkCapacity)
        self.scope = scope
        var vms: [PluginVM?] = []
        for plugin in set.plugins {
            guard !plugin.hooks.isDisjoint(with: .events) else {
                vms.append(nil)
                continue
            }
            let vm = PluginVM(plugin, role: .events, scope: scope)
            vm.functions.sinks.isStarted = false
            vm.functions.sinks.makeFormat = { LuaFormat(plugin, sink: $0) }
            do {
                try vm.build()
            } catch {
                throw Self.doesNotStart(plugin, error.message)
            }
            vms.append(vm)
        }
        self.vms = vms
        auditors = set.chain(.audit).compactMap { index in
            vms[index].map { Auditor(plugin: set.plugins[index], vm: $0) }
        }
        precondition(auditors.count <= UInt64.bitWidth, "\(auditors.count) plugins with an audit hook")
    }

    /// Opens the sinks of a prepared object. If that fails, none stays open.
    package func start(storeView: (any PluginStoreView)?) throws(PluginError) {
        scope.storeView = storeView
        for case let vm? in vms {
            do {
                try vm.functions.sinks.start()
            } catch {
                for vm in vms { vm?.close() }
                throw Self.doesNotStart(vm.plugin, error.message)
            }
        }
    }

    /// Opens the sinks of a prepared object whose set was in use before a failed reload.
    ///
    /// The cause of that failure may affect this set too, as when a log rotation has left a file with the wrong owner.
    /// Such a sink rejects its lines until it can be opened, and all other sinks keep working.
    package func resume(storeView: (any PluginStoreView)?) {
        scope.storeView = storeView
        for case let vm? in vms { vm.functions.sinks.resume() }
    }

    private static func doesNotStart(_ plugin: LoadedPlugin, _ reason: String) -> PluginError {
        PluginError(location: plugin.binding.location, message: "plugin \"\(plugin.id)\" does not start: \(reason)")
    }

    // MARK: - Events

    /// The plugins with an `on_event` hook, in order: index in the set and id of the binding. The caller keeps a
    /// position for each.
    package var subscribers: [(index: Int, id: String)] {
        self.set.chain(.onEvent).map { (index: $0, id: set.plugins[$0].id) }
    }

    /// Whether a plugin wants an event of this key.
    package func wants(_ key: UnsafeRawBufferPointer, _ index: Int) -> Bool {
        let prefixes = set.plugins[index].prefixes
        return prefixes.isEmpty || prefixes.contains { key.starts(with: $0) }
    }

    /// Whether the events of a plugin need the keys as they were before.
    package func wantsOldValues(_ index: Int) -> Bool {
        set.plugins[index].manifest.ruleHooks.contains(.onEvent) || vms[index]?.functions.changes.wantsOldValues == true
    }

    /// Delivers a batch to one plugin, without the events of keys that its prefixes exclude.
    package func deliver(_ batch: [HookEvent], to index: Int) -> FeedOutcome {
        guard set.plugins.indices.contains(index), let vm = vms[index] else { return .taken(load: 0) }
        let plugin = set.plugins[index]
        let wanted = batch.filter { event in
            event.keyValue?.key.withUnsafeBytes { wants($0, index) } ?? true
        }
        guard !wanted.isEmpty else { return .taken(load: 0) }
        if vm.leavesChanges { return deliver(wanted, vm) }
        scope.forgetIdentity()
        scope.eventValues = wanted.compactMap { $0.keyValue?.value } + wanted.compactMap { $0.old?.pair?.value }
        defer { scope.eventValues = [] }
        let hasRules = plugin.manifest.ruleHooks.contains(.onEvent)
        do throws(PluginVM.Failure) {
            let verdict =
                try hasRules
                ? observe(wanted, vm) : vm.call(.onEvent, data: LuaEncoder.encode(.array(wanted.map(shown))))
            if let problem = flush(vm) { return .rejected(problem) }
            if case .rejected = verdict {
                return .rejected(vm.rejectionMessage.isEmpty ? "refused" : scope.logged(vm.rejectionMessage))
            }
            return .taken(
                load: max(
                    Double(vm.lastInstructions) / Double(plugin.budget(.onEvent).instructions),
                    Double(vm.lastNanoseconds) / Double(plugin.nanoseconds)))
        } catch {
            if let problem = flush(vm) { return .rejected(problem) }
            if error.isBuild { return .rejected(error.message) }
            // A rule cannot be told about a gap, so the change on which it fails is never skipped.
            let problem = scope.logged(error.message)
            return hasRules && batch.count == 1 ? .rejected(problem) : .failed(problem)
        }
    }

    /// The same for a plugin that leaves its events to the node.
    private func deliver(_ events: [HookEvent], _ vm: PluginVM) -> FeedOutcome {
        do throws(PluginVM.Failure) {
            try vm.build()
            vm.counters.called(.onEvent, times: 1)
            let rejection = try vm.writeChanges(events)
            // Flush after a rejection, too. Otherwise the next batch would get the error about these lines.
            let failure = flush(vm)
            return (rejection ?? failure).map { .rejected($0) } ?? .taken(load: 0)
        } catch {
            scope.report(error, of: .onEvent, vm.plugin)
            _ = flush(vm)
            return error.isBuild ? .rejected(error.message) : .failed(error.message)
        }
    }

    private func shown(_ event: HookEvent) -> LuaValue {
        let secrets = set.environment.secrets
        return event.luaValue(hidesValue: !secrets.isEmpty && event.keyValue.map { secrets.cover($0.key) } ?? false)
    }

    /// Returns why lines cannot be written, or nil.
    private func flush(_ vm: PluginVM) -> String? {
        do throws(SinkError) {
            try vm.functions.sinks.flush()
            return nil
        } catch {
            return error.message
        }
    }

    /// The sinks of a plugin whose lines go to other systems.
    package func deliveries(_ index: Int) -> [SinkDelivery] { vms[index]?.functions.sinks.deliveries ?? [] }

    /// Syncs what a plugin has written about its events. Returns why that failed, or nil.
    package func makeDurable(_ index: Int) -> String? {
        do throws(SinkError) {
            try vms[index]?.functions.sinks.makeDurable()
            return nil
        } catch {
            return error.message
        }
    }

    // MARK: - Metrics, health, time

    /// Runs a hook in each plugin that has it, and writes out its lines. A rejection or an error is logged and counted.
    ///
    /// - Returns: the first of these problems, or nil.
    @discardableResult
    package func run(_ hook: PluginHook, _ arguments: [LuaValue] = []) -> String? {
        precondition(HookSet.events.contains(hook), "\(hook.name) does not run on the plugin thread")
        let data = arguments.flatMap(LuaEncoder.encode)
        var problems: [String?] = []
        for index in set.chain(hook) {
            guard let vm = vms[index] else { continue }
            do throws(PluginVM.Failure) {
                if case .rejected = try hook == .metricsCollect ? collect(vm, data) : vm.call(hook, data: data) {
                    vm.counters.denied(hook)
                    let reason = scope.logged(vm.rejectionMessage)
                    vm.plugin.logBounded(.error, hook.definition.rejectionLogLine, [("error", reason)])
                    problems.append(vm.rejectionMessage)
                }
            } catch {
                problems.append(error.message)
            }
            if hook.definition.writesLines { problems.append(flush(vm)) }
            vm.reportMemory()
        }
        return problems.compactMap(\.self).first
    }

    private func collect(_ vm: PluginVM, _ data: [UInt8]) throws(PluginVM.Failure) -> PluginVM.Return {
        // What `init` sets must outlast the scrape. If it fails, the call reports that.
        try? vm.build()
        var isComplete = false
        vm.functions.metrics.beginCollection()
        defer { vm.functions.metrics.endCollection(isComplete: isComplete) }
        let result = try vm.call(.metricsCollect, data: data)
        if case .accepted = result { isComplete = true }
        return result
    }

    /// Runs the `health` hooks, and logs changes.
    package func health() -> [PluginHealth] {
        set.chain(.health).map { index in
            let plugin = set.plugins[index]
            var text = ""
            var healthy = true
            do {
                if case .rejected = try vms[index]?.call(.health) {
                    healthy = false
                    text = vms[index]?.rejectionMessage ?? ""
                }
            } catch {
                healthy = false
                text = (error as? PluginVM.Failure)?.message ?? "\(error)"
            }
            if plugin.shared.note(isHealthy: healthy) {
                plugin.log(
                    healthy ? .info : .warning, healthy ? "plugin is healthy again" : "plugin is not healthy",
                    healthy ? [] : [("reason", scope.logged(text))])
            }
            return PluginHealth(id: plugin.id, isHealthy: healthy, isCritical: plugin.manifest.isCritical, text: text)
        }
    }

    /// Lets sinks rotate by age and sync by interval, and saves the state of plugins. Call it about once a second.
    package func tick() {
        for vm in vms { vm?.functions.sinks.tick() }
        set.saveState()
    }

    /// Runs the `shutdown` hooks and closes the sinks. Do not use the object afterwards.
    package func shutdown() {
        for (plugin, vm) in zip(set.plugins, vms) {
            guard let vm else { continue }
            if plugin.hooks.contains(.shutdown) { _ = try? vm.call(.shutdown) }
            vm.close()
        }
        set.saveState()
    }

    /// Statistics of the last call of a plugin's VM, for the test runner.
    package func lastStatistics(_ index: Int) -> (instructions: UInt64, nanoseconds: UInt64) {
        (vms[index]?.lastInstructions ?? 0, vms[index]?.lastNanoseconds ?? 0)
    }
}

extension EventHooks {
    /// Calls the rules of `rule.observe` for each change of a batch, until one does not accept it.
    func observe(_ events: [HookEvent], _ vm: PluginVM) throws(PluginVM.Failure) -> PluginVM.Return {
        let rules = try vm.rules(for: .onEvent).items
        let start = moonraft_monotonic_nanoseconds()
        defer { vm.lastNanoseconds = moonraft_monotonic_nanoseconds() - start }
        for gap in events where gap.type == "gap" {
            let details = gap.fields.map { "\($0.0) \($0.1.described)" }.joined(separator: ", ")
            scope.report(
                PluginVM.Failure(kind: .step, message: "rule.observe has missed revisions: \(details)"), of: .onEvent,
                vm.plugin)
        }
        // A plugin may have replaced the client's write in the same revision.
        var later: Set<[UInt8]> = []
        var revision: Int64?
        let lastWrites = events.reversed().filter { event in
            if exchange(&revision, with: event.revision) != event.revision { later.removeAll() }
            return event.keyValue.map { later.insert($0.key).inserted } ?? false
        }
        for event in lastWrites.reversed() {
            guard let pair = event.keyValue, rules.contains(where: { $0.rule.covers(pair.key) }) else { continue }
            guard let change = Self.change(of: event, pair, vm.functions.context).map(LuaEncoder.encode) else {
                continue
            }
            for (rule, function) in rules where rule.covers(pair.key) {
                let result = try vm.call(.onEvent, data: change, rule: (function, bytes: change.count))
                if case .accepted = result { continue }
                let text = "rule.observe has returned false (\(vm.reason)), so it gets the change again"
                scope.report(PluginVM.Failure(kind: .result, message: text), of: .onEvent, vm.plugin)
                return result
            }
        }
        return .accepted
    }

    /// Nil for a key that one revision has created and deleted.
    private static func change(of event: HookEvent, _ pair: PluginKeyValue, _ context: VMContext) -> LuaValue? {
        let isPut = event.type == "put"
        guard isPut || event.old != nil else { return nil }
        let isSecret = context.hides(pair.key)
        let author = [("user", event.user), ("request_id", event.requestID), ("plugin", event.author)]
        var fields: [(String, LuaValue)] = [
            ("key", .string(pair.key)), ("cause", .text(event.cause.rawValue)), ("revision", .integer(event.revision)),
            ("id", .text(event.id)),
            ("author", .table(author.compactMap { name, text in text.map { (name, .text($0)) } })),
        ]
        if isPut { fields.append(("new", HookEvent.Side.stored(pair).luaValue(hidesValue: isSecret))) }
        if let old = event.old { fields.append(("old", old.luaValue(hidesValue: isSecret))) }
        return .table(fields)
    }
}

/// Starts the plugins of a set as a dry run, alongside those in use. Loading a set does not open its sinks, and a set
/// that cannot open them must not take effect.
package enum StartCheck {
    /// - Returns: the set of the dry run, which has been shut down.
    /// - Throws: why the plugins would not start.
    @discardableResult
    package static func run(
        own: [PluginBinding], directory: String, environment: PluginEnvironment, shared: SharedBindings?,
        kept: PluginSet.Kept? = nil, log: @escaping @Sendable (PluginLogEntry) -> Void = { _ in }
    ) throws(PluginError) -> PluginSet {
        let sinks = ProbeSinks(directory: environment.isOnMember ? environment.sinkDirectory : nil)
        var environment = environment
        environment.log = log
        environment.openSink = { options throws(SinkError) in try sinks.open(options) }
        // Without the previous set, so the plugins in use do not share their metrics and stores with the trial.
        let set = try PluginSet(
            bindings: own, directory: directory, environment: environment, shared: shared, kept: kept)
        try EventHooks(set).shutdown()
        return set
    }
}
