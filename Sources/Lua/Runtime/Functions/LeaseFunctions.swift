import CMoonraftLua

/// `lease.get`
enum LeaseFunctions {
    static func get(_ call: HostCall, _ context: VMContext) throws(HostError) {
        let id = try call.integer(0, "id")
        let scope = context.scope.asker ?? context.scope
        guard let store = scope.storeView else { throw HostError("leases cannot be read here") }
        call.charge(50)
        // Lease 0 means no lease.
        if id == 0 { return call.pushNil() }
        var response = scope.replay.lease(id)
        if response == .unknown { response = store.lease(id) }
        switch response {
        case .absent: call.pushNil()
        case .unknown:
            guard scope.replay.want(id) else {
                throw scope.refuse(size: "it asks for more than \(HookReplay.maxLeases) leases in one request")
            }
            moonraft_vm_stop(call.vm)
        case .found(let lease):
            call.charge(lease.keyCount / 8)
            var pairs: [(String, LuaValue)] = [
                ("ttl", .integer(lease.ttl)), ("remaining", .integer(lease.remaining)),
                ("key_count", .integer(Int64(lease.keyCount))),
            ]
            if let keys = lease.keys { pairs.append(("keys", .array(keys.map { .string($0) }))) }
            if !lease.owner.isEmpty { pairs.append(("owner", .text(lease.owner))) }
            call.push(.table(pairs))
        }
    }
}
