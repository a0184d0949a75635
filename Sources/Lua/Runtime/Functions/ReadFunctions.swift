import CMoonraftLua
import MoonraftKVCodec
import MoonraftStateMachine

/// `kv.*` and the methods of operations that read the node's keys.
enum ReadFunctions {
    static let maxRangeKeys = TrackedStore.maxRangeKeys
    static let maxCount = 100_000

    private typealias Read = (TrackedStore) throws(TrackedStore.Failure) -> Void

    static func run(_ function: HostFunction, _ call: HostCall, _ context: VMContext) throws(HostError) {
        guard let store = context.scope.storeView else { throw HostError("the store cannot be read here") }
        context.scope.notes.hasRead = true
        let read = try prepare(function, call, context)
        try carryOut(call, context) { () throws(TrackedStore.Failure) in
            try read(context.scope.trackedStore(store, for: context.plugin, seesRequest: context.scope.change != nil))
        }
    }

    /// Turns the failure of a read into an error of the script, or stops the script.
    static func carryOut(_ call: HostCall, _ context: VMContext, _ read: () throws(TrackedStore.Failure) -> Void)
        throws(HostError)
    {
        do throws(TrackedStore.Failure) {
            try read()
        } catch {
            switch error {
            case .needsAppliedState: moonraft_vm_stop(call.vm)
            case .tooManyReads:
                throw context.scope.refuse(size: "it reads more than \(PluginWriteSet.maxReads) keys and ranges")
            case .noSuchRevision: throw HostError("the store does not have this revision; it may have been compacted")
            case .rangeTooWide: throw HostError("the range has more than \(maxCount) keys")
            case .hasNoRevisions: throw HostError("kv.first cannot order the keys that this request writes")
            case .compareTooWide:
                throw HostError("the branch depends on a compare of more than \(maxRangeKeys) keys")
            }
        }
        // A hook must not take a damaged key for a missing one.
        if context.scope.storeView?.takeDamage() == true { throw HostError("a stored record is damaged") }
    }

    /// Checks the arguments, and returns the read.
    private static func prepare(_ function: HostFunction, _ call: HostCall, _ context: VMContext) throws(HostError)
        -> Read
    {
        // Reads of ranges look through all writes that the script has added.
        let seesOwnWrites = function != .opDeleted && function != .opPrevious && function != .kvGet
        if function != .kvRevision && function != .kvAge {
            call.charge(50 + (seesOwnWrites ? context.scope.notes.added.count / 8 : 0))
        }
        switch function {
        case .kvRevision: return { call.push($0.revision) }
        case .kvState:
            let prefix = try call.array(0, "prefix")
            guard let (plugin, derived) = context.plugin.derivedInSet.first(where: { $0.derived.prefix == prefix })
            else { return { _ in call.pushNil() } }
            return { call.push($0.store.state(of: derived, plugin: plugin).rawValue) }
        case .opWillRun:
            let path = context.scope.request.ops[try RequestFunctions.position(call, context.scope)].path
            return { store throws(TrackedStore.Failure) in call.push(try store.runs(path)) }
        case .opDeleted: return try deleted(call, context)
        case .opPrevious:
            let position = try RequestFunctions.position(call, context.scope)
            let key = context.scope.request.ops[position].key
            let endsLease = context.scope.request.endsLease
            return { store throws(TrackedStore.Failure) in
                push(
                    try store.before(operation: position, in: KeyInterval(key), endsLease: endsLease).get(key), call,
                    context)
            }
        case .kvGet:
            let key = try call.array(0, "key")
            let options = try QueryTable(options: call.any(1))
            noteRead(key, [], context.scope)
            return { store throws(TrackedStore.Failure) in push(try options.view(of: store).get(key), call, context) }
        case .kvStats:
            let prefix = KeyInterval(prefix: try call.array(0, "prefix"))
            let options = try QueryTable(options: call.any(1))
            if options.readsPast { throw HostError("kv.stats cannot read an earlier revision") }
            return { store throws(TrackedStore.Failure) in
                let total = try options.view(of: store).total(prefix.from, prefix.rangeEnd)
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
            let query = try QueryTable(call.any(0))
            guard let order = PluginOrder(rawValue: try call.string(1, "order")) else {
                let known = PluginOrder.allCases.map { "\"\($0.rawValue)\"" }.joined(separator: ", ")
                throw HostError("order must be one of \(known)")
            }
            return { store throws(TrackedStore.Failure) in
                let store = query.view(of: store)
                let count = try store.count(query.key, query.end, limit: maxCount + 1)
                guard count <= maxCount else { throw .rangeTooWide }
                call.charge(count)
                let isDescending = call.any(2) == .boolean(true)
                let found = try store.first(query.key, query.end, of: count, by: order, descending: isDescending)
                if let found { call.push(encoded: encode(found, keysOnly: true, context)) } else { call.pushNil() }
            }
        case .kvCount:
            let query = try QueryTable(call.any(0))
            return { store throws(TrackedStore.Failure) in
                let count = try query.view(of: store).count(
                    query.key, query.end, limit: min(query.limit ?? maxCount, maxCount))
                call.charge(max(0, count) / 8)
                call.push(Int64(count))
            }
        default:
            var query = try QueryTable(call.any(0))
            noteRead(query.key, query.end, context.scope)
            if function == .kvPairs {
                guard query.limit == nil else { throw HostError("kv.pairs has no limit; leave the loop with break") }
                if call.isString(2) { query.key = try call.array(2, "key") + [0] }
            }
            return { [query] store throws(TrackedStore.Failure) in
                try pushPage(query, of: query.view(of: store), call, context)
            }
        }
    }

    /// One page of `op:deleted`.
    private static func deleted(_ call: HostCall, _ context: VMContext) throws(HostError) -> Read {
        let scope = context.scope
        let position = try call.handle(0, MOONRAFT_HANDLE_OP, "self")
        guard scope.request.ops.indices.contains(position) else { throw HostError("this request has no such op") }
        let op = scope.request.ops[position]
        let prefix = KeyInterval(prefix: try call.array(1, "prefix"))
        guard op.kind == .deleteRange, let keys = op.interval.intersection(prefix) else {
            return { _ in call.push(.array([])) }
        }
        if op.author == nil, scope.request.hidesEndingKeys { throw scope.refuse(PluginRequest.tooManyEndingKeys) }
        var query = try QueryTable(options: .null)
        query.key = call.isString(2) ? try call.array(2, "key") + [0] : keys.from
        query.end = op.rangeEnd.isEmpty ? [] : keys.rangeEnd
        return { [query] store throws(TrackedStore.Failure) in
            guard try store.runs(op.path) else { return call.push(.array([])) }
            try pushPage(
                query, of: store.before(operation: position, in: keys, endsLease: scope.request.endsLease), call,
                context)
        }
    }

    private static func noteRead(_ key: [UInt8], _ end: [UInt8], _ scope: HookScope) {
        if !scope.visibleWrites.isEmpty { scope.notes.readRanges.append(KeyInterval(key, end)) }
    }

    private static func push(_ pair: PluginKeyValue?, _ call: HostCall, _ context: VMContext) {
        if let pair { call.push(encoded: encode(pair, keysOnly: false, context)) } else { call.pushNil() }
    }

    private static func pushPage(_ query: QueryTable, of store: TrackedStore, _ call: HostCall, _ context: VMContext)
        throws(TrackedStore.Failure)
    {
        let limit = min(query.limit ?? maxRangeKeys, maxRangeKeys)
        let (keys, more) = try store.range(query.key, query.end, limit: limit, keysOnly: query.keysOnly)
        call.charge(keys.count * 10)
        let items = keys.prefix(limit).flatMap { encode($0, keysOnly: query.keysOnly, context) }
        call.push(encoded: [UInt8(MOONRAFT_ARRAY)] + items + [UInt8(MOONRAFT_END)])
        call.push(more)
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
}
