// A request passes through each hook once, so plugins cannot trigger each other in a loop. The exception is a hook that
// writes a key that an earlier plugin has written: it runs again, and then reads that plugin's value. Hooks that
// maintain derived keys run as late as possible. If an expiry or a step of a job adds only derived keys, plugins that
// write nothing are skipped, so that a policy for clients cannot block the upkeep of an index.
//
// A hook cannot wait. If it needs a read index or the response of a provider, it is stopped, and runs again from
// its beginning afterwards. Most policies read for few requests, so the others do not pay for a heartbeat round.

import MoonraftBase
import MoonraftKVCodec
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftStateMachine
import MoonraftThreads
import NIOCore

/// One request in the hooks of one set of plugins, from the first hook to the audit record of their decision.
///
///     decoded ─► authorizing ─► admitting ─► drafted ─► cleared ─► recorded
///                     └─────────────┴───────────┴──────────────────────▲
///                      a rejection, or an entry that needs no draft
final class HookEvaluation {
    /// Its large payloads are on the heap, because most requests have none, and each check reads the phase.
    private enum Phase {
        /// No hook has run. The request may still wait for the keys of its leases.
        case decoded
        /// The request has the keys that only `authz` sees.
        case authorizing
        /// The script and the admission hooks run.
        case admitting(hasChangedOperations: Bool)
        /// All hooks have allowed the request, and its entry needs this draft besides the message.
        indirect case drafted(PluginWriteSet)
        /// No other request holds the draft back.
        indirect case cleared(draft: PluginWriteSet, ProposedWriteSet)
        case recorded(Outcome)
    }

    /// What the rest of the request needs from its evaluation.
    final class Outcome {
        var draft: PluginWriteSet?
        var writeSet: ProposedWriteSet?
        var preconditions: RequestPreconditions?
        /// Nil unless plugins require or add anything.
        var changes: PluginChanges?
        /// The record that must be written before the request continues.
        var requiredRecord: AuditRecord?
    }

    private let gate: PolicyGate
    /// Captured at the start, because a reload replaces the gate's chain.
    private let chain: HookChain
    private let method: Method
    let identity: PluginIdentity
    /// The method of the client's call, which may have made a request of another one.
    private let calledMethod: Method?
    /// The procedure, timer or job that the request runs.
    private let script: ScriptRequest?
    let state = HookState()

    private var phase = Phase.decoded
    private(set) var request: PluginRequest
    /// The message that replaces the client's; nil if that is unchanged.
    private(set) var changedMessage: [UInt8]?
    private var leases: RequestLeases?
    /// Nil if no script has run.
    private var startedAt: Instant?

    /// - Parameter user: nil without authentication, and for a request without a client.
    init(
        _ gate: PolicyGate, _ method: Method, _ request: PluginRequest, _ identity: PluginIdentity,
        script: ScriptRequest?, user: SignedInUser?, calledMethod: Method?
    ) {
        self.script = script
        self.calledMethod = calledMethod
        self.gate = gate
        self.method = method
        self.request = request
        self.identity = identity
        chain = calledMethod == .dryRun ? gate.dryRunPlugins : gate.plugins
        state.permissions = user?.permissions
        state.mayPause = true
    }

    /// Nil until the decision is recorded.
    var outcome: Outcome? { if case .recorded(let outcome) = phase { outcome } else { nil } }

    /// Whether the plugins were replaced before the decision was recorded.
    var isOutdated: Bool { outcome == nil && chain.set !== gate.plugins.set }

    private var hasChangedOperations: Bool {
        if case .admitting(let isChanged) = phase { isChanged } else { false }
    }

    /// Whether the request holds the writes of its script, which makes it a transaction.
    private var hasRunScript: Bool { script != nil && request.rpc == .txn }

    // MARK: Leases

    var needsLeaseKeys: Bool {
        if request.rpc == .leaseRevoke, !chain.set.auditorsOfLeaseKeys.isEmpty { return true }
        return request.usesLeases && chain.set.showsLeaseKeys(to: request.rpc)
    }

    /// Only `authz` sees the keys of a lease that does not end, so other requests do not pay for them.
    var leaseDetail: LeaseKeys.Detail {
        let shown = LeaseKeys.Detail.keys(atMost: request.maxShownLeaseKeys)
        if request.endsLease { return shown }
        guard chain.set.selects(request.rpc).contains(.authz) else { return .count }
        return chain.set.leaseBounds.map { .samples(between: $0) } ?? shown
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
    var wantedLease: Int64? { state.replay?.wantedLease }

    /// - Parameter lease: nil if the wanted lease does not exist.
    func supply(_ lease: PluginLease?) { state.replay?.supply(lease.map { .found($0) } ?? .absent) }

    // MARK: Hooks

    /// - Parameter attempts: nil for the first evaluation of the request.
    func begin(_ leases: RequestLeases?, hasReadIndex: Bool, _ attempts: Attempts?, for call: ServerCall) {
        self.leases = leases
        leases?.attachGuardedKeys(to: &request)
        phase = .authorizing
        state.hasReadIndex = hasReadIndex
        state.pending = attempts?.needsAppliedState == true ? nil : gate.conflicts.pending
        state.providerCalls = gate.providerCalls(of: call)
        if let attempts { state.sideEffects = attempts.sideEffects }
        chain.turn(to: state)
        if request.endsLease, let keys = leases?[request.lease] {
            chain.track(keys, endedBy: request, identity)
        }
        if leases != nil || script != nil || request.isForced || chain.skipCachedHooks(request, identity) {
            startedAt = Instant.now
        }
    }

    func authorize() -> Decision { run { chain.authorize(request, identity) } }

    private func endAuthorization() {
        guard case .authorizing = phase else { return }
        leases?.attachEndingKeys(to: &request)
        phase = .admitting(hasChangedOperations: false)
    }

    /// Runs the procedure, timer or job. The following hooks see its writes as a transaction.
    func runScript() -> Decision {
        guard let script else { return .allow }
        endAuthorization()
        return run {
            let (decision, result) = chain.run(script.call, &request, identity)
            script.notes = chain.scope.notes
            guard decision.isAllowed else { return decision }
            script.result = result
            script.revision = state.reads?.revision
            return decision
        }
    }

    /// Whether a procedure, timer or job has made no write, so the admission hooks have nothing to decide.
    private var isEmptyScript: Bool { hasRunScript && request.ops.isEmpty }

    /// Runs the `admit_mutate` hooks, then applies the server's own checks to what they have changed.
    func mutate(_ message: UnsafeRawBufferPointer) -> Decision {
        endAuthorization()
        if isEmptyScript { return .allow }
        let before = request.ops
        let decision = run {
            let (decision, isChanged) = chain.mutate(&request, identity)
            if isChanged { phase = .admitting(hasChangedOperations: true) }
            return decision
        }
        // Added writes are not a part of the message.
        guard decision.isAllowed, hasChangedOperations, !request.ops.starts(with: before) else { return decision }
        return rewrite(message).map(Decision.deny) ?? decision
    }

    /// The class that the last plugin has chosen, if any has.
    var requestClass: RequestClass? { state.records.last { $0.detail?.requestClass != nil }?.detail?.requestClass }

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
        if let draft = draftWriteSet() {
            phase = .drafted(draft)
            if !draft.leases.isEmpty, let rejection = rewrite(message) { return .deny(rejection) }
        }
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
        chain.turn(to: state)
        let decision = hooks()
        if case .wait = decision { chain.suspend() }
        return decision
    }

    // MARK: Write sets

    var hasReads: Bool { if case .drafted(let draft) = phase { !draft.reads.isEmpty } else { false } }

    private func draftWriteSet() -> PluginWriteSet? {
        // Without a change, a read or a precondition there is nothing to add. That is the usual case.
        let missing = missingSubscribers
        guard
            hasChangedOperations || script != nil || request.isForced || !missing.isEmpty || state.reads != nil
                || state.preconditions != nil || isSeenByDerivations
        else {
            return nil
        }
        let now = Instant.now.uptime.inSeconds
        var draft = request.writeSet(
            reads: isEmptyScript ? nil : state.reads, preconditions: state.preconditions,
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
            draft?.seenBy = state.seenBy
        }
        return draft
    }

    private var isSeenByDerivations: Bool {
        !state.seenBy.isEmpty && request.ops.contains { $0.kind == .put || $0.kind == .deleteRange }
    }

    /// The plugins that do not see the keys which this request ends: it is forced, or their failure policy is open.
    private var missingSubscribers: [String] {
        guard request.ops.contains(where: { $0.kind == .deleteRange })
        else { return [] }
        return chain.set.missingSubscribers(in: state.records)
    }

    /// Holds the request back if its entry would have a conflict, or if another member has claimed its keys. Otherwise
    /// later requests of this loop see its writes from now on.
    ///
    /// - Parameter attempts: nil if the scripts have read nothing.
    func checkConflicts(_ attempts: Attempts?, messageBytes: Int) -> Decision {
        guard case .drafted(var draft) = phase else { return .allow }
        let queue = gate.conflicts
        let reads = draft.reads.isEmpty ? nil : state.reads
        if let attempts, let reads {
            let next = gate.context.status.appliedIndex.load(ordering: .relaxed) &+ 1
            attempts.footprint = ConflictQueue.Footprint(
                settled: attempts.needsAppliedState ? draft.reads.map(\.interval) : [],
                writes: ConflictQueue.Footprint.writes(of: request.ops))
            attempts.sideEffects = state.sideEffects
            attempts.timeOfLargeRequest = state.hasPaused ? startedAt.map { TimeAmount(Instant.now - $0) } : nil
            if queue.blocks(attempts.footprint, seniority: attempts.seniority ?? .max) {
                attempts.seniority = attempts.seniority ?? next
                attempts.reader = reads.plugins[0]
                return .wait(for: .turn)
            }
            draft.reservationMilliseconds = attempts.reservationMilliseconds(roundTrip: queue.roundTrip)
            draft.isRetry = attempts.losses > 0
        }
        draft.proposer = queue.proposer
        let changer = state.records.last { $0.verdict == .changed } ?? state.records.last
        let plugin = draft.writes.last?.author ?? reads?.plugins.last ?? changer?.plugin.id ?? ""
        let proposed = ProposedWriteSet(draft, plugin: plugin, readers: reads?.plugins ?? [], of: chain.set)
        let size = proposed.encoded.count + (changedMessage?.count ?? messageBytes)
        let limit = gate.context.options.maxRequestBytes
        guard size <= limit else {
            let text = "with what it has read and added, the request has more than \(limit) bytes"
            return .deny(RPCStatus(.invalidArgument, plugin: plugin, text))
        }
        if let reads { proposed.publish(request.ops, after: reads, in: queue) }
        phase = .cleared(draft: draft, proposed)
        return .allow
    }

    // MARK: Audit

    /// Tells the call how long each hook took. Only the durations are known, so the spans follow each other up to now.
    func noteTimes(on call: ServerCall) {
        guard startedAt != nil || call.observer != nil else { return }
        let records = state.records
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

    /// Creates the audit record of the decision, and completes ``outcome``.
    ///
    /// - Returns: the trail for the request's result; nil if no plugin needs one.
    func record(_ rejection: RPCStatus?, number: UInt64, traceID: String?) -> AuditTrail? {
        let outcome = Outcome()
        let audited = audited
        if rejection == nil { outcome.preconditions = state.preconditions }
        if case .drafted(let draft) = phase { outcome.draft = draft }
        if case .cleared(let draft, let writeSet) = phase {
            outcome.draft = draft
            outcome.writeSet = writeSet
        }
        if outcome.preconditions != nil || outcome.writeSet != nil {
            outcome.changes = PluginChanges(to: audited, of: identity, outcome.preconditions, outcome.writeSet)
        }
        let decided = PolicyGate.Decided(
            number: number, request: calledMethod == .dryRun ? audited.asDryRun : audited, identity: identity,
            records: state.records,
            rejection: rejection, hasChanges: outcome.changes != nil, statistics: statistics, startedAt: startedAt,
            traceID: traceID)
        let (required, trail) = gate.record(decided)
        outcome.requiredRecord = required
        phase = .recorded(outcome)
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
