import CMoonraftLua

/// `id:may_write`: the roles of the cluster decide first, and then the `authz` hooks, as for a put of the caller.
enum PermissionFunctions {
    static func mayWrite(_ call: HostCall, _ context: VMContext) throws(HostError) {
        let scope = context.scope
        _ = try call.handle(0, MOONRAFT_HANDLE_ID, "self")
        let key = try call.array(1, "key")
        guard !key.isEmpty else { throw HostError("key must not be empty") }
        call.charge(scope.authorizes == nil ? 50 : 500)
        // Timers and expiries have no caller whose permissions a script could pass on.
        guard scope.identity.source != .timer, scope.identity.source != .member,
            key.withUnsafeBytes({ scope.state.permissions?.allows(.write, key: $0) }) != false
        else { return call.push(false) }
        let start = moonraft_monotonic_nanoseconds()
        let put = PluginRequest(rpc: .put, ops: [PluginOp(kind: .put, key: key)])
        guard let authorizes = scope.authorizes else { return call.push(true) }
        guard let isAllowed = try authorizes(put, scope.identity) else { return moonraft_vm_stop(call.vm) }
        call.push(isAllowed)
        // Those hooks have budgets of their own, and their VMs may have had to be created.
        moonraft_vm_extend(call.vm, min(moonraft_monotonic_nanoseconds() - start, 1_000_000_000))
    }
}
