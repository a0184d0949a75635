import MoonraftBase
import MoonraftPluginRuntime
import MoonraftStateMachine

extension FakeStore {
    /// What has become of a request.
    struct Execution {
        var run: PolicyRun
        /// Nil if the hooks have rejected the request, or if it writes no keys.
        var applied: ApplyResult?

        /// That of the plugins, unless the store has rejected the request.
        var decision: Decision {
            guard run.decision.isAllowed, let error = applied?.error else { return run.decision }
            return .deny(RPCStatus(.failedPrecondition, error.message))
        }
    }

    /// Takes a request through all hooks of a chain that reads this store, and applies it.
    func execute(
        _ original: PluginRequest, _ identity: PluginIdentity, script: ScriptCall? = nil, through chain: HookChain
    ) -> Execution {
        var request = original
        let ending = request.endsLease ? keys(ofLease: request.lease) : nil
        attachLeaseKeys(to: &request, for: identity.user)
        var run = PolicyRun(
            request, identity, through: chain, script: script, ending: ending, asksAuthz: !request.isForced)
        guard run.decision.isAllowed else { return Execution(run: run) }
        let applied = carryOut(run.request, run.preconditions)
        run.settle(unmet: applied?.unmet ?? [])
        return Execution(run: run, applied: applied)
    }

    /// Adds the keys that the store has for the request's leases, unless the test names them itself.
    private func attachLeaseKeys(to request: inout PluginRequest, for user: String) {
        guard request.usesLeases, request.leaseKeys == nil else { return }
        let ids = request.ops.isEmpty ? [request.lease] : Set(request.ops.map(\.lease)).sorted()
        let found = ids.compactMap { keys(ofLease: $0, for: user) }
        if !found.isEmpty {
            request.attach(leaseKeys: found.flatMap { request.endsLease ? $0.attached.keys : $0.guarded.keys })
        }
    }

    /// - Returns: nil if the request writes no keys.
    private func carryOut(_ request: PluginRequest, _ preconditions: RequestPreconditions?) -> ApplyResult? {
        switch request.rpc {
        case .leaseGrant:
            grant(request.lease, PluginLease(ttl: request.ttl, remaining: request.ttl, keyCount: 0, keys: []))
        case .leaseKeepAlive:
            guard var lease = leases[request.lease] else { break }
            lease.remaining = lease.ttl
            grant(request.lease, lease)
        default: if request.isWrite { return apply(request, preconditions) }
        }
        return nil
    }
}
