import CMoonraftLua
import MoonraftKVCodec
import MoonraftStateMachine

/// `kv.*` and the methods of operations that read the node's keys.
enum ReadFunctions {
    static let maxRangeKeys = TrackedStore.maxRangeKeys
    static let maxCount = 100_000

    /// What a read costs the script's budget, apart from the keys that it visits.
    private static let readInstructions = 50

    private typealias Read = (TrackedStore) throws(TrackedStore.Failure) -> Void

    static func run(_ function: HostFunction, _ call: HostCall, _ context: VMContext) throws(HostError) {
        guard let store = context.scope.storeView else { throw HostError("the store cannot be read here") }
        context.scope.notes.hasRead = true
        if function == .kvGet { return try get(call, from: store, context) }
        let read = try prepare(function, call, context)
        try carryOut(call, context) { () throws(TrackedStore.Failure) in
            try read(context.scope.trackedStore(store, for: context.plugin, seeing: visibleWrites(function, context)))
        }
    }

    private static func visibleWrites(_ function: HostFunction, _ context: VMContext) -> HookScope.VisibleWrites {
        if function == .opWillRun || function == .opPrevious || function == .opDeleted { return .none }
        return context.scope.rules.change == nil ? .own : .all
    }

    /// The most frequent read. It needs neither a closure nor a range.
    private static func get(_ call: HostCall, from view: any PluginStoreView, _ context: VMContext) throws(HostError) {
        call.charge(readInstructions)
        let key = try call.array(0, "key")
        let options = call.isNil(1) ? nil : try QueryTable(options: call.any(1))
        let scope = context.scope
        noteRead(key, [], scope)
        try carryOut(call, context) { () throws(TrackedStore.Failure) in
            let store = scope.trackedStore(view, for: context.plugin, seeing: visibleWrites(.kvGet, context))
            if let options { return push(try options.view(of: store).get(key), call, context) }
            push(try store.get(key), call, context)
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
        let seesOwnWrites = function != .opDeleted && function != .opPrevious
        if function != .kvRevision && function != .kvAge {
            call.charge(readInstructions + (seesOwnWrites ? context.scope.notes.added.count / 8 : 0))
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
                push(try store.before(operation: position, key, [], endsLease: endsLease).get(key), call, context)
            }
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
                if let found { call.push(found, withValue: false) } else { call.pushNil() }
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
        let prefix = try call.array(1, "prefix")
        guard op.kind == .deleteRange, let keys = op.interval.intersection(KeyInterval(prefix: prefix)) else {
            return { _ in call.pushArray {} }
        }
        if op.author == nil, scope.request.hidesEndingKeys { throw scope.refuse(PluginRequest.tooManyEndingKeys) }
        var query = try QueryTable(options: .null)
        query.key = call.isString(2) ? try call.array(2, "key") + [0] : keys.from
        query.end = op.rangeEnd.isEmpty ? [] : keys.rangeEnd
        return { [query] store throws(TrackedStore.Failure) in
            guard try store.runs(op.path) else { return call.pushArray {} }
            let before = store.before(operation: position, keys.from, query.end, endsLease: scope.request.endsLease)
            try pushPage(query, of: before, call, context)
        }
    }

    private static func noteRead(_ key: [UInt8], _ end: [UInt8], _ scope: HookScope) {
        if !scope.visibleWrites.isEmpty { scope.notes.readRanges.append(KeyInterval(key, end)) }
    }

    private static func push(_ pair: PluginKeyValue?, _ call: HostCall, _ context: VMContext) {
        if let pair { call.push(pair, withValue: context.mayRead(pair)) } else { call.pushNil() }
    }

    private static func pushPage(_ query: QueryTable, of store: TrackedStore, _ call: HostCall, _ context: VMContext)
        throws(TrackedStore.Failure)
    {
        let limit = min(query.limit ?? maxRangeKeys, maxRangeKeys)
        let (keys, more) = try store.range(query.key, query.end, limit: limit, keysOnly: query.keysOnly)
        call.charge(keys.count * 10)
        call.pushArray {
            for pair in keys.prefix(limit) { call.push(pair, withValue: !query.keysOnly && context.mayRead(pair)) }
        }
        call.push(more)
    }
}

/// The table that a script passes to `kv.range` and its relatives, or the options of `kv.get`.
struct QueryTable {
    /// The names of fields that say how to read, and not what.
    private static let options = ["tracked", "revision"]

    var key: [UInt8] = []
    var end: [UInt8] = []
    /// Nil if the table has none.
    var limit: Int?
    var keysOnly = false
    private var isTracked = true
    private var revision: Int64?

    init(_ value: LuaValue) throws(HostError) {
        guard let pairs = value.pairs else { throw HostError("the query must be a table") }
        for pair in pairs { try read(pair) }
        if key.isEmpty { throw HostError("the query needs key or prefix") }
    }

    /// - Parameter value: a table, or nil.
    init(options value: LuaValue) throws(HostError) {
        if value == .null { return }
        guard let pairs = value.pairs else { throw HostError("options must be a table") }
        for pair in pairs {
            guard Self.options.contains(pair.key.described) else {
                throw HostError("unknown option \(pair.key.described); there are tracked and revision")
            }
            try read(pair)
        }
    }

    /// The keys of a delete.
    init(keys value: LuaValue) throws(HostError) {
        guard value.pairs != nil, (["limit", "keys_only"] + Self.options).allSatisfy({ value[$0] == nil }) else {
            throw HostError("expected a key, or a table with prefix, or with key and range_end")
        }
        try self.init(value)
    }

    var readsPast: Bool { revision != nil }

    /// The store as this query reads it.
    func view(of store: TrackedStore) -> TrackedStore {
        revision.map(store.at) ?? (isTracked ? store : store.untracked)
    }

    private mutating func read(_ pair: LuaValue.Pair) throws(HostError) {
        switch pair.key.string {
        case "key": key = pair.value.bytes ?? []
        case "range_end":
            guard let bytes = pair.value.bytes else { throw HostError("range_end must be a string") }
            end = bytes
        case "prefix":
            guard let prefix = pair.value.bytes else { throw HostError("prefix must be a string") }
            key = prefix.isEmpty ? [0] : prefix
            end = KeyRange.prefixEnd(prefix)
        case "limit":
            guard let asked = pair.value.integer, asked > 0 else { throw HostError("limit must be a positive integer") }
            limit = Int(asked)
        case "keys_only":
            guard let flag = pair.value.boolean else { throw HostError("keys_only must be true or false") }
            keysOnly = flag
        case "tracked":
            guard let flag = pair.value.boolean else { throw HostError("tracked must be true or false") }
            isTracked = flag
        case "revision":
            guard let asked = pair.value.integer, asked > 0 else {
                throw HostError("revision must be a positive integer")
            }
            revision = asked
        default: throw HostError("unknown field \(pair.key.described) in the query")
        }
    }
}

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
