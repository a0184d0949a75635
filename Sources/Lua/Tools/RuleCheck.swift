import MoonraftPluginRuntime

/// Finds rules that forget that `old` or `new` can be nil, by trying a create, an update and a delete below each prefix.
/// ``PluginLint`` finds the plain cases also in code that these do not reach.
enum RuleCheck {
    static func run(_ set: PluginSet) throws(PluginError) {
        let prefixes = Set(set.plugins.flatMap { $0.rules ?? [] }.filter { $0.kind != .observe }.map(\.prefix))
        if prefixes.isEmpty { return }
        let store = FakeStore()
        let chain = HookChain(set, storeView: store, isDryRun: true)
        func error(in request: PluginRequest) -> String? {
            let run = PolicyRun(request, PluginIdentity(user: "user", source: .core), through: chain, asksAuthz: false)
            return run.records.first { $0.verdict == .error }?.detail?.text.trimmingPrefix("lua: ").description
        }
        for prefix in prefixes.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
            let key = prefix + "key".utf8
            let value = Array("{}".utf8)
            let put = PluginRequest(rpc: .put, ops: [PluginOp(kind: .put, key: key, value: value)])
            let inCreate = error(in: put)
            store.put(key, value)
            let inUpdate = error(in: put)
            let inDelete = error(in: PluginRequest(rpc: .deleteRange, ops: [PluginOp(kind: .deleteRange, key: key)]))
            store.delete(key)
            for (found, side) in [(inCreate, "old"), (inDelete, "new")] {
                guard let found else { continue }
                if found.contains("has no field") { throw PluginError(message: found) }
                // An error that an update has too is due to the invented value.
                if found != inUpdate, found.contains("attempt to index a nil value") {
                    throw PluginError(message: "\(found); \(RuleLint.advice(about: side))")
                }
            }
        }
    }
}
