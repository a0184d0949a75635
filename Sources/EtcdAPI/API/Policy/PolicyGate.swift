import MoonraftBase
import MoonraftKVCodec
import MoonraftPluginHost
import MoonraftPluginRuntime
import MoonraftRPC
import NIOCore

/// The plugins of one event loop: its Lua VMs and its audit records. Confined to that loop.
package final class PolicyGate {
    package let engine: PolicyEngine
    let context: LoopContext
    let outbox: AuditOutbox
    let conflicts: ConflictQueue
    /// The leases for keys to which plugins give a lifetime.
    var leasePool = LeasePool()
    /// The keys that might verify the token which was last rejected. An admission takes them, and waits for their refresh.
    var pendingKeys: FollowedKeys?
    let keySetChanges: KeySetChanges
    private let view: PolicyStoreView
    package private(set) var plugins: HookChain
    /// Nil until the first dry run with the current set.
    private var dryRunChain: HookChain?
    package private(set) var generation: UInt64
    /// The activation to which the cluster's part of `plugins` belongs; 0 for none. Writes carry it.
    private(set) var activation: UInt64

    init(_ engine: PolicyEngine, _ context: LoopContext) throws {
        self.engine = engine
        self.context = context
        keySetChanges = engine.holder.current.environment.keySetChanges
        conflicts = ConflictQueue(context)
        view = try PolicyStoreView(context.node)
        // Create this after everything that can fail, because the loop keeps a reference to it.
        outbox = AuditOutbox(
            engine.thread, context.loop, startID: engine.startID,
            memberPrefix: engine.holder.current.environment.idPrefix)
        engine.gateCount.add(1, ordering: .relaxed)
        generation = engine.holder.generation
        plugins = HookChain(engine.holder.current, storeView: view)
        outbox.use(plugins.set)
        activation = plugins.set.shared?.activation ?? 0
    }

    /// VMs of their own for dry runs, so that not even the variables of a script show them to real requests.
    package var dryRunPlugins: HookChain {
        let chain = dryRunChain ?? HookChain(plugins.set, storeView: view, isDryRun: true)
        dryRunChain = chain
        return chain
    }

    package var secrets: SecretPrefixes { plugins.set.environment.secrets }

    /// The lease that a key has on this member; 0 if it has none, or does not exist.
    func lease(of key: [UInt8]) -> Int64 {
        key.isEmpty ? 0 : view.range(key, [], limit: 1, maxBytes: .max, keysOnly: true).keys.first?.lease ?? 0
    }

    /// The store as hooks read it.
    package var store: any PluginStoreView { view }

    // MARK: Selection

    /// Whether this member has yet to load the cluster's active plugin set.
    package var isOutdated: Bool {
        if engine.required.load(ordering: .acquiring) <= activation { return false }
        refreshIfReloaded()
        return engine.required.load(ordering: .acquiring) > activation
    }

    /// Whether the active plugin set cannot be loaded, so waiting for it is useless.
    var hasFailedToLoad: Bool { engine.loadFailure.load(ordering: .relaxed) != .none }

    /// Whether any plugin is bound, or should be.
    var isInUse: Bool { !engine.holder.current.isEmpty || isOutdated }

    /// Whether a plugin is bound to this method, for any key, or may be: this member might not have loaded the active
    /// set.
    func selects(_ method: Method) -> Bool {
        guard let kind = method.pluginKind else { return false }
        refreshIfReloaded()
        return !plugins.set.selects(kind).isEmpty || isOutdated
    }

    /// Whether a plugin is bound to a put. If the put names a lease, the other keys of the lease count for `authz`.
    func selects(_ put: PutRequestView) -> Bool {
        refreshIfReloaded()
        if put.lease != 0, plugins.set.selects(.put).contains(.authz) { return true }
        return plugins.set.selectsAny(.put, key: put.key, rangeEnd: UnsafeRawBufferPointer(start: nil, count: 0))
    }

    /// Whether a plugin is bound to this method for this key or range.
    func selects(
        _ method: Method, _ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer
    ) -> Bool {
        guard let kind = method.pluginKind else { return false }
        refreshIfReloaded()
        return plugins.set.selectsAny(kind, key: key, rangeEnd: rangeEnd) || isOutdated
    }

    package func refreshIfReloaded() {
        let current = engine.holder.generation
        if current != generation { refresh(to: current) }
    }

    private func refresh(to current: UInt64) {
        generation = current
        plugins = engine.exchange(plugins)
        dryRunChain = nil
        plugins.attach(view)
        outbox.use(plugins.set)
        activation = plugins.set.shared?.activation ?? 0
    }

    /// The plugin problem that makes the node not ready; nil if there is none.
    var readinessProblem: String? {
        // Anybody can read this, and the error of a plugin can quote its files.
        if isOutdated { return "this member has not loaded the plugins of the cluster; see its log" }
        return engine.auditProblem.map { "audit records cannot be written: \($0)" } ?? engine.thread.criticalProblem
    }

    /// A stall that rejects no request, and the state of the change feeds; one line each.
    var statusLines: String {
        let stall = engine.auditProblem == nil ? engine.thread.watchdog.stall : nil
        return (stall.map { "    \($0)\n" } ?? "") + engine.thread.statistics.feeds.map(\.line).joined()
    }
}

// How requests wait for providers. The calls that hooks have made for a request stay with its `ServerCall`, because several
// checks of one request can run the same hook.

extension PolicyGate {
    /// Nil if no plugin has a provider.
    package func providerCalls(of call: ServerCall) -> ProviderCalls? {
        guard plugins.set.hasProviders else { return nil }
        if call.providerCalls == nil { call.providerCalls = ProviderCalls() }
        return call.providerCalls
    }

    /// Calls `body` on this event loop when a call has finished, at its deadline at the latest.
    func whenFinished(_ call: ProviderCall, _ body: @escaping () -> Void) {
        let loop = context.loop
        // The thread of a call can be stuck for longer, for example in the system's resolver.
        let timer = loop.eventLoop.scheduleTask(deadline: NIODeadline(call.deadline)) {
            call.finish(.failure(ProviderFailure(.timeout)))
        }
        let back = LoopContinuation(on: loop) { (_: Void) in
            timer.cancel()
            body()
        }
        call.whenFinished { loop.eventLoop.execute { loop.batch { back.body(()) } } }
    }

    /// Runs hooks outside an admission. If one of them waits for a provider, `check` runs again afterwards, so it must have no effect.
    ///
    /// - Parameter done: gets the result of the last run. Usually it is called before this returns.
    package func decide<Verdict>(
        for call: ServerCall, with calls: ProviderCalls? = nil, _ check: @escaping () -> Verdict,
        then done: @escaping (Verdict) -> Void
    ) {
        refreshIfReloaded()
        guard plugins.set.hasProviders else { return done(check()) }
        let calls = calls ?? ProviderCalls()
        let ofAdmission = exchange(&call.providerCalls, with: calls)
        let verdict = check()
        call.providerCalls = ofAdmission
        guard let awaited = calls.takeAwaited() else { return done(verdict) }
        whenFinished(awaited) { [self] in call.schedule { self.decide(for: call, with: calls, check, then: done) } }
    }
}

extension ServerCall {
    /// A login needs ``userState`` for itself. The calls about its password travel with that.
    var providerCalls: ProviderCalls? {
        get { userState.flatMap { $0 as? ProviderCalls } }
        set { if userState == nil || userState is ProviderCalls { userState = newValue } }
    }
}

extension RPCStatus {
    /// The result of a check whose hook waits for a provider. An admission waits then, so clients hardly ever get it.
    static let providerPending = RPCStatus(.unavailable, "moonraft: a plugin waits for another system; try again")
}
