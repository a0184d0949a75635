import CMoonraftLua
import MoonraftBase
import MoonraftText

/// The methods of requests and their operations.
enum RequestFunctions {
    static func warn(_ call: HostCall, _ context: VMContext) throws(HostError) {
        guard context.scope.notes.warnings.count < 8 else { throw HostError("more than 8 warnings") }
        context.scope.notes.warnings.append(context.scope.withoutValues(try call.string(1, "text")).cut(to: 256))
    }

    static func annotate(_ call: HostCall, _ context: VMContext) throws(HostError) {
        let name = try call.string(1, "name").cut(to: 256)
        try annotate(name, context.scope.withoutValues(try call.label(2, "value")).cut(to: 256), context)
    }

    static func setClass(_ call: HostCall, _ context: VMContext) throws(HostError) {
        let name = try call.string(1, "class")
        guard let chosen = RequestClass.ofPlugins.first(where: { $0.name == name }) else {
            throw HostError("the class must be \"high\", \"normal\" or \"low\"")
        }
        try annotate("class", name, context)
        context.scope.notes.requestClass = chosen
    }

    private static func annotate(_ name: String, _ value: String, _ context: VMContext) throws(HostError) {
        // Names are the keys of an object in audit records, so they must be unique.
        if let same = context.scope.notes.annotations.firstIndex(where: { $0.name == name }) {
            context.scope.notes.annotations[same].value = value
            return
        }
        guard context.scope.notes.annotations.count < 16 else { throw HostError("more than 16 annotations") }
        context.scope.notes.annotations.append((name, value))
    }

    /// The index of the operation whose method is called. It must be one that can run.
    static func position(_ call: HostCall, _ scope: HookScope) throws(HostError) -> Int {
        let index = try call.handle(0, MOONRAFT_HANDLE_OP, "self")
        guard scope.request.ops.indices.contains(index) else { throw HostError("this request has no such op") }
        guard scope.request.ops[index].kind != .compare else { throw HostError("a compare has no such method") }
        return index
    }

    /// Edits of such a write are ignored. A change would leave the prefix ready and wrong, and an error would stop its rebuild.
    static func isDerivedByOther(_ op: PluginOp, _ context: VMContext) -> Bool {
        guard let author = op.author, author.id != context.plugin.author.id else { return false }
        return context.plugin.derivedInSet.contains { $0.plugin == author.id && op.key.starts(with: $0.derived.prefix) }
    }

    /// The setters of operations.
    static func set(_ function: HostFunction, _ call: HostCall, _ context: VMContext) throws(HostError) {
        let scope = context.scope
        let index = try call.handle(0, MOONRAFT_HANDLE_OP, "self")
        guard scope.request.ops.indices.contains(index) else { throw HostError("this request has no such op") }
        let before = scope.request.ops[index]
        guard !(scope.request.endsLease || scope.request.isForced) || before.author != nil else {
            throw HostError("the keys of a lease cannot be changed")
        }
        if isDerivedByOther(before, context) {
            if function == .opSetTTL { call.push(false) }
            return
        }
        let kind = scope.request.ops[index].kind
        func only(_ kinds: PluginOp.Kind...) throws(HostError) {
            guard kinds.contains(kind) else { throw HostError("an op of this kind has no such setter") }
        }
        // Each setter makes the view copy the op's keys again.
        let isKey = function == .opSetKey || function == .opSetRangeEnd
        scope.notes.keyBytesSet += scope.request.ops[index].key.count + scope.request.ops[index].rangeEnd.count
        if isKey && call.isString(1) { scope.notes.keyBytesSet += try call.bytes(1, "key").count }
        guard scope.notes.keyBytesSet <= HookNotes.maxKeyBytesSet else {
            throw HostError("one call sets at most \(HookNotes.maxKeyBytesSet >> 20) MiB of keys")
        }
        switch function {
        case .opSetValue:
            try only(.put)
            let value = try call.array(1, "value")
            try context.checkForSecrets(PluginOp(kind: .put, key: before.key, value: value))
            scope.request.ops[index].value = value
            scope.request.ops[index].ignoreValue = false
        case .opSetLease:
            try only(.put)
            scope.request.ops[index].lease = try call.integer(1, "id")
            scope.request.ops[index].ignoreLease = false
            scope.request.ops[index].ttl = 0
        case .opSetTTL:
            try only(.put)
            let seconds = try WriteFunctions.ttl(try? call.integer(1, "seconds"))
            // The key may be a lock. Its holder would renew a lease that no longer has the key, and not notice its end.
            guard before.lease == 0, !before.ignoreLease else { return call.push(false) }
            scope.request.ops[index].ttl = seconds
            call.push(true)
        case .opSetKey:
            try only(.put, .range, .deleteRange)
            let key = try call.array(1, "key")
            guard !key.isEmpty else { throw HostError("key must not be empty") }
            scope.request.ops[index].key = key
        case .opSetRangeEnd:
            try only(.range, .deleteRange)
            scope.request.ops[index].rangeEnd = call.isNil(1) ? [] : try call.array(1, "key")
        default:
            try only(.range)
            let limit = try call.integer(1, "n")
            guard limit >= 0 else { throw HostError("n must not be negative") }
            scope.request.ops[index].limit = limit
        }
        // No user's permissions cover an added write, so the manifests must.
        let key = scope.request.ops[index].key
        let end = scope.request.ops[index].rangeEnd
        if isKey, let author = before.author, !author.mayWrite(key, end), !context.plugin.author.mayWrite(key, end) {
            scope.request.ops[index] = before
            throw scope.refuse("it moves a write of \(author.id) outside its prefixes", detail: HookScope.shown(key))
        }
        let takesSecret =
            isKey ? scope.environment.secrets.cover(before) : scope.notes.hasSeenSecret && function == .opSetValue
        if takesSecret { scope.request.ops[index].isSecret = true }
        scope.isChanged = true
        scope.updateOp(index)
    }
}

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
