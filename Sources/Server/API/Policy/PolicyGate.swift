// Runs the plugins for requests, in this order: identity, authz, admit_mutate, the core's checks again, admit_validate,
// and the audit record of the decision (docs/plugin-api.md, section 4).

import KVCodec
import Node
import Plugins
import RPC
import StateMachine

/// The gate of one event loop, with its own Lua VMs. Confined to that loop.
final class PolicyGate {
    let engine: PolicyEngine
    let context: LoopContext
    let outbox: AuditOutbox
    private let view: PolicyStoreView
    private(set) var plugins: HookChain
    private(set) var generation: UInt64
    /// The activation to which the cluster's part of `plugins` belongs; 0 for none. Writes carry it.
    private(set) var activation: UInt64

    init(_ engine: PolicyEngine, _ context: LoopContext) throws {
        self.engine = engine
        self.context = context
        view = PolicyStoreView(
            store: context.node.store, reader: try context.node.makeReader(), written: engine.times.written)
        // Create this after everything that can fail, because the loop keeps a reference to it.
        outbox = AuditOutbox(
            engine.thread, context.loop, engine.decisions, startID: engine.startID,
            memberPrefix: engine.holder.current.environment.idPrefix)
        engine.gateCount.add(1, ordering: .relaxed)
        generation = engine.holder.generation
        plugins = HookChain(engine.holder.current, storeView: view)
        outbox.use(plugins.set)
        activation = plugins.set.shared?.activation ?? 0
    }

    // MARK: Selection

    /// Whether this member has not loaded the plugins yet that are in force in the cluster.
    @inline(__always)
    var isOutdated: Bool {
        if engine.required.load(ordering: .acquiring) <= activation { return false }
        refreshIfReloaded()
        return engine.required.load(ordering: .acquiring) > activation
    }

    /// Whether any plugin is bound, or should be.
    var isInUse: Bool { !engine.holder.current.isEmpty || isOutdated }

    /// Whether a plugin is bound to this method, for any key, or may be: this member could be without the plugins in
    /// force.
    @inline(__always)
    func selects(_ method: Method) -> Bool {
        guard let kind = method.pluginKind else { return false }
        refreshIfReloaded()
        return !plugins.set.selects(kind).isEmpty || isOutdated
    }

    /// The hooks that may run for a put. If the put names a lease, hooks that are bound to other keys of the lease may
    /// run, too.
    @inline(__always)
    func hooks(for put: PutRequestView) -> HookSet {
        refreshIfReloaded()
        return put.lease == 0 ? plugins.set.selects(.put, key: put.key) : plugins.set.selects(.put)
    }

    /// Whether a plugin is bound to this method for this key or range.
    @inline(__always)
    func selects(
        _ method: Method, _ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer
    ) -> Bool {
        guard let kind = method.pluginKind else { return false }
        refreshIfReloaded()
        return plugins.set.selectsAny(kind, key: key, rangeEnd: rangeEnd) || isOutdated
    }

    @inline(__always)
    func refreshIfReloaded() {
        let current = engine.holder.generation
        if current != generation { refresh(to: current) }
    }

    private func refresh(to current: UInt64) {
        generation = current
        plugins = engine.exchange(plugins)
        plugins.attach(view)
        outbox.use(plugins.set)
        activation = plugins.set.shared?.activation ?? 0
    }

    /// The plugin problem that makes the node not ready; nil if there is none.
    var readinessProblem: String? {
        if isOutdated { return "this member has not loaded the plugins of the cluster" }
        return engine.auditProblem.map { "audit records cannot be written: \($0)" } ?? engine.thread.criticalProblem
    }

    /// What plugins in mode `warn` would have refused lately, one line each.
    var recentWarnings: [String] { engine.holder.current.recentWarnings }

    /// A stall that rejects no request, and the state of the change feeds; one line each.
    var statusLines: String {
        let stall = engine.auditProblem == nil ? engine.thread.watchdog.stall : nil
        return (stall.map { "    \($0)\n" } ?? "") + engine.thread.statistics.feeds.map(\.line).joined()
    }

    // MARK: The hooks

    /// The plugins' verdict on a request.
    enum Verdict {
        /// The request continues unchanged. This is the common case, and it allocates nothing.
        case pass(AuditTrail?)
        /// The request continues with a new message.
        case changed([UInt8], AuditTrail?)
        case refused(RPCStatus, AuditTrail?)
        /// The verdict is final, but a required audit sink must write this record first.
        indirect case awaits(AuditEntry, then: Verdict)
        /// The next hook reads the store, so the request must wait for a read point.
        case holds(HeldRequest)
        /// No hook has run yet. The hooks first need the keys of the request's leases.
        case asks(LeaseQuestion)
    }

    /// Runs the hooks. Unless the verdict is ``Verdict/pass(_:)``, the caller must pass it to ``settle`` with the same
    /// message.
    ///
    /// - Parameters:
    ///   - hooks: the hooks that may run, if the caller knows them.
    ///   - caller: the client, if it has been identified already.
    ///   - outlivesCall: whether the request is carried out even if the call has ended.
    ///   - leases: the keys of the leases that the request uses, once they are known.
    func judge(
        _ call: ServerCall, _ method: Method, _ message: UnsafeRawBufferPointer, hooks: HookSet = .everything,
        from caller: CallerIdentity? = nil, outlivesCall: Bool = false, leases: LeaseAnswer? = nil,
        hasReadPoint: Bool = false
    ) -> Verdict {
        guard let kind = method.pluginKind else { return .pass(nil) }
        let isAsked = !hooks.isDisjoint(with: .request)
        let hasReadPoint = hasReadPoint || isAtReadPoint
        let identity: PluginIdentity
        switch caller ?? self.identity(call) {
        case .known(let found): identity = found
        case .refused(let status): return .refused(status, trailOfRefusal(call, method, message))
        case .unread(let token):
            guard let found = self.identity(token, hasReadPoint: hasReadPoint) else {
                return .holds(
                    HeldRequest(
                        method, .unread(token), leases: leases, outlivesCall: outlivesCall, nil))
            }
            switch found {
            case .success(let found): identity = found
            case .failure(let status): return .refused(status, trailOfRefusal(call, method, message))
            }
        }
        if call.isFromStranger, !identity.user.isEmpty { call.trustConnection() }
        let entry = outbox.entries.take()
        let usesLeases: Bool
        do {
            usesLeases = try RequestOps.fill(&entry.record.request, method, kind, message)
        } catch {
            outbox.entries.give(entry)
            return .refused(.undecodable(error), trailOfRefusal(call, method, message))
        }
        if let leases {
            leases.attach(to: &entry.record.request)
        } else if usesLeases && decides(on: kind) {
            let question = LeaseQuestion(method, entry.record.request, identity, outlivesCall: outlivesCall)
            outbox.entries.give(entry)
            return .asks(question)
        }
        plugins.beginRequest(hasReadPoint: hasReadPoint)
        var progress = HookProgress()
        var mustRun = isAsked
        if isAsked, leases == nil {
            let next = plugins.recall(&entry.record.request, identity)
            if let next { progress.skip(to: next.hook, place: next.position) }
            mustRun = next != nil
        }
        if !mustRun { return conclude(.allowed, progress, call, entry, identity, leases?.refusal, started: nil) }
        let started = monotonicNanoseconds()
        let outcome = decide(method, &entry.record.request, identity, message, leases, &progress)
        if case .needsReadPoint = outcome {
            let halfway = halfway(entry, identity, progress, started: started, hasReadPoint: hasReadPoint)
            return .holds(
                HeldRequest(method, .known(identity), leases: leases, outlivesCall: outlivesCall, halfway))
        }
        return conclude(outcome, progress, call, entry, identity, leases?.refusal, started: started)
    }

    /// The state of a request whose hook has just been stopped.
    func halfway(
        _ entry: AuditEntry, _ identity: PluginIdentity, _ progress: HookProgress, started: UInt64, hasReadPoint: Bool
    ) -> HeldRequest.Halfway {
        let replay = plugins.replay
        plugins.takeRecords(&entry.record.decisions)
        return HeldRequest.Halfway(
            entry: entry, identity: identity, progress: progress, requirements: plugins.takeRequirements(),
            started: started, generation: generation,
            hasReadPoint: hasReadPoint, replay: replay)
    }

    /// Runs the remaining hooks in order.
    func decide(
        _ method: Method, _ request: inout PluginRequest, _ identity: PluginIdentity,
        _ message: UnsafeRawBufferPointer, _ leases: LeaseAnswer?, _ progress: inout HookProgress
    ) -> HookOutcome {
        if progress.stage == .authz {
            let decision = plugins.authorize(request, identity, from: progress.place)
            if let outcome = progress.take(decision, then: .admitMutate) { return outcome }
        }
        if progress.stage == .admitMutate {
            request.dropLeaseKeys()
            let (decision, changed) = plugins.mutate(&request, identity, from: progress.place)
            if changed { progress.isChanged = true }
            if let outcome = progress.take(decision, then: .admitValidate) { return outcome }
            if progress.isChanged, let status = recheck(method, request, message, &progress.changed) {
                return .denied(status)
            }
        }
        let decision = plugins.validate(request, identity, from: progress.place)
        if let outcome = progress.take(decision, then: .audit) { return outcome }
        do {
            if let sealed = try leases?.withoutUnknown(request, message) { progress.changed = sealed }
        } catch {
            return .denied(.undecodable(error))
        }
        return .allowed
    }

    /// Applies the core's checks to a message that plugins have changed.
    private func recheck(
        _ method: Method, _ request: PluginRequest, _ message: UnsafeRawBufferPointer,
        _ final: inout [UInt8]?
    ) -> RPCStatus? {
        do {
            let changed = try RequestOps.message(method, request, original: message.array)
            final = changed
            if changed.count > context.options.maxRequestBytes { return .requestTooLarge }
            return try changed.withUnsafeBytes { bytes -> RPCStatus? in
                switch method {
                case .put: try RequestCheck.put(try PutRequestView(bytes))
                case .range, .rangeStream: try RequestCheck.range(try RangeRequestView(bytes))
                case .deleteRange: try RequestCheck.deleteRange(try DeleteRangeRequestView(bytes))
                case .txn:
                    try RequestCheck.txn(
                        try TxnRequestView(bytes), maxOps: context.options.maxTxnOps)
                default: break
                }
                return nil
            }
        } catch let error as ApplyError {
            return RPCStatus(error)
        } catch let error as DecodeError {
            return .undecodable(error)
        } catch {
            preconditionFailure("unexpected error \(error)")
        }
    }
}
