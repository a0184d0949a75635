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
            guard let change = try change(of: event, pair, vm.functions.context).map(LuaEncoder.encode) else {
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
    private func change(of event: HookEvent, _ pair: PluginKeyValue, _ context: VMContext) throws(PluginVM.Failure)
        -> LuaValue?
    {
        func side(_ pair: PluginKeyValue) -> LuaValue {
            .table(
                [("lease", .integer(pair.lease))] + (context.hides(pair.key) ? [] : [("value", .string(pair.value))]))
        }
        // An event does not say who has caused it.
        var fields: [(String, LuaValue)] = [
            ("key", .string(pair.key)), ("cause", .text(event.cause.rawValue)), ("revision", .integer(event.revision)),
            ("author", .map([])),
        ]
        let isPut = event.type == "put"
        if isPut { fields.append(("new", side(pair))) }
        if let old = try stored(pair.key, before: event.revision) {
            scope.eventValues.append(old.value)
            fields.append(("old", side(old)))
        } else if let store = scope.storeView, store.compactRevision < event.revision, event.revision <= store.revision
        {
            if !isPut { return nil }
        } else if !isPut || pair.version > 1 {
            // The key has existed, but a compaction has removed that version.
            fields.append(("old", .map([])))
        }
        return .table(fields)
    }

    private func stored(_ key: [UInt8], before revision: Int64) throws(PluginVM.Failure) -> PluginKeyValue? {
        guard let store = scope.storeView, revision > 1 else { return nil }
        store.pinnedRevision = revision - 1
        defer { store.pinnedRevision = 0 }
        let pair = store.get(key)
        if store.takeDamage() { throw PluginVM.Failure(kind: .lua, message: "a stored record is damaged") }
        return pair
    }
}
