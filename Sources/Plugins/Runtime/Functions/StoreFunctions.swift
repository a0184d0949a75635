import CMoonraftLua
import MoonraftKVCodec
import MoonraftStateMachine

/// `store.*`, the table that the VMs of a binding share, and `kv.*`, the node's keys.
enum StoreFunctions {
    static let maxRangeKeys = TrackedStore.maxRangeKeys
    static let maxCount = 100_000

    static func store(_ function: HostFunction, _ call: HostCall, _ context: VMContext) throws(HostError) {
        let now = context.clock.monotonic()
        let key = try call.array(0, "key")
        guard key.count <= PluginStore.maxKeyBytes else {
            throw HostError("a store key has at most \(PluginStore.maxKeyBytes) bytes")
        }
        let shared = context.plugin.shared.store
        let store = context.scope.isDryRun ? shared.copy(of: key, now: now) : shared
        func ttl(_ index: Int) throws(HostError) -> Double? {
            if call.isNil(index) { return nil }
            let ttl = try call.number(index, "ttl")
            guard ttl > 0 else { throw HostError("ttl must be positive") }
            return ttl
        }
        switch function {
        case .storeGet: call.push(store.get(key, now: now) ?? .null)
        case .storeDelete: store.delete(key, now: now)
        case .storeSet:
            let value = call.any(1)
            switch value {
            case .integer, .number, .boolean: break
            case .string(let bytes):
                guard bytes.count <= PluginStore.maxValueBytes else {
                    throw HostError("a store value has at most \(PluginStore.maxValueBytes) bytes")
                }
            default: throw HostError("a store value is a string, number or boolean")
            }
            store.set(key, value, ttl: try ttl(2), now: now)
        default:
            let amount = call.isNil(1) ? 1 : try call.integer(1, "n")
            guard let sum = store.increment(key, by: amount, ttl: try ttl(2), now: now) else {
                throw HostError("the stored value is not an integer, or the sum is out of range")
            }
            context.scope.sum = sum
            call.push(sum)
        }
    }

    /// `limit.take`
    static func take(_ call: HostCall, _ context: VMContext) throws(HostError) {
        let key = try call.bytes(0, "key")
        guard key.count <= PluginStore.maxKeyBytes else {
            throw HostError("the key of a limit has at most \(PluginStore.maxKeyBytes) bytes")
        }
        let limit = try call.integer(1, "per_second")
        guard (1...1_000_000_000).contains(limit) else { throw HostError("per_second must be from 1 to 1,000,000,000") }
        let members = call.isNil(2) ? nil : try call.integer(2, "members")
        guard members ?? 1 >= 1 else { throw HostError("members must be at least 1") }
        let environment = context.plugin.environment
        let isWithin = environment.rates.take(
            Array(context.plugin.id.utf8) + [0] + key, limit: limit, members: members,
            counts: !context.scope.isDryRun, environment.clock)
        context.scope.sum = isWithin ? 1 : 0
        call.push(isWithin)
    }

    // MARK: - The node's keys

    static func kv(_ function: HostFunction, _ call: HostCall, _ context: VMContext) throws(HostError) {
        guard let store = context.scope.storeView else { throw HostError("the store cannot be read here") }
        context.scope.notes.hasRead = true
        let read = try prepare(function, call, context)
        do throws(TrackedStore.Failure) {
            try read(context.scope.trackedStore(store, for: context.plugin))
        } catch {
            switch error {
            case .needsAppliedState: moonraft_vm_stop(call.vm)
            case .tooManyReads:
                throw context.scope.refuse("it reads more than \(Additions.maxReads) keys and ranges")
            case .rangeTooWide: throw HostError("the range has more than \(maxCount) keys")
            case .compareTooWide:
                throw HostError("the branch depends on a compare of more than \(maxRangeKeys) keys")
            }
        }
        // A hook must not take a damaged key for a missing one.
        if store.takeDamage() { throw HostError("a stored record is damaged") }
    }

    /// Checks the arguments, and returns the read.
    private static func prepare(_ function: HostFunction, _ call: HostCall, _ context: VMContext) throws(HostError)
        -> (TrackedStore) throws(TrackedStore.Failure) -> Void
    {
        // Each read looks through the writes that the script has added.
        if function != .kvRevision && function != .kvAge { call.charge(50 + context.scope.notes.added.count / 8) }
        switch function {
        case .kvRevision: return { call.push($0.revision) }
        case .opWillRun:
            let path = context.scope.request.ops[try RequestFunctions.position(call, context.scope)].path
            return { store throws(TrackedStore.Failure) in call.push(try store.runs(path)) }
        case .kvGet:
            let key = try call.array(0, "key")
            return { store throws(TrackedStore.Failure) in
                guard let kv = try store.get(key) else { return call.pushNil() }
                call.push(encoded: encode(kv, keysOnly: false, context))
            }
        case .kvStats:
            let prefix = try call.array(0, "prefix")
            return { store throws(TrackedStore.Failure) in
                let total = try store.total(prefix.isEmpty ? [0] : prefix, KeyRange.prefixEnd(prefix))
                call.push(.table([("keys", .integer(Int64(total.keys))), ("bytes", .integer(Int64(total.bytes)))]))
            }
        case .kvAge:
            let revision = try call.integer(0, "revision")
            return { store in
                let (after, before) = store.store.written(revision)
                let now = context.clock.now()
                call.push(max(0, now - before))
                if let after { call.push(max(0, now - after)) }
            }
        case .kvFirst:
            let query = try query(call.any(0), defaultLimit: 1, maximum: 1)
            guard let order = PluginOrder(rawValue: try call.string(1, "order")) else {
                let known = PluginOrder.allCases.map { "\"\($0.rawValue)\"" }.joined(separator: ", ")
                throw HostError("order must be one of \(known)")
            }
            return { store throws(TrackedStore.Failure) in
                let count = try store.count(query.key, query.end, limit: maxCount + 1)
                guard count <= maxCount else { throw .rangeTooWide }
                call.charge(count)
                let isDescending = call.any(2) == .boolean(true)
                let found = try store.first(query.key, query.end, of: count, by: order, descending: isDescending)
                if let found { call.push(encoded: encode(found, keysOnly: true, context)) } else { call.pushNil() }
            }
        case .kvCount:
            let query = try query(call.any(0), defaultLimit: maxCount, maximum: maxCount)
            return { store throws(TrackedStore.Failure) in
                let count = try store.count(query.key, query.end, limit: query.limit)
                call.charge(max(0, count) / 8)
                call.push(Int64(count))
            }
        default:
            let query = try query(call.any(0), defaultLimit: maxRangeKeys, maximum: maxRangeKeys)
            return { store throws(TrackedStore.Failure) in
                let (keys, more) = try store.range(query.key, query.end, limit: query.limit, keysOnly: query.keysOnly)
                call.charge(keys.count * 10)
                let items = keys.prefix(query.limit).flatMap { encode($0, keysOnly: query.keysOnly, context) }
                call.push(encoded: [UInt8(MOONRAFT_ARRAY)] + items + [UInt8(MOONRAFT_END)])
                call.push(more)
            }
        }
    }

    private static func encode(_ kv: PluginKeyValue, keysOnly: Bool, _ context: VMContext) -> [UInt8] {
        var pairs: [(String, LuaValue)] = [("key", .string(kv.key))]
        if !keysOnly && context.mayRead(kv) { pairs.append(("value", .string(kv.value))) }
        if kv.isPending { return [UInt8(MOONRAFT_PENDING)] + LuaEncoder.encode(.table(pairs)) }
        pairs.append(("create_revision", .integer(kv.createRevision)))
        pairs.append(("mod_revision", .integer(kv.modRevision)))
        pairs.append(("version", .integer(kv.version)))
        pairs.append(("lease", .integer(kv.lease)))
        return LuaEncoder.encode(.table(pairs))
    }

    /// The keys that a table with `key` and `range_end`, or with `prefix`, selects.
    static func range(_ value: LuaValue) throws(HostError) -> (key: [UInt8], end: [UInt8]) {
        guard value.pairs != nil, value["limit"] == nil, value["keys_only"] == nil else {
            throw HostError("expected a key, or a table with prefix, or with key and range_end")
        }
        let query = try query(value, defaultLimit: 1, maximum: 1)
        return (query.key, query.end)
    }

    private static func query(
        _ value: LuaValue, defaultLimit: Int, maximum: Int
    ) throws(HostError) -> (key: [UInt8], end: [UInt8], limit: Int, keysOnly: Bool) {
        guard let pairs = value.pairs else { throw HostError("the query must be a table") }
        var key: [UInt8]?
        var end: [UInt8] = []
        var limit = defaultLimit
        var keysOnly = false
        for pair in pairs {
            switch pair.key.string {
            case "key": key = pair.value.bytes
            case "range_end":
                guard let bytes = pair.value.bytes else { throw HostError("range_end must be a string") }
                end = bytes
            case "prefix":
                guard let prefix = pair.value.bytes else { throw HostError("prefix must be a string") }
                key = prefix.isEmpty ? [0] : prefix
                end = KeyRange.prefixEnd(prefix)
            case "limit":
                guard let asked = pair.value.integer, asked > 0 else {
                    throw HostError("limit must be a positive integer")
                }
                limit = Int(min(asked, Int64(maximum)))
            case "keys_only":
                guard let flag = pair.value.boolean else { throw HostError("keys_only must be true or false") }
                keysOnly = flag
            default: throw HostError("unknown field \(pair.key.described) in the query")
            }
        }
        guard let key, !key.isEmpty else { throw HostError("the query needs key or prefix") }
        return (key, end, limit, keysOnly)
    }
}
