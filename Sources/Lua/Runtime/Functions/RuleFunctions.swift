import CMoonraftLua
import MoonraftKVCodec

/// The host's side of ``RulePrelude``.
enum RuleFunctions {
    enum Part: Int64 { case existence, value, lease, cause }

    /// The lease of a key with a lifetime. The member chooses the real one after the last rule.
    fileprivate static let leaseOfLifetime: Int64 = -1

    static func register(_ kind: Rule.Kind, _ call: HostCall, _ context: VMContext) throws(HostError) {
        let plugin = context.plugin
        guard case .handle(_, let function)? = call.any(1)[position: 1] else { throw HostError("expected a function") }
        guard plugin.manifest.ruleHooks.contains(kind.hook) else {
            let place = plugin.package.isOneFile ? "declare" : PluginManifest.fileName
            throw HostError("add \"\(kind.rawValue)\" to hooks in \(place)")
        }
        guard context.allRules.count < Rule.maxCount else { throw HostError("more than \(Rule.maxCount) rules") }
        let prefix = try call.array(0, "prefix")
        if let problem = PrefixText.problem(prefix) { throw HostError("\(kind.rawValue): \(problem)") }
        let rule = Rule(kind, prefix: prefix, within: plugin.match.prefixes ?? [])
        context.allRules.append(rule)
        context.rules[kind.hook, default: RuleList()].add(rule, function: function)
    }

    static func declare(_ call: HostCall, _ context: VMContext) throws(HostError) {
        guard context.plugin.package.isOneFile else {
            throw HostError("a directory declares this in \(PluginManifest.fileName)")
        }
        guard context.declaration == nil else { throw HostError("a file calls declare only once") }
        context.declaration = call.any(0)
        if context.stopsAtDeclaration { call.stop() }
    }

    static func read(_ call: HostCall, _ context: VMContext) throws(HostError) {
        let scope = context.scope
        guard let shown = scope.rules.change, let part = Part(rawValue: try call.integer(1, "part")) else {
            throw HostError("a change is only valid during the call that received it")
        }
        let side = call.any(0) == .boolean(true) ? shown.new : shown.old
        var put: PluginOp { scope.request.ops[shown.change.position] }
        if shown.new != .missing, part == .existence || part == .cause { scope.rules.change?.hasShownContext = true }
        try ReadFunctions.carryOut(call, context) { () throws(TrackedStore.Failure) in
            switch part {
            case .existence where side == .stored:
                call.push(try scope.storedPair(for: context.plugin) != nil)
            case .existence:
                call.push(side == .written)
            case .cause:
                call.push(shown.cause.rawValue)
            case .lease:
                call.push(try scope.lease(of: side, for: context.plugin))
            case .value where side == .written && !put.ignoreValue:
                _ = context.mayRead(put)
                if scope.hidesValues { scope.hasReadHiddenValue = true }
                push(put.value, call, context)
            case .value:
                guard let pair = try scope.storedPair(for: context.plugin), context.mayRead(pair) else { return }
                push(pair.value, call, context)
            }
        }
    }

    private static func push(_ value: [UInt8], _ call: HostCall, _ context: VMContext) {
        context.scope.rules.change?.bytesRead += value.count
        moonraft_vm_allow(call.vm, context.plugin.budget(forBytes: value.count))
        value.withUnsafeBytes { call.push($0) }
    }

    static func edit(_ call: HostCall, _ context: VMContext) throws(HostError) {
        let scope = context.scope
        guard let position = scope.rules.change?.change.position else { throw HostError("there is no change") }
        let value = try call.array(0, "change.new.value")
        let put = scope.request.ops[position]
        scope.rules.change?.isKnownToLua = false
        if (value == put.value && !put.ignoreValue) || RequestFunctions.isDerivedByOther(put, context) { return }
        try context.checkForSecrets(PluginOp(kind: .put, key: put.key, value: value))
        scope.request.ops[position].value = value
        scope.request.ops[position].ignoreValue = false
        if scope.notes.hasSeenSecret { scope.request.ops[position].isSecret = true }
        scope.isChanged = true
        scope.updateOp(position)
        scope.rules.requestWrites?.replace(scope.request.ops[position], distance: scope.request.ops.count - position)
    }
}

extension HookScope {
    /// The store without the writes of the request.
    func storeBeforeRequest(for plugin: LoadedPlugin) throws(TrackedStore.Failure) -> TrackedStore {
        guard state.hasReadIndex, let storeView else { throw .needsAppliedState }
        return trackedStore(storeView, for: plugin, seeing: .none)
    }

    /// The key of ``change`` before the request. It is read at most once.
    func storedPair(for plugin: LoadedPlugin) throws(TrackedStore.Failure) -> PluginKeyValue? {
        guard let shown = rules.change else { return nil }
        if let known = shown.stored { return known }
        let store = try storeBeforeRequest(for: plugin)
        let pair = try (shown.change.isCovered ? store.untracked : store).get(shown.change.key)
        rules.change?.stored = .some(pair)
        return pair
    }

    /// 0 for none.
    func lease(of side: ShownChange.Side, for plugin: LoadedPlugin) throws(TrackedStore.Failure) -> Int64 {
        guard let position = rules.change?.change.position, side != .missing else { return 0 }
        if side == .written, !request.ops[position].ignoreLease {
            return request.ops[position].ttl != 0 ? RuleFunctions.leaseOfLifetime : request.ops[position].lease
        }
        let pair = try storedPair(for: plugin)
        if pair?.isPending == true { throw .needsAppliedState }
        return pair?.lease ?? 0
    }
}

/// What the rules of a request need besides the state of a hook.
struct RuleScope {
    /// The change that a rule is judging, and the writes through which it reads, once it has read.
    var change: ShownChange?
    var requestWrites: RequestWrites?
    /// What the member deletes by itself, while the request has only what scripts have added to that.
    var forcedWrites: ArraySlice<PluginOp> = []
    var judgesLargeDelete = false
}

/// The change that a rule of a request is judging.
struct ShownChange {
    enum Side {
        case missing
        /// The pair before the request, if there is one.
        case stored
        /// The pair after it.
        case written
    }

    let change: KeyChange
    var old = Side.stored
    var new: Side
    var cause: ChangeCause
    /// Nil until somebody has asked.
    var stored: PluginKeyValue??
    /// The size of the values that rules have got. Their budgets grow with it.
    var bytesRead = 0
    /// Whether the rules of this VM have it already.
    var isKnownToLua = false
    /// Whether a rule has read `old` or `cause` of a put.
    var hasShownContext = false

    /// The delete that follows when the lease of the new pair ends.
    var endOfLease: ShownChange {
        ShownChange(change: change, old: new, new: .missing, cause: .lease, stored: stored)
    }

    /// The same change if the key were new, and the request wrote the pair that is stored.
    var withStoredPair: ShownChange {
        let isPut = new == .written
        return ShownChange(
            change: change, old: isPut ? .missing : .stored, new: isPut ? .stored : .missing, cause: cause,
            stored: stored)
    }
}

/// Where a paused run continues.
struct RuleProgress {
    let changes: [KeyChange]
    let next: Int
    /// Nil if no rule has edited a value.
    let editedOps: [PluginOp]?
    let notes: HookNotes
    let requestWrites: RequestWrites?
}
