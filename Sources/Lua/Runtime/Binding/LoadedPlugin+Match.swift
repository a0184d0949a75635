// The requests and records that a binding applies to.

import MoonraftKVCodec

/// What the `match.rpcs` of a binding selects for one hook.
struct CallSelection {
    private(set) var calls: RPCSet
    /// The calls whose operations also select a transaction that contains them.
    let operations: RPCSet

    init(_ plugin: LoadedPlugin, _ hook: PluginHook) {
        calls = plugin.hooks.contains(hook) ? plugin.rpcs(hook) : []
        let guardsReads = hook == .authz && calls.contains(.range)
        operations = calls.intersection(guardsReads ? RPCSet.writes.union(RPCSet(.range)) : .writes)
        if guardsReads && !plugin.prefixes.isEmpty { calls.insert(RPCSet(.snapshot)) }
    }

    /// Whether it selects any request of this call.
    func mayContain(_ rpc: RPCKind) -> Bool { calls.contains(rpc) || (rpc == .txn && !operations.isEmpty) }

    /// Whether it selects a request on the keys of a plugin, whoever has made it.
    ///
    /// - Parameter anyKey: the request may touch keys that no operation names.
    func contains(_ request: PluginRequest, for plugin: LoadedPlugin, anyKey: Bool = false) -> Bool {
        if !calls.isDisjoint(with: request.kinds) {
            return plugin.prefixes.isEmpty || anyKey || request.rpc.reachesEveryKey
                || request.ops.contains(where: plugin.isBound)
        }
        return request.rpc == .txn
            && request.ops.contains { !operations.isDisjoint(with: $0.kind.call) && plugin.isBound(to: $0) }
    }
}

extension LoadedPlugin {
    /// Whether a request is rejected if this plugin cannot write its audit record.
    var needsRecord: Bool { mode == .enforce && failurePolicy(.audit) == .closed }

    /// A secret prefix to which it is bound, or from which it derives keys; nil if it sees secret keys at most among others.
    var followedSecretPrefix: [UInt8]? {
        let secrets = environment.secrets.prefixes
        return secrets.first { secret in prefixes.contains { $0.starts(with: secret) } }
            ?? KeyMatch.firstPrefix(of: secrets, overlapping: derived.flatMap(\.sources))
    }

    /// What a snapshot is to this plugin: a read of each of its prefixes. Empty if it is bound to all keys.
    var readsOfSnapshot: [PluginOp] {
        prefixes.map { PluginOp(kind: .range, key: $0, rangeEnd: KeyInterval(prefix: $0).rangeEnd) }
    }

    func wantsAudit(_ stage: AuditRecord.Stage, _ request: PluginRequest, _ identity: PluginIdentity) -> Bool {
        if let stages = match.stages, !stages.contains(stage) { return false }
        return CallSelection(self, .audit).contains(request, for: self) && matches(identity)
    }

    /// Whether the binding applies to an audit record.
    func wants(_ record: AuditRecord) -> Bool {
        // A summary replaces records that any binding may have wanted.
        if record.request.rpc == .summary { return true }
        guard match.stages?.contains(record.stage) ?? true || record.ignoresStages else { return false }
        let mayHaveRole = record.isRebuilt && match.roles != nil && !record.identity.user.isEmpty
        return CallSelection(self, .audit).contains(record.request, for: self)
            && (mayHaveRole || matches(record.identity))
    }

    /// Like ``wants(_:)``, but false as well if the plugin's rules give the record the level `none`.
    func uses(_ record: AuditRecord) -> Bool {
        wants(record) && declaredRecords.levels?.contains { $0.choose(record).level != .none } ?? true
    }

    fileprivate func isBound(to op: PluginOp) -> Bool {
        prefixes.isEmpty || prefixes.contains { KeyMatch.touches(op.key, op.rangeEnd, $0) }
    }

    /// Whether the binding applies to this caller.
    func matches(_ identity: PluginIdentity) -> Bool {
        guard match.users != nil || match.roles != nil else { return true }
        if let users = match.users, !identity.user.isEmpty, users.contains(identity.user) { return true }
        if let roles = match.roles, identity.roles.contains(where: roles.contains) { return true }
        return false
    }
}
