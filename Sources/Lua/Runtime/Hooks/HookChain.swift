import CMoonraftLua
import MoonraftBase
import MoonraftStateMachine

/// Runs the request hooks of one event loop, or of the worker that checks passwords. It has one VM for each binding and
/// needs no lock. Confined to its owner's thread.
///
/// Give it the ``HookState`` of a request, and call the stages in the order of docs/plugins/hooks.md. The state then has the
/// decisions for the audit record.
package final class HookChain {
    package let set: PluginSet
    package let role: VMRole

    package let scope: HookScope
    private let vms: [PluginVM?]
    /// By request hook, in the order in which they run.
    let links: [[Link]]
    /// The procedures, timers and jobs, by the id of their binding.
    let scriptLinks: [String: [PluginHook: Link]]
    package let clock: PluginClock
    /// Used by ``authenticate(_:)``.
    var tokens = TokenCache()
    /// When the last identity from ``authenticate(_:)`` expires for the same token and client, in seconds since 1970; 0
    /// if it must not be cached.
    package internal(set) var identityHolds = 0.0
    /// The operations as the last `admit_mutate` hook changed them, if its changes were not kept.
    var discardedOps: [PluginOp]?
    /// The traceback of the failure that is being decided about.
    private var traceback: [String] = []
    /// The identity that the last `authn` hook returned.
    var foundIdentity: PluginIdentity?

    /// Of the present request.
    package var state: HookState { scope.state }
    package var records: [DecisionRecord] { state.records }

    /// One hook of one plugin.
    final class Link {
        let plugin: LoadedPlugin
        let vm: PluginVM
        let selection: CallSelection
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
            selection = CallSelection(plugin, hook)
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
            scope.build(vm)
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
        if !set.chain(.authz).isEmpty { scope.authorizes = SecondAuthorization(set, for: scope).allows }
    }

    deinit {
        // The state of the last request can hold links, whose VMs hold the scope.
        scope.state = HookState()
    }

    /// Sets what `kv.*` reads, after another thread has created the VMs. It is held weakly.
    package func attach(_ storeView: any PluginStoreView) { scope.storeView = storeView }

    /// Starts a request that is evaluated in one go.
    package func beginRequest(hasReadIndex: Bool = true, providerCalls: ProviderCalls? = nil) {
        scope.state = HookState()
        state.hasReadIndex = hasReadIndex
        state.providerCalls = providerCalls
    }

    /// Turns to a request. If it was suspended, the next run of that chain begins with the suspended hook.
    package func turn(to state: HookState) { scope.state = state }

    /// Puts the request aside after a chain has returned ``Decision/wait(for:)``. Each wait after which a hook continues
    /// includes a read index.
    package func suspend() {
        state.replay = scope.replay
        state.hasReadIndex = true
        beginRequest()
    }

    /// Makes the request depend on the keys of the lease that it ends, if an enforced plugin decides by them. Call it before
    /// the first hook.
    package func track(_ keys: LeaseKeys, endedBy request: PluginRequest, _ identity: PluginIdentity) {
        let reader = (chain(.admitMutate) + chain(.admitValidate) + chain(.authz)).first {
            $0.plugin.mode == .enforce && $0.selection.mayContain(request.rpc)
        }
        let auditors = request.isForced ? [] : set.requiredAuditors(unconcernedBy: keys.attached, of: identity)
        guard let plugin = reader?.plugin ?? auditors.first?.plugin, let store = scope.storeView else { return }
        state.reads = ReadSet(revision: store.revision)
        let prefixes = auditors.flatMap(\.prefixes)
        if reader == nil && prefixes.count <= ReadSet.maxLeasePrefixes && !prefixes.contains([]) {
            state.reads?.add(lease: request.lease, hasNoKeyBelow: prefixes, by: plugin.id)
        } else {
            state.reads?.add(lease: request.lease, keys, by: plugin.id)
        }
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
        if !set.derivations.isEmpty, let rejection = foreignWriteRejection(request) { return .deny(rejection) }
        guard set.selects(request).contains(.admitValidate) else { return .allow }
        return run(.admitValidate, request, identity)
    }

    private func run(
        _ hook: PluginHook, _ request: PluginRequest, _ identity: PluginIdentity
    ) -> Decision {
        let start = state.start
        if hook.rawValue < start.hook.rawValue { return .allow }
        let first = hook == start.hook ? start.index : 0
        var warnings = start.warnings
        state.start = .first
        // The scope must not keep a large request alive.
        defer { if hook != .admitMutate { scope.request.ops = [] } }
        var isShown = false
        let chain = chain(hook)
        for position in first..<chain.count {
            let link = chain[position]
            if request.isForced, hook != .admitMutate || !link.plugin.subscribesToEnds {
                if !isShown { scope.request = request }
                if let decision = runOnAddedWrites(hook, link, position, &warnings, identity) { return decision }
                continue
            }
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

    /// Shows a hook only what scripts have added to a forced request, as a transaction. It cannot forbid the rest.
    private func runOnAddedWrites(
        _ hook: PluginHook, _ link: Link, _ position: Int, _ warnings: inout [String], _ identity: PluginIdentity
    ) -> Decision? {
        var whole = scope.request
        let added = PluginRequest(rpc: .txn, ops: Array(whole.added))
        guard !added.ops.isEmpty, isAsked(link, added, identity, isShown: false) else { return nil }
        scope.request = added
        scope.rules.forcedWrites = whole.ops.dropLast(added.ops.count)
        scope.show(identity)
        defer {
            scope.rules.forcedWrites = []
            whole.ops.replaceSubrange(whole.added.indices, with: scope.request.ops)
            scope.request = whole
            if hook == .admitMutate { scope.show(identity) }
        }
        return link.shadows.isEmpty
            ? runOne(hook, link, position, &warnings)
            : runWithShadows(hook, link, position, &warnings, added, identity, runs: true)
    }

    func chain(_ hook: PluginHook) -> [Link] { links[Int(hook.rawValue - PluginHook.authn.rawValue)] }

    /// Whether a plugin is bound to a request and its caller.
    ///
    /// - Parameter isShown: whether the scope has the request. An earlier plugin may have changed the operations there,
    ///   and the changed ones count.
    func isAsked(_ link: Link, _ request: PluginRequest, _ identity: PluginIdentity, isShown: Bool) -> Bool {
        if let only = state.onlyPlugin, link.plugin.id != only { return false }
        if let script = scope.script {
            return link.plugin.hooks.contains(script.hook) && link.plugin.manifest.declares(script)
        }
        if identity.source == .member || identity.source == .timer, link.plugin.writes.isEmpty,
            set.derivesAll(isShown ? scope.request.ops : request.ops)
        {
            // No client could react to a rejection. It would only leave the derived keys wrong.
            return false
        }
        return link.selection.contains(
            isShown ? scope.request : request, for: link.plugin, anyKey: request.touchesUnknownKeys)
            && link.plugin.matches(identity)
    }

    /// Returns nil if the chain continues.
    func runOne(
        _ hook: PluginHook, _ link: Link, _ position: Int, _ warnings: inout [String]
    ) -> Decision? {
        scope.clearNotes()
        if scope.request.rpc == .snapshot {
            scope.request.ops = link.plugin.readsOfSnapshot
            scope.showOps()
        }
        let unclaimed = hook == .admitMutate ? unclaimedPrefixes(of: link.plugin) : []
        if link.isOpen && skipsSwitchedOff(hook, link) { return nil }
        if var replay = state.replay.take() {
            replay.restart()
            scope.replay = replay
        }
        let mayChange = HookSet.writing.contains(hook)
        let before = mayChange ? scope.request.ops : []
        let wasChanged = exchange(&scope.isChanged, with: false)
        var keepsChanges = false
        defer {
            if mayChange && !keepsChanges && scope.isChanged {
                discardedOps = exchange(&scope.request.ops, with: before)
                scope.showOps()
                scope.isChanged = false
            }
            scope.isChanged = scope.isChanged || wasChanged
        }
        guard let outcome = outcome(of: hook, link, unclaimed) else {
            state.start = HookState.Position(hook: hook, index: position, warnings: warnings)
            if scope.notes.isPaused { return .wait(for: .otherRequests) }
            if scope.notes.waitsForProvider { return .wait(for: .provider) }
            if scope.replay.wantedLease != nil { return .wait(for: .lease) }
            return .wait(for: state.hasReadIndex ? .appliedState : .readIndex)
        }
        switch outcome {
        case .allowed: keepPreconditions(of: link, hook)
        case .rejected, .failed:
            // That may be due to a write that never takes effect.
            if link.plugin.mode == .enforce, state.reads?.dependsOnPendingWrites == true {
                return .wait(for: .appliedState)
            }
        }
        if case .failed(let error, _, isExcused: true) = outcome { countFailure(error, of: hook, link) }
        let ruling = Ruling(outcome, of: hook, plugin: link.plugin.id, mode: link.plugin.mode, isDryRun: scope.isDryRun)
        keepsChanges = ruling.keepsChanges
        if mayChange, !set.derivations.isEmpty, link.plugin.mode == .enforce, case .allowed = outcome {
            noteSeen(by: link.plugin, in: hook, before: before, unclaimed: unclaimed)
        }
        carryOut(ruling, hook, link, &warnings)
        // The keys end anyway, and `missingSubscribers` names the plugin. But it may have rejected what another one has added.
        let isIgnored = scope.request.isForced && !scope.request.added.contains(where: link.plugin.covers)
        return isIgnored ? nil : ruling.denial.map(Decision.deny)
    }

    /// Calls a hook. Nil if it was stopped, and must run again after a wait.
    func outcome(of hook: PluginHook, _ link: Link, _ unclaimed: [[UInt8]]) -> HookOutcome? {
        if hook == .admitMutate, scope.request.hidesEndingKeys, !link.plugin.writes.isEmpty {
            let text = PluginRequest.tooManyEndingKeys
            return .failed(detail: text, summary: text, isExcused: link.isOpen)
        }
        do throws(PluginVM.Failure) {
            // A rule reads what earlier scripts have written, so one call is enough.
            let mayRepeat = hook == .admitMutate && !link.plugin.manifest.ruleHooks.contains(hook)
            let result = mayRepeat ? try callAfterEarlierScripts(link) : try call(hook, link)
            if case .stopped = result { return nil }
            if link.isOpen, link.breaker.succeeded() { link.plugin.noteSwitchedOn(hook) }
            if case .rejected = result { return try rejection(by: hook, link.vm, adding: obstacle(among: unclaimed)) }
            // A job can claim only an empty prefix. Its first run makes up for these writes.
            for prefix in unclaimed { scope.notes.added.removeAll { $0.key.starts(with: prefix) } }
            if !scope.notes.added.isEmpty { appendAddedWrites() }
            return .allowed(
                isChanged: HookSet.writing.contains(hook) && scope.isChanged, addedWrites: scope.notes.added.count)
        } catch {
            traceback = error.traceback
            // A malformed rejection still rejects. It neither allows the request nor opens the breaker.
            return .failed(
                detail: scope.withoutValues("\(error.kind.name): \(error.message)"),
                summary: shown(error, hook, link.plugin), isExcused: link.isOpen && !error.isRejection)
        }
    }

    private func carryOut(_ ruling: Ruling, _ hook: PluginHook, _ link: Link, _ warnings: inout [String]) {
        let plugin = link.plugin
        let isNews = ruling.counter != .warned || state.sideEffects.reportsFirst(.warning, of: link)
        switch ruling.counter {
        case .denied: link.vm.counters.denied(hook)
        case .warned: if isNews { link.vm.counters.warned(hook) }
        case nil: break
        }
        if let warning = ruling.warning {
            warnings.append("\(plugin.id): \(warning)")
            if ruling.summarizesWarning, isNews { plugin.shared.warned(warning, now: clock.monotonic()) }
        }
        if ruling.showsHookWarnings, !scope.notes.warnings.isEmpty {
            warnings += scope.notes.warnings.map { "\(plugin.id): \($0)" }
        }
        if let message = ruling.logMessage, isNews {
            plugin.logBounded(.warning, message, scope.described(hook, ruling.reason))
        }
        note(plugin, hook, ruling.verdict, vm: link.vm, text: ruling.reason)
    }

    private func keepPreconditions(of link: Link, _ hook: PluginHook) {
        if scope.notes.preconditions.isEmpty { return }
        state.required += scope.notes.preconditions.map {
            RequestPreconditions.Item(precondition: $0, plugin: link.plugin, hook: hook, counters: link.vm.counters)
        }
    }

    func call(_ hook: PluginHook, _ link: Link) throws(PluginVM.Failure) -> PluginVM.Return {
        guard set.mayEvaluateAgain else { return try callScriptOrHook(hook, link.vm) }
        let earlier = state.sideEffects.byLink.firstIndex { $0.link === link }
        if let earlier, !scope.replay.hasEffects {
            scope.replay.repeatEffects(of: state.sideEffects.byLink[earlier].replay)
        }
        scope.tracksReads = link.plugin.trackedHooks.contains(hook) && scope.request.writesKeys
        defer {
            scope.tracksReads = false
            if let earlier {
                state.sideEffects.byLink[earlier].replay = scope.replay
            } else if scope.replay.hasEffects {
                state.sideEffects.byLink.append((link, scope.replay))
            }
        }
        return try callScriptOrHook(hook, link.vm)
    }

    private func callScriptOrHook(_ hook: PluginHook, _ vm: PluginVM) throws(PluginVM.Failure) -> PluginVM.Return {
        if vm.plugin.manifest.ruleHooks.contains(hook) { return try RuleRun(hook, vm, scope).run() }
        guard let script = scope.script else { return try vm.call(hook, MOONRAFT_HANDLE_REQ, MOONRAFT_HANDLE_ID) }
        scope.scriptResult = nil
        let result = try vm.call(hook, hook == .procedure ? MOONRAFT_HANDLE_ID : 0, data: script.encodedArguments)
        if case .table(let value) = result { scope.scriptResult = value.bytes }
        return result
    }

    /// Appends the writes that a hook has added. The hook itself never sees them as operations, so it cannot trigger
    /// itself.
    private func appendAddedWrites() {
        if scope.notes.hasSeenSecret { for i in scope.notes.added.indices { scope.notes.added[i].isSecret = true } }
        scope.request.ops += scope.notes.added
        scope.isChanged = true
        scope.showOps()
    }
}

// MARK: - Messages and records

extension HookChain {
    /// What the client learns about a failure. Messages of Lua can contain stored data, so only the log has them.
    private func shown(_ failure: PluginVM.Failure, _ hook: PluginHook, _ plugin: LoadedPlugin) -> String {
        let summary = scope.script.map { "\(hook.name) \($0.function) has failed" } ?? "policy could not be evaluated"
        if let refusal = scope.notes.refusal, failure.message.contains(refusal) { return "\(summary): \(refusal)" }
        if scope.script != nil && failure.kind == .result { return "\(summary): \(failure.message)" }
        guard plugin.trackedHooks.contains(hook), failure.kind != .lua, failure.kind != .result else { return summary }
        return "\(summary): its budget of \(failure.kind.name) is spent"
    }

    private func rejection(by hook: PluginHook, _ vm: PluginVM, adding note: String) throws(PluginVM.Failure)
        -> HookOutcome
    {
        let code = try vm.code(ofRejectionBy: hook)
        let reason = vm.rejectionMessage.isEmpty ? "denied" : scope.reason(vm.rejectionMessage, of: vm.plugin)
        return .rejected(reason: reason + note, code: code)
    }

    func note(
        _ plugin: LoadedPlugin, _ hook: PluginHook, _ verdict: DecisionRecord.Verdict, vm: PluginVM?, text: String = ""
    ) {
        var detail: DecisionRecord.Detail?
        if !text.isEmpty || !scope.notes.annotations.isEmpty || !scope.notes.providerCalls.isEmpty {
            detail = DecisionRecord.Detail(
                text: text, annotations: scope.notes.annotations, traceback: exchange(&traceback, with: []),
                requestClass: plugin.mode == .enforce ? scope.notes.requestClass : nil,
                calls: scope.notes.providerCalls,
                quoted: scope.pairsRead(
                    quotedIn: ([text] + scope.notes.annotations.map(\.value)).joined(separator: " ")))
        }
        state.records.append(
            DecisionRecord(
                plugin: plugin.label, hook: hook, verdict: verdict,
                microseconds: UInt32(clamping: (vm?.lastNanoseconds ?? 0) / 1000), detail: detail))
    }
}

// MARK: - End

extension HookChain {
    /// Runs the `shutdown` hooks. Do not use the object afterwards.
    package func shutdown() {
        for (plugin, vm) in zip(set.plugins, vms) {
            guard let vm, plugin.hooks.contains(.shutdown) else { continue }
            _ = try? vm.call(.shutdown)
        }
    }

    /// Statistics of the last call of a plugin's VM, for the test runner.
    package func lastStatistics(_ index: Int) -> (instructions: UInt64, nanoseconds: UInt64) {
        (vms[index]?.lastInstructions ?? 0, vms[index]?.lastNanoseconds ?? 0)
    }
}

// Most requests resemble earlier ones, so the decisions of pure hooks to allow a request are cached (`hook.pure`). On a
// cache hit no script runs, and the scope needs no copy of the request.

extension HookChain {
    /// Skips the first hooks of a request for as long as their caches allow it, and records their decisions. Call it
    /// before the first hook, for a request without the keys of leases.
    ///
    /// - Returns: whether any hook must still run.
    package func skipCachedHooks(_ request: PluginRequest, _ identity: PluginIdentity) -> Bool {
        if let index = firstUncached(.authz, request, identity) {
            state.start = HookState.Position(hook: .authz, index: index)
        } else if set.selects(request.rpc).contains(.admitMutate) {
            state.start = HookState.Position(hook: .admitMutate, index: 0)
        } else if let index = firstUncached(.admitValidate, request, identity) {
            state.start = HookState.Position(hook: .admitValidate, index: index)
        } else {
            state.start = HookState.Position(hook: .audit, index: 0)
        }
        return state.start.hook != .audit
    }

    private func firstUncached(_ hook: PluginHook, _ request: PluginRequest, _ identity: PluginIdentity) -> Int? {
        for (index, link) in chain(hook).enumerated() {
            // Each plugin sees other operations in a snapshot.
            if !link.shadows.isEmpty || request.rpc == .snapshot { return index }
            guard isAsked(link, request, identity, isShown: false) else { continue }
            // A circuit breaker must see each call.
            guard link.vm.hasCacheHit, !link.isOpen else { return index }
            if records.isEmpty { scope.show(identity, request) }
            guard link.vm.lookUpCache(hook) else { return index }
            state.records.append(
                DecisionRecord(plugin: link.plugin.label, hook: hook, verdict: .allow, microseconds: 0, detail: nil))
        }
        return nil
    }
}
