import CMoonraftLua
import MoonraftRPC

/// Runs the request hooks of one event loop, or of the worker that checks passwords. It has one VM for each binding and
/// needs no lock. Confined to its owner's thread.
///
/// For each request call ``beginRequest(hasReadIndex:)``, then the stages in the order of docs/plugins/guide.md.
/// ``records`` then has the decisions for the audit record.
package final class HookChain {
    package let set: PluginSet
    package let role: VMRole

    /// The decisions since ``beginRequest(hasReadIndex:)``, in order.
    package internal(set) var records: [DecisionRecord] = []

    /// What the hooks since ``beginRequest(hasReadIndex:)`` require.
    private var requirements: [RequestRequirements.Item] = [] {
        didSet {
            scope.earlierRequirements = requirements.count
            scope.earlierRequirementBytes = requirements.reduce(0) { $0 + $1.requirement.bytes }
        }
    }

    /// Where the next run of a chain begins. The hooks before it have allowed the request.
    var start = Position.first
    /// Where the last hook was suspended.
    private var stop = Position.first

    package let scope: HookScope
    /// The state that the first hook of a resumed request keeps from its last run.
    var resumed: HookReplay?
    private let vms: [PluginVM?]
    /// By request hook, in the order in which they run.
    let links: [[Link]]
    /// The procedures and timers, by the id of their binding.
    let scriptLinks: [String: [PluginHook: Link]]
    /// The side effects of the hooks so far, including those of earlier evaluations of the same request.
    package private(set) var sideEffects = SideEffects()
    package let clock: PluginClock
    /// Used by ``authenticate(_:)``.
    var tokens = TokenCache()
    /// When the last identity from ``authenticate(_:)`` expires for the same token and client, in seconds since 1970; 0
    /// if it must not be cached.
    package internal(set) var identityHolds = 0.0
    /// The operations as the last `admit_mutate` hook changed them, if its changes were not kept.
    var discardedOps: [PluginOp]?
    /// The identity that the last `authn` hook returned.
    var foundIdentity: PluginIdentity?

    /// A position in the hooks of a request.
    struct Position {
        static let first = Position(hook: .authz, index: 0)

        let hook: PluginHook
        let index: Int
        /// The warnings of the earlier plugins in this chain.
        var warnings: [String] = []
    }

    /// What hooks have done besides deciding. A request that is evaluated again does not repeat it.
    package struct SideEffects {
        fileprivate var byLink: [(link: Link, replay: HookReplay)] = []

        package init() {}
    }

    /// The state of a request while one of its hooks waits. Other requests use the chain in the meantime.
    package struct Suspension {
        fileprivate let position: Position
        fileprivate let requirements: [RequestRequirements.Item]
        fileprivate let reads: ReadSet?
        fileprivate let pending: PendingWrites?
        package let sideEffects: SideEffects
        package let records: [DecisionRecord]
        /// The state that the suspended hook keeps for its next run.
        package var replay: HookReplay
    }

    /// One hook of one plugin.
    final class Link {
        let plugin: LoadedPlugin
        let vm: PluginVM
        let rpcs: RPCSet
        let isOpen: Bool
        /// Used if the hook's failure policy is `open`.
        var breaker = CircuitBreaker()
        /// Other versions that evaluate the same requests first, without effect.
        let shadows: [Link]

        init(_ plugin: LoadedPlugin, _ vm: PluginVM, _ hook: PluginHook, shadows: [Link] = []) {
            self.plugin = plugin
            self.vm = vm
            self.shadows = shadows
            // A plugin without the hook is only here because of its shadows.
            rpcs = plugin.hooks.contains(hook) ? plugin.rpcs(hook) : []
            isOpen = plugin.failurePolicy(hook) == .open
        }
    }

    /// Creates the VMs. If `init` fails here, although it passed the check of the set, calls follow the failure policy
    /// and the VM is created again later.
    ///
    /// - Parameters:
    ///   - storeView: what `kv.*` reads. It is held weakly.
    ///   - isDryRun: whether the hooks must have no side effects. Their decisions are then neither counted nor logged.
    package init(
        _ set: PluginSet, role: VMRole = .request, storeView: (any PluginStoreView)? = nil, isDryRun: Bool = false
    ) {
        precondition(role != .events, "request hooks do not run in the events VM")
        self.set = set
        self.role = role
        let scope = HookScope(environment: set.environment, storeView: storeView, isDryRun: isDryRun)
        self.scope = scope
        clock = set.environment.clock
        let hooks = role == .worker ? [.authn] : PluginHook.requestHooks + HookSet.scripts.hooks
        let asked = Set(hooks.flatMap(set.chain))
        let vms = set.plugins.enumerated().map { index, plugin -> PluginVM? in
            guard asked.contains(index) || plugin.shadowOf != nil && hooks.contains(where: plugin.hooks.contains) else {
                return nil
            }
            let vm = PluginVM(plugin, role: role, scope: scope)
            do throws(PluginVM.Failure) {
                try vm.build()
            } catch {
                plugin.log(.error, "plugin VM cannot be built", [("error", error.message)])
            }
            return vm
        }
        self.vms = vms
        func makeLinks(_ hook: PluginHook) -> [Link] {
            set.chain(hook).compactMap { index in
                let plugin = set.plugins[index]
                let shadows = zip(set.plugins, vms).filter { $0.0.shadowOf == plugin.id }.compactMap { shadow, vm in
                    vm.map { Link(shadow, $0, hook) }
                }
                return vms[index].map { Link(plugin, $0, hook, shadows: shadows) }
            }
        }
        links = PluginHook.requestHooks.map(makeLinks)
        var scriptLinks: [String: [PluginHook: Link]] = [:]
        for hook in HookSet.scripts.hooks {
            for link in makeLinks(hook) where link.plugin.hooks.contains(hook) {
                scriptLinks[link.plugin.id, default: [:]][hook] = link
            }
        }
        self.scriptLinks = scriptLinks
        for link in links.joined() + scriptLinks.values.flatMap(\.values) where !link.shadows.isEmpty {
            let together = [link] + link.shadows
            let mayRunAgain = together.contains { $0.plugin.readsStore }
            for link in together { link.vm.mayRunAgain = mayRunAgain }
        }
    }

    /// Sets what `kv.*` reads, after another thread has created the VMs. It is held weakly.
    package func attach(_ storeView: any PluginStoreView) { scope.storeView = storeView }

    /// Starts a request.
    ///
    /// - Parameters:
    ///   - hasReadIndex: whether the store has every write that was acknowledged before the request arrived. If not, the
    ///     hooks run up to the first one that reads the store.
    ///   - pending: the writes that tracked reads see besides the applied ones.
    ///   - earlier: from the previous evaluation of this request.
    package func beginRequest(hasReadIndex: Bool = true, pending: PendingWrites? = nil, earlier: SideEffects? = nil) {
        if set.tracksReads { (scope.reads, scope.pending, sideEffects) = (nil, pending, earlier ?? SideEffects()) }
        scope.hasReadIndex = hasReadIndex
        resumed = nil
        start = .first
        records = []
        if !requirements.isEmpty { requirements = [] }
    }

    /// The plugins' requirements for the request; nil if they require nothing. Call it after the last hook.
    package var requestRequirements: RequestRequirements? {
        requirements.isEmpty ? nil : RequestRequirements(requirements)
    }

    /// The tracked reads of the request; nil if there are none.
    package var reads: ReadSet? { scope.reads }

    /// Returns the state of the request after a chain has returned ``Decision/wait(for:)``.
    package func suspend() -> Suspension {
        Suspension(
            position: stop, requirements: requirements, reads: scope.reads, pending: scope.pending,
            sideEffects: sideEffects, records: records, replay: scope.replay)
    }

    /// Resumes a request after its read index. The next run of the suspended chain begins with the suspended hook.
    package func resume(_ suspension: Suspension) {
        beginRequest(pending: suspension.pending, earlier: suspension.sideEffects)
        scope.reads = suspension.reads
        start = suspension.position
        requirements = suspension.requirements
        records = suspension.records
        resumed = suspension.replay
    }

    // MARK: - Chains

    /// Runs the `authz` hooks. The client gets etcd's message for a denial. The plugin's message is in ``records``.
    package func authorize(_ request: PluginRequest, _ identity: PluginIdentity) -> Decision {
        guard set.selects(request.rpc).contains(.authz) else { return .allow }
        return run(.authz, request, identity)
    }

    /// Runs the `admit_mutate` hooks, which may change the operations. If `changed` is true, the caller checks the
    /// request again before the next stage.
    package func mutate(
        _ request: inout PluginRequest, _ identity: PluginIdentity
    ) -> (decision: Decision, changed: Bool) {
        guard set.selects(request).contains(.admitMutate) else { return (.allow, false) }
        scope.isChanged = false
        defer { scope.request.ops = [] }
        let decision = run(.admitMutate, request, identity)
        if case .deny = decision { return (decision, false) }
        guard scope.isChanged else { return (decision, false) }
        request.ops = scope.request.ops
        return (decision, true)
    }

    /// Runs the `admit_validate` hooks on the final ops.
    package func validate(_ request: PluginRequest, _ identity: PluginIdentity) -> Decision {
        guard set.selects(request).contains(.admitValidate) else { return .allow }
        return run(.admitValidate, request, identity)
    }

    private func run(
        _ hook: PluginHook, _ request: PluginRequest, _ identity: PluginIdentity
    ) -> Decision {
        if hook.rawValue < start.hook.rawValue { return .allow }
        let first = hook == start.hook ? start.index : 0
        var warnings = start.warnings
        start = .first
        // The scope must not keep a large request alive.
        defer { if hook != .admitMutate { scope.request.ops = [] } }
        var isShown = false
        let chain = chain(hook)
        for position in first..<chain.count {
            let link = chain[position]
            let runs = isAsked(link, request, identity, isShown: isShown)
            guard runs || !link.shadows.isEmpty else { continue }
            if !isShown {
                scope.request = request
                scope.show(identity)
                isShown = true
            }
            let decision =
                link.shadows.isEmpty
                ? runOne(hook, link, position, &warnings)
                : runWithShadows(hook, link, position, &warnings, request, identity, runs: runs)
            if let decision { return decision }
        }
        return warnings.isEmpty ? .allow : .allow(warnings: warnings)
    }

    func chain(_ hook: PluginHook) -> [Link] { links[Int(hook.rawValue - PluginHook.authn.rawValue)] }

    /// Whether a plugin is bound to a request and its caller.
    ///
    /// - Parameter isShown: whether the scope has the request. An earlier plugin may have changed the operations there,
    ///   and the changed ones count.
    func isAsked(_ link: Link, _ request: PluginRequest, _ identity: PluginIdentity, isShown: Bool) -> Bool {
        if let script = scope.script {
            return link.plugin.hooks.contains(script.hook) && link.plugin.manifest.declares(script)
        }
        return !link.rpcs.isDisjoint(with: isShown ? scope.request.kinds : request.kinds)
            && (!link.plugin.looksAtRequests
                || link.plugin.matches(
                    isShown ? scope.request.ops : request.ops, identity, anyKey: request.touchesUnknownKeys))
    }

    /// Returns nil if the chain continues.
    func runOne(
        _ hook: PluginHook, _ link: Link, _ position: Int, _ warnings: inout [String]
    ) -> Decision? {
        let plugin = link.plugin
        let vm = link.vm
        let isOpen = link.isOpen
        scope.clearNotes()
        if isOpen && !link.breaker.allows(now: clock.monotonic()) {
            vm.counters.skipped(hook)
            note(plugin, hook, .skipped, vm: nil, text: "circuit breaker open")
            return nil
        }
        if var replay = resumed {
            replay.restart()
            scope.replay = replay
            resumed = nil
        }
        let mayChange = HookSet.writing.contains(hook)
        let before = mayChange ? scope.request.ops : []
        let changedBefore = scope.isChanged
        scope.isChanged = false
        var restores = false
        defer {
            if mayChange && restores && scope.isChanged {
                discardedOps = scope.request.ops
                scope.request.ops = before
                scope.showOps()
                scope.isChanged = changedBefore
            } else {
                scope.isChanged = scope.isChanged || changedBefore
            }
        }
        do throws(PluginVM.Failure) {
            let result = try call(hook, link)
            if case .stopped = result {
                restores = true
                stop = Position(hook: hook, index: position, warnings: warnings)
                if scope.replay.wantedLease != nil { return .wait(for: .lease) }
                return .wait(for: scope.hasReadIndex ? .appliedState : .readIndex)
            }
            if isOpen { link.breaker.succeeded() }
            guard case .rejected = result else {
                restores = plugin.mode != .enforce
                if !scope.added.isEmpty { keepAddedWrites(of: plugin, &warnings) }
                if plugin.mode != .audit && plugin.mode != .shadow && !scope.warnings.isEmpty {
                    warnings.append(contentsOf: scope.warnings.map { "\(plugin.id): \($0)" })
                }
                if !scope.requirements.isEmpty {
                    requirements += scope.requirements.map {
                        RequestRequirements.Item(requirement: $0, plugin: plugin, hook: hook, counters: vm.counters)
                    }
                }
                note(plugin, hook, mayChange && scope.isChanged ? .changed : .allow, vm: vm)
                return nil
            }
            restores = true
            if restsOnPendingWrites(plugin) { return .wait(for: .appliedState) }
            return try rejected(hook, plugin, vm, &warnings)
        } catch {
            restores = true
            if restsOnPendingWrites(plugin) { return .wait(for: .appliedState) }
            // A malformed rejection still rejects. It neither allows the request nor opens the breaker.
            let isExcused = isOpen && !error.isRejection
            if isExcused { link.breaker.failed(now: clock.monotonic()) }
            let text = scope.withoutValues("\(error.kind.name): \(error.message)")
            note(plugin, hook, .error, vm: vm, text: text)
            guard !isExcused, isBinding(hook, plugin) else {
                if plugin.mode == .warn {
                    warn("policy could not be evaluated", hook, vm, &warnings)
                }
                return nil
            }
            vm.counters.denied(hook)
            log("request rejected", plugin, hook, text)
            if hook == .authz { return .deny(.permissionDenied) }
            return .deny(RPCStatus(.failedPrecondition, "plugin \(plugin.id): \(shown(error, hook, plugin))"))
        }
    }

    private func call(_ hook: PluginHook, _ link: Link) throws(PluginVM.Failure) -> PluginVM.Return {
        guard set.tracksReads else { return try callScriptOrHook(hook, link.vm) }
        let earlier = sideEffects.byLink.firstIndex { $0.link === link }
        if let earlier, !scope.replay.hasEffects { scope.replay.repeatEffects(of: sideEffects.byLink[earlier].replay) }
        scope.tracksReads = link.plugin.trackedHooks.contains(hook) && scope.request.writesKeys
        defer {
            scope.tracksReads = false
            if let earlier {
                sideEffects.byLink[earlier].replay = scope.replay
            } else if scope.replay.hasEffects {
                sideEffects.byLink.append((link, scope.replay))
            }
        }
        return try callScriptOrHook(hook, link.vm)
    }

    private func callScriptOrHook(_ hook: PluginHook, _ vm: PluginVM) throws(PluginVM.Failure) -> PluginVM.Return {
        guard let script = scope.script else { return try vm.call(hook, MOONRAFT_HANDLE_REQ, MOONRAFT_HANDLE_ID) }
        scope.scriptResult = nil
        let data = LuaEncoder.encode(.text(script.function)) + LuaEncoder.encode(script.argument)
        let result = try vm.call(hook, hook == .procedure ? MOONRAFT_HANDLE_ID : 0, data: data)
        if case .table(let value) = result { scope.scriptResult = value.bytes }
        return result
    }

    /// Appends the writes that a hook has added. The hook itself never sees them as operations, so it cannot trigger
    /// itself.
    private func keepAddedWrites(of plugin: LoadedPlugin, _ warnings: inout [String]) {
        if plugin.mode == .warn { warnings.append("\(plugin.id): would add \(Self.writes(scope.added.count))") }
        scope.request.ops += scope.added
        scope.isChanged = true
        scope.showOps()
    }

    static func writes(_ count: Int) -> String { count == 1 ? "1 write" : "\(count) writes" }

    /// Whether a rejection or failure may be due to a write that never takes effect.
    private func restsOnPendingWrites(_ plugin: LoadedPlugin) -> Bool {
        plugin.mode == .enforce && scope.reads?.dependsOnPendingWrites == true
    }

    /// Whether a rejection or failure ends the request. A procedure or timer has no result otherwise, in any mode.
    private func isBinding(_ hook: PluginHook, _ plugin: LoadedPlugin) -> Bool {
        plugin.mode == .enforce || (HookSet.scripts.contains(hook) && plugin.mode != .shadow)
    }

    /// What the client learns about a failure. Messages of Lua can contain stored data, so only the log has them.
    private func shown(_ failure: PluginVM.Failure, _ hook: PluginHook, _ plugin: LoadedPlugin) -> String {
        let summary = scope.script.map { "\(hook.name) \($0.function) has failed" } ?? "policy could not be evaluated"
        if let refusal = scope.refusal, failure.message.contains(refusal) { return "\(summary): \(refusal)" }
        if scope.script != nil && failure.kind == .result { return "\(summary): \(failure.message)" }
        guard plugin.trackedHooks.contains(hook), failure.kind != .lua, failure.kind != .result else { return summary }
        return "\(summary): its budget of \(failure.kind.name) is spent"
    }

    private func rejected(
        _ hook: PluginHook, _ plugin: LoadedPlugin, _ vm: PluginVM, _ warnings: inout [String]
    ) throws(PluginVM.Failure) -> Decision? {
        let reason = vm.rejectionMessage.isEmpty ? "denied" : scope.withoutValues(vm.rejectionMessage)
        var code = RPCCode.invalidArgument
        if hook != .authz && !vm.rejectionCode.isEmpty {
            let name = String(decoding: vm.rejectionCode, as: UTF8.self)
            let codes = hook == .procedure ? RPCCode.ofProcedures : RPCCode.ofAdmissionHooks
            guard let known = codes.first(where: { $0.luaName == name }) else {
                throw PluginVM.Failure(
                    kind: .result, message: "\"\(name)\" is not a code that a hook may use", isRejection: true)
            }
            code = known
        }
        switch isBinding(hook, plugin) ? .enforce : plugin.mode {
        case .enforce:
            vm.counters.denied(hook)
            log("request rejected", plugin, hook, reason)
            note(plugin, hook, .deny, vm: vm, text: reason)
            if hook == .authz { return .deny(.permissionDenied) }
            return .deny(RPCStatus(code, "plugin \(plugin.id): \(reason)"))
        case .warn:
            warn(reason, hook, vm, &warnings)
            log("would deny", plugin, hook, reason)
            note(plugin, hook, .wouldDeny, vm: vm, text: reason)
            return nil
        case .audit, .off, .shadow:
            vm.counters.warned(hook)
            note(plugin, hook, .wouldDeny, vm: vm, text: reason)
            return nil
        }
    }

    private func warn(_ reason: String, _ hook: PluginHook, _ vm: PluginVM, _ warnings: inout [String]) {
        vm.counters.warned(hook)
        warnings.append("\(vm.plugin.id): \(reason)")
        if !scope.isDryRun { vm.plugin.shared.warned(reason, now: clock.monotonic()) }
    }

    private func log(_ message: String, _ plugin: LoadedPlugin, _ hook: PluginHook, _ reason: String) {
        if !scope.isDryRun { plugin.logBounded(.warning, message, scope.described(hook, reason)) }
    }

    func note(
        _ plugin: LoadedPlugin, _ hook: PluginHook, _ verdict: DecisionRecord.Verdict, vm: PluginVM?, text: String = ""
    ) {
        var detail: DecisionRecord.Detail?
        if !text.isEmpty || !scope.annotations.isEmpty {
            detail = DecisionRecord.Detail(text: text, annotations: scope.annotations)
        }
        records.append(
            DecisionRecord(
                plugin: plugin.label, hook: hook, verdict: verdict,
                microseconds: UInt32(clamping: (vm?.lastNanoseconds ?? 0) / 1000), detail: detail))
    }

    // MARK: - End

    /// Runs the `shutdown` hooks. Do not use the object afterwards.
    package func shutdown() {
        for (plugin, vm) in zip(set.plugins, vms) {
            guard let vm, plugin.hooks.contains(.shutdown) else { continue }
            _ = try? vm.call(.shutdown)
        }
    }

    /// Updates the memory gauges. Call it about once a second.
    package func reportMemory() {
        for vm in vms { vm?.reportMemory() }
    }

    /// Statistics of the last call of a plugin's VM, for the test runner.
    package func lastStatistics(_ index: Int) -> (instructions: UInt64, nanoseconds: UInt64) {
        (vms[index]?.lastInstructions ?? 0, vms[index]?.lastNanoseconds ?? 0)
    }
}
