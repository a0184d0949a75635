import MoonraftBase
import MoonraftStateMachine

/// One request that has passed through all hooks at once, on a store that is never behind. Whatever tries a policy without a
/// client gets its verdicts from here: tests, patterns, checks, replays and scans.
package struct PolicyRun {
    /// After the hooks.
    package private(set) var request: PluginRequest
    package private(set) var decision: Decision = .allow
    /// The decisions of the hooks, and then those about their preconditions.
    package private(set) var records: [DecisionRecord] = []
    /// The hook or the precondition that has decided.
    package private(set) var decidingRecord: DecisionRecord?
    /// What the caller must check on its store, and pass to ``settle(unmet:)``. Nil if the request is rejected already.
    package private(set) var preconditions: RequestPreconditions?
    /// What the procedure, timer or job has returned and reported.
    package private(set) var result: [UInt8]?
    package private(set) var findings: [JobState.Finding] = []

    private let identity: PluginIdentity
    private let isDryRun: Bool

    /// Stops at the first hook that does not allow the request.
    ///
    /// - Parameters:
    ///   - script: the procedure, timer or job that the request runs.
    ///   - ending: the keys of the lease that the request ends.
    ///   - plugin: the id of the only binding that runs.
    package init(
        _ request: PluginRequest, _ identity: PluginIdentity, through chain: HookChain, script: ScriptCall? = nil,
        ending: LeaseKeys? = nil, asksAuthz: Bool = true, only plugin: String? = nil
    ) {
        self.request = request
        self.identity = identity
        isDryRun = chain.scope.isDryRun
        chain.beginRequest()
        chain.state.onlyPlugin = plugin
        if let ending { chain.track(ending, endedBy: request, identity) }
        if !asksAuthz || continues(after: chain.authorize(request, identity)) { admit(through: chain, script) }
        records = chain.records
        decidingRecord = records.last
        let missing = request.isForced ? chain.set.missingSubscribers(in: records) : []
        if !missing.isEmpty {
            decidingRecord = records.first { missing.contains($0.pluginID) }
            decision = .deny(RPCStatus(.failedPrecondition, "the plugin has missed the keys"))
        }
        if decision.isAllowed { preconditions = chain.state.preconditions } else { result = nil }
    }

    private mutating func admit(through chain: HookChain, _ script: ScriptCall?) {
        request.dropLeaseKeys()
        if let script {
            let outcome = chain.run(script, &request, identity)
            result = outcome.result
            findings = chain.scope.notes.findings
            guard continues(after: outcome.decision), !request.ops.isEmpty else { return }
        }
        let mutation = chain.mutate(&request, identity)
        if continues(after: mutation.decision) { _ = continues(after: chain.validate(request, identity)) }
    }

    private mutating func continues(after next: Decision) -> Bool {
        guard case .allow(let warnings) = decision, case .allow(let more) = next else {
            decision = next
            return false
        }
        decision = .allow(warnings: warnings + more)
        return true
    }

    /// Completes the verdict.
    ///
    /// - Parameter unmet: the ``preconditions`` that do not hold, as in `ApplyResult.unmet`.
    package mutating func settle(unmet: [Int]) {
        guard let preconditions else { return }
        let outcome = isDryRun ? preconditions.outcome(unmet) : preconditions.failed(unmet, request, identity)
        records += outcome.decisions
        decidingRecord = outcome.decisions.first ?? decidingRecord
        _ = continues(after: outcome.denial.map(Decision.deny) ?? .allow(warnings: outcome.warnings))
    }

    /// The first plugin that rejects the request, fails on it, or would reject it if it were enforced.
    package var objection: DecisionRecord? { records.first { [.deny, .wouldDeny, .error].contains($0.verdict) } }
}

/// Runs the `authz` hooks for `id:may_write`, while the chain of the request is in the middle of another hook.
final class SecondAuthorization {
    private let set: PluginSet
    private unowned let scope: HookScope
    private lazy var chain = HookChain(set, storeView: scope.storeView, isDryRun: true)

    init(_ set: PluginSet, for scope: HookScope) {
        self.set = set
        self.scope = scope
    }

    /// Nil if a hook must wait. The hook that has asked then waits in its place, and asks again.
    func allows(_ request: PluginRequest, _ identity: PluginIdentity) throws(HostError) -> Bool? {
        chain.beginRequest(providerCalls: scope.state.providerCalls)
        chain.scope.asker = scope
        switch chain.authorize(request, identity) {
        case .allow: return true
        case .wait(let dependency):
            scope.notes.waitsForProvider = dependency == .provider
            return nil
        case .deny:
            guard let failed = chain.records.last, failed.verdict == .error else { return false }
            throw scope.refuse("the authz hook of \(failed.pluginID) has failed", detail: failed.detail?.text)
        }
    }
}
