import MoonraftKVCodec
import MoonraftPluginHost
import MoonraftPluginRuntime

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
