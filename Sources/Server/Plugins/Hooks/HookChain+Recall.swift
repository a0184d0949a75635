// Most requests are like earlier ones, so pure hooks remember that they accept them (`hook.pure`). No script runs then, and
// the scope needs no copy of the request.

extension HookChain {
    /// Passes over the first hooks of a request for as long as they remember that they accept it, and records their
    /// decisions. Call it after ``beginRequest(hasReadPoint:)``, for a request without the keys of leases.
    ///
    /// - Returns: the stage and the position in its chain where the hooks must continue; nil if all have accepted.
    package func recall(_ request: PluginRequest, _ identity: PluginIdentity) -> (hook: PluginHook, position: Int)? {
        var isShown = false
        if let position = recall(.authz, request, identity, &isShown) { return (.authz, position) }
        if set.selects(request.rpc).contains(.admitMutate) { return (.admitMutate, 0) }
        return recall(.admitValidate, request, identity, &isShown).map { (.admitValidate, $0) }
    }

    /// The position of the first hook of one stage that must run.
    @inline(__always)
    private func recall(
        _ hook: PluginHook, _ request: PluginRequest, _ identity: PluginIdentity, _ isShown: inout Bool
    ) -> Int? {
        for (position, link) in chain(hook).enumerated() {
            if !link.shadows.isEmpty { return position }
            guard isAsked(link, request, identity, isShown: false) else { continue }
            // A circuit breaker must see each call.
            guard link.vm.hasRecalled, !link.isOpen else { return position }
            if !isShown { scope.show(identity, request) }
            isShown = true
            guard link.vm.recall(hook) else { return position }
            records.append(
                DecisionRecord(plugin: link.plugin.label, hook: hook, verdict: .allow, microseconds: 0, detail: nil))
        }
        return nil
    }
}
