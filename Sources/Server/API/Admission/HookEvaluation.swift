import MoonraftKVCodec
import MoonraftNode
import MoonraftPluginRuntime
import MoonraftRPC

/// One request in the hooks of one set of plugins, from the first hook to the audit record of their decision.
final class HookEvaluation {
    private let gate: PolicyGate
    /// Captured at the start, because a reload replaces the gate's chain.
    private let chain: HookChain
    private let method: Method
    private let identity: PluginIdentity
    private let isImport: Bool
    private var request: PluginRequest
    private var leases: RequestLeases?
    /// Set while a hook waits.
    private var suspension: HookChain.Suspension?
    /// In monotonic nanoseconds; nil if no script has run.
    private var startedAt: UInt64?
    private var hasChangedOperations = false

    /// The message that replaces the client's; nil if that is unchanged.
    private(set) var changedMessage: [UInt8]?
    private(set) var isRecorded = false
    /// The record that must be written before the request continues.
    private(set) var requiredRecord: AuditRecord?

    init(_ gate: PolicyGate, _ method: Method, _ request: PluginRequest, _ identity: PluginIdentity, isImport: Bool) {
        self.isImport = isImport
        self.gate = gate
        self.method = method
        self.request = request
        self.identity = identity
        chain = gate.plugins
    }

    /// Whether the plugins were replaced before the decision was recorded.
    var isOutdated: Bool { !isRecorded && chain !== gate.plugins }

    // MARK: Leases

    var needsLeaseKeys: Bool {
        request.usesLeases && !chain.set.selects(request.rpc).isDisjoint(with: [.authz, .admitMutate, .admitValidate])
    }

    var leaseIDs: [Int64] { RequestLeases.ids(in: request) }

    /// The lease for which the suspended hook waits.
    var wantedLease: Int64? { suspension?.replay.wantedLease }

    /// - Parameter lease: nil if the wanted lease does not exist.
    func supply(_ lease: PluginLease?) { suspension?.replay.supply(lease.map { .found($0) } ?? .absent) }

    // MARK: Hooks

    /// Prepares the chain. No other request may use it before the next hook has run.
    func begin(_ leases: RequestLeases?, hasReadIndex: Bool) {
        self.leases = leases
        leases?.attach(to: &request)
        chain.beginRequest(hasReadIndex: hasReadIndex)
        if leases != nil || chain.skipCachedHooks(request, identity) { startedAt = monotonicNanoseconds() }
    }

    func authorize() -> Decision { run { chain.authorize(request, identity) } }

    /// Runs the `admit_mutate` hooks, then applies the server's own checks to what they have changed.
    func mutate(_ message: UnsafeRawBufferPointer) -> Decision {
        request.dropLeaseKeys()
        let decision = run {
            let (decision, isChanged) = chain.mutate(&request, identity)
            if isChanged { hasChangedOperations = true }
            return decision
        }
        guard decision.isAllowed, hasChangedOperations else { return decision }
        do {
            let changed = try RequestOps.message(method, request, original: message.array)
            if changed.count > gate.context.options.maxRequestBytes { return .deny(.requestTooLarge) }
            changedMessage = changed
            return changed.withUnsafeBytes { gate.context.validationError(method, $0) }.map(Decision.deny) ?? decision
        } catch {
            return .deny(.undecodable(error))
        }
    }

    /// Runs the `admit_validate` hooks, then the checks that hold even if all hooks allow the request.
    func validate(_ message: UnsafeRawBufferPointer) -> Decision {
        let decision = run { chain.validate(request, identity) }
        guard decision.isAllowed else { return decision }
        do {
            if let replaced = try leases?.replacingUnknownLeases(request, message) { changedMessage = replaced }
        } catch {
            return .deny(.undecodable(error))
        }
        if let rejection = leases?.rejection { return .deny(rejection) }
        return chain.set.recordsEveryWrite && chain.set.isUnrecorded(audited, identity) ? .deny(.unrecorded) : decision
    }

    private func run(_ hooks: () -> Decision) -> Decision {
        if let suspension = suspension.take() { chain.resume(suspension) }
        let decision = hooks()
        if case .wait = decision { suspension = chain.suspend() }
        return decision
    }

    // MARK: Audit

    /// Creates the audit record of the decision. If the request must wait for it, it becomes ``requiredRecord``.
    ///
    /// - Returns: the trail for the request's result; nil if no plugin needs one.
    func record(_ rejection: RPCStatus?) -> AuditTrail? {
        isRecorded = true
        let decided = PolicyGate.Decided(
            request: audited, identity: identity, records: suspension?.records ?? chain.records,
            rejection: rejection, requirements: rejection == nil ? chain.requestRequirements : nil,
            startedAt: startedAt)
        let (required, trail) = gate.record(decided)
        requiredRecord = required
        return trail
    }

    /// Records and metrics describe only what the client sent. The hooks see an import as a snapshot, so it
    /// gets its own kind back here.
    private var audited: PluginRequest {
        var audited = request
        audited.detachLeaseKeys()
        if isImport { audited.rpc = .importData }
        return audited
    }
}

extension RPCStatus {
    /// A write without a required audit record (`plugins.audit-rule`).
    static let unrecorded = RPCStatus(.failedPrecondition, "moonraft: no required audit plugin records this write")
}
