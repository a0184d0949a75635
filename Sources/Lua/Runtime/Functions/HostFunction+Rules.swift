extension HostFunction {
    var definitionOfRule: Definition {
        switch self {
        case .ruleValidate: Self.rule("validate", "Calls the function for each key that would change. It may reject.")
        case .ruleMutate: Self.rule("mutate", "The same before validation. It may also edit the value and add writes.")
        case .ruleObserve: Self.rule("observe", "Calls the function after each change, at least once in the cluster.")
        case .declare:
            Definition(
                "", "declare", .load, [.init("declaration", "table")],
                "What a plugin in one file may do, and its metrics and timers, with the keys of `plugin.toml`.")
        case .ruleRead: Definition("rule", "read", [.admitMutate, .admitValidate], [], "")
        default: Definition("rule", "edit", [.admitMutate], [], "")
        }
    }

    private static func rule(_ name: String, _ summary: String) -> Definition {
        let function = "fun(change: moonraft.change): boolean?, string?, moonraft.code?"
        return Definition(
            "rule", name, [.load, .initialize], [.init("prefix", "string"), .init("fn", function)], summary)
    }

    /// With it, a rule asks about the author of a change.
    var definitionOfMayWrite: Definition {
        Definition(
            ":id", "may_write", .tracking, [.init("key", "string")], returns: ["boolean"], needs: .kvRead,
            "Whether the caller's roles and the `authz` hooks would allow a put of this key.")
    }
}
