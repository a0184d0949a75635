// Most requests resemble earlier ones, so the decisions of pure hooks to allow a request are cached (`hook.pure`). On a
// cache hit no script runs, and the scope needs no copy of the request.

extension HookChain {
    /// Skips the first hooks of a request for as long as their caches allow it, and records their decisions. Call it
    /// before the first hook, for a request without the keys of leases.
    ///
    /// - Returns: whether any hook must still run.
    package func skipCachedHooks(_ request: PluginRequest, _ identity: PluginIdentity) -> Bool {
        if let index = firstUncached(.authz, request, identity) {
            state.start = HookState.Position(hook: .authz, index: index)
        } else if set.selects(request.rpc).contains(.admitMutate) {
            state.start = HookState.Position(hook: .admitMutate, index: 0)
        } else if let index = firstUncached(.admitValidate, request, identity) {
            state.start = HookState.Position(hook: .admitValidate, index: index)
        } else {
            state.start = HookState.Position(hook: .audit, index: 0)
        }
        return state.start.hook != .audit
    }

    private func firstUncached(_ hook: PluginHook, _ request: PluginRequest, _ identity: PluginIdentity) -> Int? {
        for (index, link) in chain(hook).enumerated() {
            // Each plugin sees other operations in a snapshot.
            if !link.shadows.isEmpty || request.rpc == .snapshot { return index }
            guard isAsked(link, request, identity, isShown: false) else { continue }
            // A circuit breaker must see each call.
            guard link.vm.hasCacheHit, !link.isOpen else { return index }
            if records.isEmpty { scope.show(identity, request) }
            guard link.vm.lookUpCache(hook) else { return index }
            state.records.append(
                DecisionRecord(plugin: link.plugin.label, hook: hook, verdict: .allow, microseconds: 0, detail: nil))
        }
        return nil
    }
}
