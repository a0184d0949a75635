import CMoonraftLua

extension EventHooks {
    /// Calls the rules of `rule.observe` for each change of a batch, until one does not accept it.
    func observe(_ events: [HookEvent], _ vm: PluginVM) throws(PluginVM.Failure) -> PluginVM.Return {
        let rules = try vm.rules(for: .onEvent).items
        let start = moonraft_monotonic_nanoseconds()
        defer { vm.lastNanoseconds = moonraft_monotonic_nanoseconds() - start }
        for gap in events where gap.type == "gap" {
            let details = gap.fields.map { "\($0.0) \($0.1.described)" }.joined(separator: ", ")
            scope.report(
                PluginVM.Failure(kind: .step, message: "rule.observe has missed revisions: \(details)"), of: .onEvent,
                vm.plugin)
        }
        // A plugin may have replaced the client's write in the same revision.
        var later: Set<[UInt8]> = []
        var revision: Int64?
        let lastWrites = events.reversed().filter { event in
            if exchange(&revision, with: event.revision) != event.revision { later.removeAll() }
            return event.keyValue.map { later.insert($0.key).inserted } ?? false
        }
        for event in lastWrites.reversed() {
            guard let pair = event.keyValue, rules.contains(where: { $0.rule.covers(pair.key) }) else { continue }
            guard let change = Self.change(of: event, pair, vm.functions.context).map(LuaEncoder.encode) else {
                continue
            }
            for (rule, function) in rules where rule.covers(pair.key) {
                let result = try vm.call(.onEvent, data: change, rule: (function, bytes: change.count))
                if case .accepted = result { continue }
                let text = "rule.observe has returned false (\(vm.reason)), so it gets the change again"
                scope.report(PluginVM.Failure(kind: .result, message: text), of: .onEvent, vm.plugin)
                return result
            }
        }
        return .accepted
    }

    /// Nil for a key that one revision has created and deleted.
    private static func change(of event: HookEvent, _ pair: PluginKeyValue, _ context: VMContext) -> LuaValue? {
        let isPut = event.type == "put"
        guard isPut || event.old != nil else { return nil }
        let isSecret = context.hides(pair.key)
        let author = [("user", event.user), ("request_id", event.requestID), ("plugin", event.author)]
        var fields: [(String, LuaValue)] = [
            ("key", .string(pair.key)), ("cause", .text(event.cause.rawValue)), ("revision", .integer(event.revision)),
            ("id", .text(event.id)),
            ("author", .table(author.compactMap { name, text in text.map { (name, .text($0)) } })),
        ]
        if isPut { fields.append(("new", HookEvent.Side.stored(pair).luaValue(hidesValue: isSecret))) }
        if let old = event.old { fields.append(("old", old.luaValue(hidesValue: isSecret))) }
        return .table(fields)
    }
}
