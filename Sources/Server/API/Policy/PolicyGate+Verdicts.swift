// Carries out and records the verdicts of the plugins.

import KVCodec
import Node
import Plugins
import RPC
import StateMachine

/// What happens to a request after the plugins have decided.
enum Admission {
    /// The request continues with this message. Its bytes are valid only during the callback.
    case admitted(UnsafeRawBufferPointer, AuditTrail?, hasReadPoint: Bool)
    case refused(RPCStatus, AuditTrail?)
}

extension PolicyGate {
    /// Runs the plugins for a request. `body` gets the result on this loop: at once, unless a hook needs to read the
    /// store or an audit record must be written first. `body` must complete the trail that it gets.
    ///
    /// - Parameter caller: the client's identity, if it is already known.
    func admit(
        _ call: ServerCall, _ method: Method, _ message: UnsafeRawBufferPointer, from caller: CallerIdentity? = nil,
        outlivesCall: Bool = false,
        _ body: @escaping (Admission) -> Void
    ) {
        let verdict = judge(call, method, message, from: caller, outlivesCall: outlivesCall)
        settle(verdict, call, message, outlivesCall: outlivesCall, body)
    }

    /// Carries out a verdict.
    ///
    /// - Parameter hasReadPoint: whether the hooks have waited for a read index.
    func settle(
        _ verdict: Verdict, _ call: ServerCall, _ message: UnsafeRawBufferPointer, hasReadPoint: Bool = false,
        outlivesCall: Bool = false, _ body: @escaping (Admission) -> Void
    ) {
        switch verdict {
        case .pass(let trail): body(.admitted(message, trail, hasReadPoint: hasReadPoint))
        case .changed(let changed, let trail):
            changed.withUnsafeBytes { body(.admitted($0, trail, hasReadPoint: hasReadPoint)) }
        case .refused(let status, let trail): body(.refused(status, trail))
        case .awaits(let record, let then):
            let kept = message.array
            outbox.whenWritten(record) { [self] failure in
                // A client that has given up may have written a newer value by now.
                let abandoned: RPCStatus? = outlivesCall || call.isOpen ? nil : .abandoned
                let status = failure.map { RPCStatus(.failedPrecondition, $0) } ?? abandoned
                kept.withUnsafeBytes {
                    settle(status.map(then.failed) ?? then, call, $0, hasReadPoint: hasReadPoint, body)
                }
            }
        case .holds(let held):
            hold(held, call, message) { [self] verdict, message in
                settle(verdict, call, message, hasReadPoint: true, outlivesCall: outlivesCall, body)
            }
        case .asks(let question):
            ask(question, call, message) { [self] verdict, message in
                settle(verdict, call, message, outlivesCall: outlivesCall, body)
            }
        }
    }

    /// Continues a held request.
    ///
    /// - Parameter problem: if set, the request is refused with this error.
    func resume(
        _ held: HeldRequest, _ call: ServerCall, _ message: UnsafeRawBufferPointer, _ problem: RPCStatus?
    ) -> Verdict {
        refreshIfReloaded()
        guard let halfway = held.halfway else {
            if let problem { return .refused(problem, trailOfRefusal(call, held.method, message)) }
            return judge(
                call, held.method, message, from: held.caller, outlivesCall: held.outlivesCall, leases: held.leases,
                hasReadPoint: true)
        }
        let entry = halfway.entry
        if problem == nil && halfway.generation != generation {
            // The plugins have been reloaded, so start again with the original request.
            outbox.entries.give(entry)
            return judge(
                call, held.method, message, from: held.caller, outlivesCall: held.outlivesCall, leases: held.leases,
                hasReadPoint: true)
        }
        plugins.resumeRequest(&entry.record.decisions, halfway.requirements, halfway.replay)
        var progress = halfway.progress
        let outcome =
            problem.map { .denied($0) }
            ?? decide(held.method, &entry.record.request, halfway.identity, message, held.leases, &progress)
        if case .needsReadPoint = outcome {
            held.halfway = self.halfway(
                entry, halfway.identity, progress, started: halfway.started, hasReadPoint: true)
            return .holds(held)
        }
        return conclude(
            outcome, progress, call, entry, halfway.identity, held.leases?.refusal, started: halfway.started)
    }

    /// Returns the verdict after all hooks have run.
    ///
    /// - Parameter refusal: if set, the request is refused even if the hooks agree.
    func conclude(
        _ outcome: HookOutcome, _ progress: HookProgress, _ call: ServerCall, _ entry: AuditEntry,
        _ identity: PluginIdentity, _ refusal: RPCStatus?, started: UInt64?
    ) -> Verdict {
        if !progress.warnings.isEmpty {
            call.addTrailers(progress.warnings.map { ("moonraft-plugin-warning", $0) })
        }
        // Records and metrics describe only what the client sent.
        entry.record.request.detachLeaseKeys()
        // The hooks have decided about an import as about a snapshot.
        if entry.record.request.rpc == .snapshot && Method(call) == .importData {
            entry.record.request.rpc = .importData
        }
        if engine.decisions.isCollecting { engine.decisions.note(plugins.records, entry.record.request, identity) }
        let denial: RPCStatus?
        switch outcome {
        case .allowed:
            let isUnrecorded =
                plugins.set.recordsEveryWrite && plugins.set.isUnrecorded(entry.record.request, identity)
            denial = refusal ?? (isUnrecorded ? .unrecorded : nil)
        case .denied(let status): denial = status
        case .needsReadPoint: preconditionFailure("a request ended while a hook waits")
        }
        let requirements = denial == nil ? plugins.requestRequirements : nil
        let (decided, trail) = record(denial, requirements, entry, identity, started: started)
        let verdict: Verdict
        if let denial {
            verdict = .refused(denial, trail)
        } else if let changed = progress.changed {
            verdict = .changed(changed, trail)
        } else {
            verdict = .pass(trail)
        }
        return decided.map { .awaits($0, then: verdict) } ?? verdict
    }

    /// Creates the audit records of a decision.
    ///
    /// - Parameter started: when the hooks started, in monotonic nanoseconds; nil if none ran.
    /// - Returns: the record that must be written before the request continues, and the trail for its result. Each is
    ///   nil if no plugin wants it. A request with requirements always has a trail.
    private func record(
        _ denial: RPCStatus?, _ requirements: RequestRequirements?, _ entry: AuditEntry, _ identity: PluginIdentity,
        started: UInt64?
    ) -> (required: AuditEntry?, trail: AuditTrail?) {
        let (decided, completed) =
            plugins.set.auditNeeds(of: entry.record.request.rpc)
            ?? plugins.set.auditNeeds(entry.record.request, identity)
        entry.measure()
        if decided == .none && completed == .none && requirements == nil {
            outbox.entries.give(entry)
            return (nil, nil)
        }
        let now = monotonicNanoseconds()
        entry.record.restart(
            id: outbox.nextRequestID(), clusterID: context.node.clusterID, memberID: context.node.memberID,
            identity: identity)
        plugins.takeRecords(&entry.record.decisions)
        if let started { entry.record.hooksMicroseconds = Int64(clamping: (now &- started) / 1000) }
        if let denial {
            entry.record.isAllowed = false
            entry.record.code = Int(denial.code.rawValue)
            entry.record.message = denial.message
        }
        // Allowed reads could wash other records away too, but a required record is never left out.
        let isRead = !entry.record.request.isWrite && decided != .required
        if denial != nil || isRead || Self.probes.contains(entry.record.request.rpc), isStranger(identity) {
            entry.record.isOfStranger = true
            guard outbox.node.admitsStranger() else {
                return (nil, AuditTrail(outbox, entry, admittedAt: now, fate: .summed))
            }
        }
        func trail(_ entry: AuditEntry) -> AuditTrail {
            AuditTrail(
                outbox, entry, admittedAt: now, requirements, isWanted: completed != .none,
                isRecorded: decided != .none || completed != .none)
        }
        if decided == .none { return (nil, trail(entry)) }
        // A refusal shows its id even if no plugin wants the result.
        let needsTrail = completed != .none || requirements != nil || denial != nil
        entry.record.microseconds = Int64(clamping: wallClockNanoseconds() / 1000)
        if decided == .required && outbox.isRequired(entry) {
            // Each stage needs its own entry, because the first is written while the second is not complete yet.
            return (entry, needsTrail ? trail(AuditEntry(entry.record)) : nil)
        }
        guard needsTrail else {
            outbox.handOver(entry)
            return (nil, nil)
        }
        outbox.handOverCopy(entry)
        return (nil, trail(entry))
    }

    /// Calls that a caller without a login may be allowed to make, and that touch no data.
    private static let probes = RPCSet([.authStatus, .status, .memberList])

    /// Whether the caller has no login although it could have one. While nothing authenticates, all callers are
    /// anonymous, and each of their requests is recorded.
    private func isStranger(_ identity: PluginIdentity) -> Bool {
        identity.user.isEmpty
            && (plugins.set.hasAuthn || context.node.status.authRevision.load(ordering: .acquiring) != 0)
    }

    /// The trail of a request that was refused before its hooks ran, because of its call, its message or its client.
    /// Nil if no plugin wants it.
    func trailOfRefusal(
        _ call: ServerCall, _ method: Method, _ message: UnsafeRawBufferPointer, _ user: SignedInUser? = nil
    ) -> AuditTrail? {
        trail(call, method, message, user, isAllowed: false)
    }

    /// The trail of a call about which no hook decides: a login, or a call of the Plugins service. The call does not
    /// wait for its record, so a broken audit plugin can still be replaced.
    ///
    /// - Parameter asksPlugins: whether the `authn` hooks may run to name the caller.
    func trail(
        _ call: ServerCall, _ method: Method, _ message: UnsafeRawBufferPointer, _ user: SignedInUser? = nil,
        isAllowed: Bool = true, asksPlugins: Bool = false
    ) -> AuditTrail? {
        refreshIfReloaded()
        // The set that an activation brings may have the first audit plugin, which must learn who asked.
        let isNeeded = method == .pluginActivate && isAllowed
        guard let kind = method.auditKind, isNeeded || !plugins.set.chain(.audit).isEmpty else { return nil }
        // A record has room for few operations, so a rejected request must not cost the memory for all of them.
        let isCostly = method == .txn && DecodingCost(message, isTxn: true) == .manyFields
        let request = (isCostly ? nil : try? RequestOps.request(method, kind, message)) ?? PluginRequest(rpc: kind)
        let identity = auditedIdentity(call, method, user, asksPlugins: asksPlugins)
        let isWanted = plugins.set.auditNeeds(request, identity) != (.none, .none)
        guard isWanted || isNeeded else { return nil }
        var record = AuditRecord(
            stage: .decided, id: outbox.nextRequestID(), microseconds: 0, clusterID: context.node.clusterID,
            memberID: context.node.memberID, request: request, identity: identity)
        record.isAllowed = isAllowed
        record.ignoresStages = true
        var fate = isStranger(identity) ? AuditTrail.Fate.limitedIfRejected : .written
        if fate != .written && !isAllowed {
            // Decided now, so the client gets no id of a record that will not exist.
            record.isOfStranger = true
            fate = outbox.node.admitsStranger() ? .written : .summed
        }
        return AuditTrail(
            outbox, AuditEntry(record), admittedAt: monotonicNanoseconds(), isWanted: isWanted, isRecorded: isWanted,
            fate: fate)
    }
}

extension PolicyGate.Verdict {
    /// The verdict if the required audit record could not be written in time. It refuses the request.
    fileprivate func failed(_ status: RPCStatus) -> Self {
        switch self {
        case .pass(let trail), .changed(_, let trail): .refused(status, trail)
        case .refused, .awaits, .holds, .asks: self
        }
    }
}

extension RPCStatus {
    /// A write without a required audit record (`plugins.audit-rule`).
    static let unrecorded = RPCStatus(.failedPrecondition, "moonraft: no required audit plugin records this write")

    /// A plugin's denial.
    init(denial code: DenyCode, _ text: String) {
        self.init(RPCCode(rawValue: UInt8(code.rawValue)) ?? .permissionDenied, text)
    }
}
