import CMoonraftLua

/// `id:may_write`: the roles of the cluster decide first, and then the `authz` hooks, as for a put of the caller.
enum PermissionFunctions {
    static func mayWrite(_ call: HostCall, _ context: VMContext) throws(HostError) {
        let scope = context.scope
        _ = try call.handle(0, MOONRAFT_HANDLE_ID, "self")
        let key = try call.array(1, "key")
        guard !key.isEmpty else { throw HostError("key must not be empty") }
        call.charge(50)
        // Timers and expiries have no caller whose permissions a script could pass on.
        guard scope.identity.source != .timer, scope.identity.source != .member,
            key.withUnsafeBytes({ scope.permissions?.allows(.write, key: $0) }) != false
        else { return call.push(false) }
        let start = moonraft_monotonic_nanoseconds()
        guard let authorizer = scope.authorizer() else { return call.push(true) }
        // Creating its VMs is not the work of this script.
        moonraft_vm_extend(call.vm, moonraft_monotonic_nanoseconds() - start)
        authorizer.beginRequest()
        let put = PluginRequest(rpc: .put, ops: [PluginOp(kind: .put, key: key)])
        call.push(authorizer.authorize(put, scope.identity).isAllowed)
    }
}
