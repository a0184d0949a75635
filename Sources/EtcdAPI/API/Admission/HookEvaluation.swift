import MoonraftBase
import MoonraftKVCodec
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftStateMachine
import MoonraftThreads

/// One request in the hooks of one set of plugins, from the first hook to the audit record of their decision.
final class HookEvaluation {
    private let gate: PolicyGate
    /// Captured at the start, because a reload replaces the gate's chain.
    private let chain: HookChain
    private let method: Method
    let identity: PluginIdentity
    /// Nil without authentication, and for a request without a client.
    private let user: SignedInUser?
    /// The method of the client's call, which may have made a request of another one.
    private let calledMethod: Method?
    private(set) var request: PluginRequest
    private var leases: RequestLeases?
    /// Set while a hook waits.
    private var suspension: HookChain.Suspension?
    /// Nil if no script has run.
    private var startedAt: Instant?
    private var hasChangedOperations = false
    /// Whether `request` still has the keys that only `authz` sees.
    private var showsGuardedKeys = false
    /// The procedure, timer or job that the request runs.
    var script: ScriptRequest?
    /// Whether `request` holds the writes of that script.
    private var hasRunScript = false
    /// What the entry needs besides the message, after the last hook.
    private(set) var draft: PluginWriteSet?
    /// The decisions and preconditions of a dry run, once they are recorded.
    private(set) var dryRun: (records: [DecisionRecord], preconditions: RequestPreconditions?)?

    /// The message that replaces the client's; nil if that is unchanged.
    private(set) var changedMessage: [UInt8]?
    /// Set once nothing holds the request back.
    private(set) var writeSet: ProposedWriteSet?
    /// Set once the decision is recorded, if plugins require or add anything.
    private(set) var changes: PluginChanges?
    private(set) var isRecorded = false
    /// The record that must be written before the request continues.
    private(set) var requiredRecord: AuditRecord?

    init(
        _ gate: PolicyGate, _ method: Method, _ request: PluginRequest, _ identity: PluginIdentity,
        user: SignedInUser?, calledMethod: Method?
    ) {
        self.user = user
        self.calledMethod = calledMethod
        self.gate = gate
        self.method = method
        self.request = request
        self.identity = identity
        chain = calledMethod == .dryRun ? gate.dryRunPlugins : gate.plugins
    }

    /// Whether the plugins were replaced before the decision was recorded.
    var isOutdated: Bool { !isRecorded && chain.set !== gate.plugins.set }

    // MARK: Leases

    var needsLeaseKeys: Bool {
        if request.rpc == .leaseRevoke, !chain.set.auditorsOfLeaseKeys.isEmpty { return true }
        return request.usesLeases
            && !chain.set.selects(request.rpc).isDisjoint(with: [.authz, .admitMutate, .admitValidate])
    }

    var leaseIDs: [Int64] { RequestLeases.ids(in: request) }

    /// The leases to which scripts attach keys for the caller, and whose keys the `authz` hooks have not seen.
    var uncheckedLeases: Set<Int64> {
        guard hasChangedOperations || hasRunScript, let rpc = method.pluginKind, chain.set.selects(rpc).contains(.authz)
        else { return [] }
        let chosen = request.ops.filter { op in
            guard op.kind == .put, op.lease != 0, leases?.includes(op.lease) != true else { return false }
            // As at apply (StateMachine/Auth/LeaseAccess.swift), a write that changes nobody's access needs no permission.
            return op.author == nil
                || ![op.key, request.cause(of: op) ?? op.key].contains { gate.lease(of: $0) == op.lease }
        }
        return Set(chosen.map(\.lease))
    }

    /// The lease for which the suspended hook waits.
    var wantedLease: Int64? { suspension?.replay.wantedLease }

    /// - Parameter lease: nil if the wanted lease does not exist.
    func supply(_ lease: PluginLease?) { suspension?.replay.supply(lease.map { .found($0) } ?? .absent) }

    // MARK: Hooks

    /// Prepares the chain. No other request may use it before the next hook has run.
    ///
    /// - Parameter attempts: nil for the first evaluation of the request.
    func begin(_ leases: RequestLeases?, hasReadIndex: Bool, _ attempts: Attempts?, for call: ServerCall) {
        self.leases = leases
        leases?.attachGuardedKeys(to: &request)
        showsGuardedKeys = leases != nil
        chain.beginRequest(
            hasReadIndex: hasReadIndex, pending: attempts?.needsAppliedState == true ? nil : gate.conflicts.pending,
            earlier: attempts?.sideEffects, providerCalls: gate.providerCalls(of: call), mayPause: true)
        if request.endsLease, let keys = leases?[request.lease] {
            chain.track(keys, endedBy: request)
        }
        if leases != nil || script != nil || request.isForced || chain.skipCachedHooks(request, identity) {
            startedAt = Instant.now
        }
    }

    func authorize() -> Decision { run { chain.authorize(request, identity) } }

    /// Keeps the state of the chain during a wait that no hook has asked for.
    func suspend(for dependency: Decision.Dependency) -> Decision { run { .wait(for: dependency) } }

    private func endAuthorization() {
        if showsGuardedKeys { leases?.attachEndingKeys(to: &request) }
        showsGuardedKeys = false
    }

    /// Runs the procedure, timer or job. The following hooks see its writes as a transaction.
    func runScript() -> Decision {
        guard let script else { return .allow }
        endAuthorization()
        return run {
            let (decision, result) = chain.run(script.call, &request, identity)
            script.notes = chain.scope.notes
            guard decision.isAllowed else { return decision }
            hasRunScript = true
            script.result = result
            script.revision = chain.reads?.revision
            return decision
        }
    }

    /// Whether a procedure, timer or job has made no write, so the admission hooks have nothing to decide.
    private var isEmptyScript: Bool { hasRunScript && request.ops.isEmpty }

    /// Runs the `admit_mutate` hooks, then applies the server's own checks to what they have changed.
    func mutate(_ message: UnsafeRawBufferPointer) -> Decision {
        if isEmptyScript { return .allow }
        endAuthorization()
        let decision = run {
            let (decision, isChanged) = chain.mutate(&request, identity)
            if isChanged { hasChangedOperations = true }
            return decision
        }
        guard decision.isAllowed, hasChangedOperations else { return decision }
        return rewrite(message).map(Decision.deny) ?? decision
    }

    /// The class that the last plugin has chosen, if any has.
    var requestClass: RequestClass? { chain.records.last { $0.detail?.requestClass != nil }?.detail?.requestClass }

    /// Writes the client's operations as they are now into ``changedMessage``, and checks that again.
    private func rewrite(_ message: UnsafeRawBufferPointer) -> RPCStatus? {
        if script != nil { return nil }
        do {
            let changed = try RequestOps.message(method, request, original: message.array)
            if changed.count > gate.context.options.maxRequestBytes { return .requestTooLarge }
            changedMessage = changed
            return changed.withUnsafeBytes { gate.context.validationError(method, $0) }
        } catch {
            return .undecodable(error)
        }
    }

    /// Runs the `admit_validate` hooks, then the checks that hold even if all hooks allow the request.
    func validate(_ message: UnsafeRawBufferPointer) -> Decision {
        let decision = isEmptyScript ? .allow : run { chain.validate(request, identity) }
        guard decision.isAllowed else { return decision }
        if let rejection = draftWriteSet(message) { return .deny(rejection) }
        do {
            if let replaced = try leases?.replacingUnknownLeases(request, message) { changedMessage = replaced }
        } catch {
            return .deny(.undecodable(error))
        }
        if let rejection = leases?.rejection { return .deny(rejection) }
        if request.isForced && request.added.isEmpty { return decision }
        return chain.set.recordsEveryWrite && chain.set.isUnrecorded(audited, identity) ? .deny(.unrecorded) : decision
    }

    private func run(_ hooks: () -> Decision) -> Decision {
        if let suspension = suspension.take() { chain.resume(suspension) }
        chain.scope.permissions = user?.permissions
        let decision = hooks()
        chain.scope.permissions = nil
        if case .wait = decision { suspension = chain.suspend() }
        return decision
    }

    // MARK: Write sets

    var hasWriteSet: Bool { draft != nil }
    var hasReads: Bool { draft?.reads.isEmpty == false }

    private func draftWriteSet(_ message: UnsafeRawBufferPointer) -> RPCStatus? {
        // Without a change, a read or a precondition there is nothing to add. That is the usual case.
        let missing = missingSubscribers
        guard
            hasChangedOperations || script != nil || request.isForced || !missing.isEmpty || chain.reads != nil
                || chain.requestPreconditions != nil || isSeenByDerivations
        else {
            return nil
        }
        let now = Instant.now.uptime.inSeconds
        draft = request.writeSet(
            reads: isEmptyScript ? nil : chain.reads, preconditions: chain.requestPreconditions,
            user: identity.user, call: script?.call.hook == .procedure ? script?.call.key : nil
        ) {
            // A dry run takes no room in a lease.
            gate.leasePool.lease(for: $0, keys: calledMethod == .dryRun ? 0 : $1, now: now) {
                Int64.random(in: 1 ... .max)
            }
        }
        if let step = script?.timerStep {
            draft = draft ?? PluginWriteSet()
            draft?.timer = step
        }
        if request.isForced || !missing.isEmpty {
            draft = draft ?? PluginWriteSet()
            draft?.missedBy = missing
        }
        if isSeenByDerivations {
            draft = draft ?? PluginWriteSet()
            draft?.seenBy = chain.scope.seenBy
        }
        return draft?.leases.isEmpty == false ? rewrite(message) : nil
    }

    private var isSeenByDerivations: Bool {
        !chain.scope.seenBy.isEmpty && request.ops.contains { $0.kind == .put || $0.kind == .deleteRange }
    }

    /// The plugins that do not see the keys which this request ends: it is forced, or their failure policy is open.
    private var missingSubscribers: [String] {
        guard request.ops.contains(where: { $0.kind == .deleteRange })
        else { return [] }
        return chain.missingSubscribers
    }

    /// Holds the request back if its entry would have a conflict, or if another member has claimed its keys. Otherwise
    /// later requests of this loop see its writes from now on.
    ///
    /// - Parameter attempts: nil if the scripts have read nothing.
    func checkConflicts(_ attempts: Attempts?, messageBytes: Int) -> Decision {
        guard var draft else { return .allow }
        let queue = gate.conflicts
        let reads = draft.reads.isEmpty ? nil : chain.reads
        if let attempts, let reads {
            let next = gate.context.status.appliedIndex.load(ordering: .relaxed) &+ 1
            attempts.footprint = ConflictQueue.Footprint(
                settled: attempts.needsAppliedState ? draft.reads.map(\.interval) : [],
                writes: ConflictQueue.Footprint.writes(of: request.ops))
            attempts.sideEffects = chain.sideEffects
            if queue.blocks(attempts.footprint, seniority: attempts.seniority ?? .max) {
                attempts.seniority = attempts.seniority ?? next
                attempts.reader = reads.plugins[0]
                return suspend(for: .turn)
            }
            draft.reservationMilliseconds = attempts.reservationMilliseconds(roundTrip: queue.roundTrip)
            draft.isRetry = attempts.losses > 0
        }
        draft.proposer = queue.proposer
        let changer = chain.records.last { $0.verdict == .changed } ?? chain.records.last
        let plugin = draft.writes.last?.author ?? reads?.plugins.last ?? changer?.plugin.id ?? ""
        let proposed = ProposedWriteSet(draft, plugin: plugin, readers: reads?.plugins ?? [], of: chain.set)
        let size = proposed.encoded.count + (changedMessage?.count ?? messageBytes)
        let limit = gate.context.options.maxRequestBytes
        guard size <= limit else {
            let text = "with what it has read and added, the request has more than \(limit) bytes"
            return .deny(RPCStatus(.invalidArgument, plugin: plugin, text))
        }
        if let reads { proposed.publish(request.ops, after: reads, in: queue) }
        writeSet = proposed
        return .allow
    }

    /// Call it while a hook waits for a new evaluation.
    func keepSideEffects(in attempts: Attempts) {
        if let suspension { attempts.sideEffects = suspension.sideEffects }
    }

    // MARK: Audit

    /// Tells the call how long each hook took. Only the durations are known, so the spans follow each other up to now.
    func noteTimes(on call: ServerCall) {
        guard startedAt != nil || call.observer != nil else { return }
        let records = suspension?.records ?? chain.records
        let microseconds = records.reduce(0) { $0 + Int64($1.microseconds) }
        call.steps.add(.plugins, nanoseconds: microseconds * 1000)
        guard let trace = call.trace else { return }
        var start = max(Instant(call.arrivedAt), .now - .microseconds(microseconds))
        for record in records {
            let end = start + .microseconds(record.microseconds)
            let attributes = [
                ("moonraft.plugin", record.pluginID), ("moonraft.hook", record.hook.name),
                ("moonraft.verdict", record.verdict.name),
            ]
            trace.addSpan("plugin \(record.pluginID)", from: start, to: end, attributes)
            start = end
        }
    }

    /// Creates the audit record of the decision. If the request must wait for it, it becomes ``requiredRecord``.
    ///
    /// - Returns: the trail for the request's result; nil if no plugin needs one.
    func record(_ rejection: RPCStatus?, traceID: String?) -> AuditTrail? {
        isRecorded = true
        let preconditions = rejection == nil ? chain.requestPreconditions : nil
        if preconditions != nil || writeSet != nil {
            changes = PluginChanges(to: audited, of: identity, preconditions, writeSet)
        }
        let decided = PolicyGate.Decided(
            request: calledMethod == .dryRun ? audited.asDryRun : audited, identity: identity,
            records: suspension?.records ?? chain.records,
            rejection: rejection, hasChanges: changes != nil, statistics: statistics, startedAt: startedAt,
            traceID: traceID)
        if calledMethod == .dryRun { dryRun = (decided.records, preconditions) }
        let (required, trail) = gate.record(decided)
        requiredRecord = required
        return trail
    }

    private var statistics: ScriptStatistics? {
        guard calledMethod != .dryRun, let call = script?.call, chain.set.has(call) else { return nil }
        return chain.set[call.plugin]?.shared.statistics(of: call.function, call.hook)
    }

    /// Records and metrics describe only what the client sent, and the keys that it revokes. The hooks see an import as a
    /// snapshot, so it gets its own kind back here.
    private var audited: PluginRequest {
        var audited = request
        audited.detachLeaseKeys()
        if request.rpc == .leaseRevoke, let attached = leases?[request.lease]?.attached {
            audited.showRevokedKeys(attached.keys, count: attached.count)
        }
        if hasRunScript, let own = script?.call.request {
            audited.rpc = own.rpc
            audited.ops = own.ops + audited.ops
        }
        // A procedure may have compared its arguments with the secret.
        if script?.notes.hasSeenSecret == true, audited.rpc == .call { audited.ops[0].isSecret = true }
        // A method that is evaluated like a snapshot is recorded under its own name.
        if audited.rpc == .snapshot, let kind = calledMethod?.definition?.auditKind { audited.rpc = kind }
        return audited
    }
}

extension RPCStatus {
    /// A write without a required audit record (`plugins.audit-rule`).
    static let unrecorded = RPCStatus(.failedPrecondition, "moonraft: no required audit plugin records this write")
}
