// Most requests are like earlier ones, so pure hooks remember that they accept them (`hook.pure`). No script runs then, and
// the scope needs no copy of the request.

extension HookChain {
    /// Passes over the first hooks of a request for as long as they remember that they accept it, and records their
    /// decisions. Call it after ``beginRequest(hasReadPoint:)``, for a request without the keys of leases.
    ///
    /// - Parameter request: stays unchanged. It is `inout` because Swift would otherwise copy it out of its record.
    /// - Returns: the stage and the position in its chain where the hooks must continue; nil if all have accepted.
    package func recall(
        _ request: inout PluginRequest, _ identity: PluginIdentity
    ) -> (hook: PluginHook, position: Int)? {
        var accepted = 0
        defer {
            if accepted > 0 {
                if recalled.count > accepted { recalled.removeLast(recalled.count - accepted) }
                records = recalled
            }
        }
        if let position = recall(.authz, &request, identity, &accepted) { return (.authz, position) }
        if set.selects(request.rpc).contains(.admitMutate) { return (.admitMutate, 0) }
        return recall(.admitValidate, &request, identity, &accepted).map { (.admitValidate, $0) }
    }

    /// The position of the first hook of one stage that must run.
    ///
    /// - Parameter accepted: counts the hooks that have accepted the request. Their decisions begin ``recalled``.
    @inline(__always)
    private func recall(
        _ hook: PluginHook, _ request: inout PluginRequest, _ identity: PluginIdentity, _ accepted: inout Int
    ) -> Int? {
        for (position, link) in chain(hook).enumerated() {
            if !link.shadows.isEmpty { return position }
            guard isAsked(link, request, identity, isShown: false) else { continue }
            // A circuit breaker must see each call.
            guard link.vm.hasRecalled, !link.isOpen else { return position }
            if accepted == 0 { scope.show(identity, request) }
            guard link.vm.recall(hook) else { return position }
            let isSame =
                accepted < recalled.count && recalled[accepted].plugin === link.label
                && recalled[accepted].hook == hook
            if !isSame {
                recalled.removeLast(recalled.count - accepted)
                recalled.append(
                    DecisionRecord(plugin: link.label, hook: hook, verdict: .allow, microseconds: 0, detail: nil)
                )
            }
            accepted += 1
        }
        return nil
    }
}
