// Creates the audit records of requests.

import MoonraftBase
import MoonraftPluginRuntime
import MoonraftRPC
import MoonraftThreads

extension PolicyGate {
    /// A request after its hooks.
    struct Decided {
        let number: UInt64
        let request: PluginRequest
        let identity: PluginIdentity
        let records: [DecisionRecord]
        let rejection: RPCStatus?
        /// Whether plugins have attached anything to the write, so it can still be rejected at apply.
        let hasChanges: Bool
        /// Counts the outcome of a procedure, timer or job.
        let statistics: ScriptStatistics?
        /// When the hooks started; nil if no script ran.
        let startedAt: Instant?
        /// Nil unless the request is sampled.
        let traceID: String?
    }

    /// Creates the audit records of a decision.
    ///
    /// - Returns: the record that must be written before the request continues, and the trail for its result. Each is
    ///   nil if no plugin wants it. A request that runs a script always has a trail.
    func record(_ decided: Decided) -> (required: AuditRecord?, trail: AuditTrail?) {
        let request = decided.request
        let identity = decided.identity
        let rejection = decided.rejection
        if request.rpc != .dryRun { engine.decisions.note(decided.records, request, identity) }
        // If no script has added anything, the member has only done what it does without plugins.
        let isIdle = request.isForced && request.added.isEmpty
        let needs = isIdle ? (decided: .none, completed: .none) : plugins.set.auditNeeds(request, identity)
        let hasFailed = decided.records.contains { $0.verdict == .error }
        // The id of a request also leads to the errors of its scripts.
        let isRecorded = needs != (.none, .none) || hasFailed
        // Only its result says for certain which keys a revocation deletes, and so which plugins want it.
        let wantsResult =
            needs.completed != .none
            || (request.rpc == .leaseRevoke && plugins.set.selects(request.rpc).contains(.audit))
        let needsTrail = wantsResult || (isRecorded && decided.hasChanges) || decided.statistics != nil
        guard isRecorded || needsTrail else { return (nil, nil) }

        let now = Instant.now
        var record = newRecord(request, identity, number: decided.number, traceID: decided.traceID)
        record.decisions = decided.records
        if hasFailed { engine.failures.note(record, id: outbox.memberPrefix + record.id) }
        if let startedAt = decided.startedAt { record.hooksMicroseconds = (now - startedAt).wholeMicroseconds }
        if let rejection {
            record.isAllowed = false
            record.code = Int(rejection.code.rawValue)
            record.message = rejection.message
        }
        // A flood of allowed reads could displace other records too, but a required record is never omitted.
        let isOptionalRead = !request.isWrite && needs.decided != .required
        if rejection != nil || isOptionalRead || Self.probes.contains(request.rpc), isUnauthenticated(identity) {
            record.isOfUnauthenticatedClient = true
            if !outbox.node.admitsUnauthenticated() {
                return (nil, AuditTrail(outbox, record, admittedAt: now, fate: .summed))
            }
        }
        var trail: AuditTrail?
        // A rejection shows its id even if no plugin wants the result.
        if needsTrail || rejection != nil {
            trail = AuditTrail(
                outbox, record, admittedAt: now, isWanted: wantsResult, isRecorded: isRecorded)
            trail?.statistics = decided.statistics
        }
        if needs.decided == .none { return (nil, trail) }
        record.microseconds = timeSince1970().wholeMicroseconds
        if needs.decided == .required && outbox.isRequired(record) { return (record, trail) }
        outbox.add(record)
        return (nil, trail)
    }

    private func newRecord(_ request: PluginRequest, _ identity: PluginIdentity, number: UInt64, traceID: String?)
        -> AuditRecord
    {
        var request = request
        plugins.set.markSecrets(in: &request)
        var record = AuditRecord(
            stage: .decided, id: outbox.requestID(number), microseconds: 0, clusterID: context.node.clusterID,
            memberID: context.node.memberID, request: request, identity: identity)
        if let traceID { record.traceID = traceID }
        return record
    }

    /// Calls that an unauthenticated caller may be allowed to make, and that touch no data.
    private static let probes = RPCSet([.authStatus, .status, .memberList])

    /// Whether the caller is unauthenticated although authentication is available. Without any authentication, all
    /// callers are anonymous, and each of their requests is recorded.
    private func isUnauthenticated(_ identity: PluginIdentity) -> Bool {
        identity.user.isEmpty
            && (plugins.set.hasAuthn || context.node.status.replicated.authRevision.load(ordering: .acquiring) != 0)
    }

    /// The trail of a call that no hook evaluates: a login, a call of the Plugins service, or a request that was
    /// rejected before its hooks. The call does not wait for its record, so a broken audit plugin can still be
    /// replaced.
    ///
    /// - Parameters:
    ///   - asksPlugins: whether the `authn` hooks may run to identify the caller.
    ///   - known: the caller, if the service has identified it.
    package func trail(
        _ call: ServerCall, _ method: Method, _ message: UnsafeRawBufferPointer, _ user: SignedInUser? = nil,
        isAllowed: Bool = true, asksPlugins: Bool = false, known: PluginIdentity? = nil
    ) -> AuditTrail? {
        refreshIfReloaded()
        // The activated set may contain the first audit plugin, which must record the requester.
        let isNeeded = method == .pluginActivate && isAllowed
        guard let kind = method.auditKind, isNeeded || !plugins.set.chain(.audit).isEmpty else { return nil }
        // A record has room for few operations, so a rejected request must not cost the memory for all of them.
        let isCostly = method == .txn && DecodingCost(message, of: .txn) == .manyFields
        var request = (isCostly ? nil : try? RequestOps.request(method, kind, message)) ?? PluginRequest(rpc: kind)
        if Method(call) == .dryRun { request = request.asDryRun }
        let identity = known ?? auditedIdentity(call, method, user, asksPlugins: asksPlugins)
        let isWanted = plugins.set.auditNeeds(request, identity) != (.none, .none)
        guard isWanted || isNeeded else { return nil }
        var record = newRecord(request, identity, number: outbox.nextRequestNumber(), traceID: call.trace?.id)
        record.isAllowed = isAllowed
        record.ignoresStages = true
        var fate = isUnauthenticated(identity) ? AuditTrail.Disposition.limitedIfRejected : .written
        if fate != .written && !isAllowed {
            // Decided now, so the client gets no id of a record that will not exist.
            record.isOfUnauthenticatedClient = true
            fate = outbox.node.admitsUnauthenticated() ? .written : .summed
        }
        return AuditTrail(
            outbox, record, admittedAt: Instant.now, isWanted: isWanted, isRecorded: isWanted,
            fate: fate)
    }
}
