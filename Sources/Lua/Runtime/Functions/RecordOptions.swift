/// Reads the options of `rec:json` and `sink:records` (docs/plugins/other-systems.md#audit-records).
struct RecordOptions {
    private static let maxRules = 256

    private let context: VMContext
    /// Whether levels may depend on the record.
    private let hasLevels: Bool

    init(_ context: VMContext, hasLevels: Bool = false) {
        self.context = context
        self.hasLevels = hasLevels
    }

    /// The options are the argument at index 1.
    func read(_ call: HostCall) throws(HostError) -> (form: AuditJSONOptions, levels: AuditLevels) {
        var form = AuditJSONOptions()
        form.prefixes = context.plugin.prefixes
        form.secrets = context.plugin.environment.secrets
        form.idPrefix = context.plugin.environment.idPrefix
        let byRoles = context.plugin.match.roles != nil
        if call.isNil(1) { return (form, AuditLevels(form.level, isBoundByRoles: byRoles)) }
        guard let pairs = call.any(1).pairs else { throw HostError("options must be a table") }
        var rules: [AuditLevels.Rule] = []
        for pair in pairs {
            switch pair.key.string {
            case "level":
                form.level = try Self.level(pair.value)
                guard hasLevels || form.level != .none else {
                    throw HostError("a record of level \"none\" is not written")
                }
            case "hash_key":
                guard let key = context.configuredSecret(pair.value) else {
                    throw HostError("hash_key must be a secret of the configuration")
                }
                form.hashKey = key
            case "max_bytes":
                guard let bytes = pair.value.integer, AuditJSONOptions.sizes.contains(Int(bytes)) else {
                    throw HostError("max_bytes must be 2 KiB to 4 MiB")
                }
                form.maxBytes = Int(bytes)
            case "key_hash": form.hashedPrefixes = try Self.prefixes(pair.value, "key_hash")
            case "extra":
                guard let pairs = pair.value.pairs else { throw HostError("extra must be a table") }
                form.extra = pairs
            case "rules" where hasLevels:
                guard let items = pair.value.items, items.count <= Self.maxRules else {
                    throw HostError("rules must be an array of at most \(Self.maxRules)")
                }
                for item in items { rules.append(try Self.rule(item)) }
            default: throw HostError("unknown option \(pair.key.described)")
            }
        }
        return (form, AuditLevels(form.level, rules, isBoundByRoles: byRoles))
    }

    static func level(_ value: LuaValue) throws(HostError) -> AuditJSONOptions.Level {
        guard let text = value.string, let level = AuditJSONOptions.Level(rawValue: text) else {
            throw HostError("a level is \"none\", \"metadata\", \"keys\", \"keys+hash\" or \"full\"")
        }
        return level
    }

    private static func rule(_ value: LuaValue) throws(HostError) -> AuditLevels.Rule {
        guard let pairs = value.pairs, let level = value["level"] else { throw HostError("an entry needs a level") }
        var rule = AuditLevels.Rule(try Self.level(level))
        for pair in pairs {
            switch pair.key.string {
            case "level": break
            case "rpcs":
                var rpcs = RPCSet()
                for name in try texts(pair.value, "rpcs") {
                    guard let kind = RPCKind(name: name) else { throw HostError("rpcs: unknown call \"\(name)\"") }
                    rpcs.insert(RPCSet(kind))
                }
                rule.rpcs = rpcs.withScripts
            case "prefixes": rule.prefixes = try prefixes(pair.value, "prefixes")
            case "users": rule.users = try texts(pair.value, "users")
            case "roles": rule.roles = try texts(pair.value, "roles")
            case "denied":
                guard let denied = pair.value.boolean else { throw HostError("denied must be true or false") }
                rule.isDenied = denied
            default: throw HostError("unknown field \(pair.key.described) in the entry")
            }
        }
        return rule
    }

    private static func prefixes(_ value: LuaValue, _ name: String) throws(HostError) -> [[UInt8]] {
        guard let items = value.items, items.allSatisfy({ $0.bytes != nil }) else {
            throw HostError("\(name) must be an array of prefixes")
        }
        return items.compactMap(\.bytes)
    }

    private static func texts(_ value: LuaValue, _ name: String) throws(HostError) -> [String] {
        guard let items = value.items, items.allSatisfy({ $0.string != nil }) else {
            throw HostError("\(name) must be an array of strings")
        }
        return items.compactMap(\.string)
    }
}
