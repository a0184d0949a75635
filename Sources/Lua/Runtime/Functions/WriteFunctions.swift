import CMoonraftLua
import MoonraftStateMachine

/// `kv.put`, `kv.delete`, `op:put` and `op:delete`. They collect writes, which join the request when the script has
/// returned without an error.
enum WriteFunctions {
    /// The keys and values that plugins add to one request, in bytes.
    static let maxBytes = 1 << 20
    /// The longest lifetime of a key, a hundred years.
    static let maxTTLSeconds: Int64 = 100 * 365 * 86_400

    static func add(_ function: HostFunction, _ call: HostCall, _ context: VMContext) throws(HostError) {
        let scope = context.scope
        guard scope.request.writesKeys else {
            throw HostError("writes can only be added to a request that writes keys")
        }
        let isTied = function == .opPut || function == .opDelete
        let first = isTied ? 1 : 0
        let isPut = function == .kvPut || function == .opPut
        var op = PluginOp(kind: isPut ? .put : .deleteRange, key: [])
        if isTied { op.path = scope.request.ops[try RequestFunctions.position(call, scope)].path }
        if isPut {
            op.key = try call.array(first, "key")
            op.value = try value(call, first + 1)
            try readOptions(call.any(first + 2), into: &op)
        } else if call.isString(first) {
            op.key = try call.array(first, "key")
        } else {
            let keys = try QueryTable(keys: call.any(first))
            op.key = keys.key
            op.rangeEnd = keys.end
        }
        guard !op.key.isEmpty else { throw HostError("key must not be empty") }
        let author = context.plugin.author
        guard author.mayWrite(op.key, op.rangeEnd), !op.key.starts(with: ScriptCall.keyPrefix) else {
            throw scope.refuse("it writes outside the prefixes in its manifest", detail: HookScope.shown(op.key))
        }
        try context.checkForSecrets(op)
        op.author = author
        if isPut, keepsLease(op, call.any(first + 2), context) {
            guard let lease = presentLease(of: op.key, context) else { return moonraft_vm_stop(call.vm) }
            op.lease = lease
        }
        try append(op, to: scope)
        call.charge(20 + (op.key.count + op.value.count) / 64)
    }

    /// A job or a timer that rewrites a client's key must not make it permanent by accident.
    private static func keepsLease(_ put: PluginOp, _ options: LuaValue, _ context: VMContext) -> Bool {
        guard let hook = context.scope.script?.hook, hook != .procedure else { return false }
        return options["lease"] == nil && put.ttl == 0
            && !context.plugin.derived.contains { put.key.starts(with: $0.prefix) }
    }

    /// 0 for none. Nil if the script must wait until other writes are applied.
    private static func presentLease(of key: [UInt8], _ context: VMContext) -> Int64? {
        guard let view = context.scope.storeView else { return 0 }
        var store = context.scope.trackedStore(view, for: context.plugin, seeing: .none)
        // A script that rewrites a key has a tracked read of it already.
        store.reader = nil
        guard let pairs = try? store.range(key, [], limit: 1, keysOnly: true).keys, pairs.first?.isPending != true
        else {
            return nil
        }
        return pairs.first?.lease ?? 0
    }

    private static func append(_ op: PluginOp, to scope: HookScope) throws(HostError) {
        let earlier = scope.request.added
        let replaced = scope.rules.change == nil ? nil : earlierPut(replacedBy: op, in: &scope.notes)
        let limit = PluginWriteSet.maxWrites + (scope.state.reads?.extraLimit ?? 0)
        guard replaced != nil || earlier.count + scope.notes.added.count < limit else {
            throw scope.refuse(size: "it adds more than \(limit) writes to one request")
        }
        if scope.notes.added.isEmpty { scope.addedBytes = earlier.reduce(0) { $0 + $1.bytes } }
        let bytes = scope.addedBytes + op.bytes - (replaced.map { scope.notes.added[$0].bytes } ?? 0)
        guard bytes <= maxBytes else {
            throw scope.refuse(size: "it adds more than \(maxBytes >> 20) MiB to one request")
        }
        scope.addedBytes = bytes
        if let replaced { scope.notes.added[replaced] = op } else { scope.notes.added.append(op) }
    }

    /// A rule that keeps a total puts the same key for each change of a request, and only its last put counts.
    private static func earlierPut(replacedBy op: PluginOp, in notes: inout HookNotes) -> Int? {
        guard op.kind == .put else { return nil }
        notes.addedIndex.update(notes.added[...])
        let positions = notes.addedIndex.entries(of: op.key).lazy.map(\.position)
        let last = positions.last { notes.added[$0].interval.contains(op.key) }
        return last.flatMap { notes.added[$0].kind == .put ? $0 : nil }
    }

    private static func value(_ call: HostCall, _ index: Int) throws(HostError) -> [UInt8] {
        if call.isString(index) { return try call.array(index, "value") }
        guard let number = try? call.integer(index, "value") else {
            throw HostError("value must be a string or an integer")
        }
        return Array(String(number).utf8)
    }

    private static func readOptions(_ options: LuaValue, into op: inout PluginOp) throws(HostError) {
        if options == .null { return }
        guard let pairs = options.pairs else { throw HostError("options must be a table") }
        for pair in pairs {
            switch pair.key.string {
            case "ttl": op.ttl = try ttl(pair.value.integer)
            case "lease":
                guard let lease = pair.value.integer else { throw HostError("lease must be an integer") }
                op.lease = lease
            default: throw HostError("unknown option \(pair.key.described); there are lease and ttl")
            }
        }
        guard op.ttl == 0 || op.lease == 0 else { throw HostError("a put has a lease or a ttl, not both") }
    }

    static func ttl(_ seconds: Int64?) throws(HostError) -> Int64 {
        guard let seconds, (1...maxTTLSeconds).contains(seconds) else {
            throw HostError("a ttl is a whole number of seconds from 1 to \(maxTTLSeconds)")
        }
        return seconds
    }
}

/// `job.report`
enum JobFunctions {
    static func report(_ call: HostCall, _ context: VMContext) throws(HostError) {
        let scope = context.scope
        let key = Array(try call.array(0, "key").prefix(JobState.Finding.maxBytes))
        let text = scope.withoutValues(try call.string(1, "text")).cut(to: JobState.Finding.maxBytes)
        call.charge(20)
        scope.notes.findingCount += 1
        if scope.notes.findings.count < JobState.maxFindings {
            scope.notes.findings.append(.init(key: key, text: text))
        }
    }
}
