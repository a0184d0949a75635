/// The functions with which `init` reports a ``BindingMistake`` in its configuration.
enum MistakeFunctions {
    static func run(_ function: HostFunction, _ call: HostCall, _ context: VMContext) throws(HostError) {
        let plugin = context.plugin
        let key = try call.string(0, "key")
        let text = try call.string(1, "the second argument")
        call.charge(50 + text.utf8.count)
        var problem: String? = text
        if function == .hookCheckPattern {
            problem = LuaPattern.problem(text, isForKeys: true).map { "in this Lua pattern, \($0)" }
        } else if function == .hookCheckPrefix {
            let prefix = Array(text.utf8)
            problem = PrefixText.problem(prefix) ?? whyUnguarded(prefix, against: call.any(2), by: plugin)
            call.push(KeyMatch.firstPrefix(of: [prefix], overlapping: plugin.environment.secrets.prefixes) != nil)
        }
        // `init` runs again in every VM.
        if context.isCheck, let problem { plugin.report(plugin.mistake("config.\(key)", problem)) }
    }

    /// - Parameter call: `true`, or the name of a call. With any other value, the prefix need not be guarded.
    private static func whyUnguarded(_ prefix: [UInt8], against call: LuaValue, by plugin: LoadedPlugin) -> String? {
        let kind = call.string.flatMap(RPCKind.init(name:))
        guard kind != nil || call == .boolean(true) else { return nil }
        if !plugin.prefixes.isEmpty, KeyMatch.firstPrefix(of: [prefix], overlapping: plugin.prefixes) == nil {
            return "\"\(HookScope.shown(prefix))\" is outside match.prefixes, so the plugin never sees its keys"
        }
        guard let kind, plugin.match.rpcs?.isDisjoint(with: RPCSet([kind, .txn])) == true else { return nil }
        return "its guard needs the call \"\(kind.name)\", which match.rpcs leaves out"
    }
}

extension HostFunction {
    var definitionOfCheck: Definition {
        let key = Parameter("key", "string")
        return switch self {
        case .hookMistake:
            Definition(
                "hook", "mistake", [.initialize], [key, .init("text", "string")],
                "Reports a mistake in the value of `config` with this key, such as `rules[1].users`.")
        case .hookCheckPrefix:
            Definition(
                "hook", "check_prefix", [.initialize],
                [key, .init("prefix", "string"), .init("guarded?", "boolean|moonraft.rpc")],
                returns: ["boolean"],
                "Reports a prefix that is written like a pattern, or a guarded one whose keys, or whose call, the binding does not select. "
                    + "True if it has secret keys.")
        case .hookCheckPattern:
            Definition(
                "hook", "check_pattern", [.initialize], [key, .init("pattern", "string")],
                "Reports a Lua pattern that is malformed, or written like a regular expression.")
        default:
            Definition(
                "hook", "cluster_roles", [.initialize], [],
                "Only the roles of the cluster restrict the `external` callers of authn, so authentication must be on.")
        }
    }
}
