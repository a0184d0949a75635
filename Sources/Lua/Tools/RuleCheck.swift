import MoonraftPluginRuntime

/// Finds rules that forget that `old` or `new` can be nil, by trying creates, updates and deletes below each prefix.
/// ``PluginLint`` finds the plain cases also in code that these do not reach.
struct RuleCheck {
    private static let maxKeys = 32
    /// Parts of errors that no value can excuse.
    private static let mistakes = [
        "has no field '", "only rule.mutate may edit", "a rule cannot set change.", "a rule cannot replace change.",
        "a rule cannot change a lease", "the hook returned a string",
    ]

    private let store = FakeStore()
    private let chain: HookChain

    static func run(_ set: PluginSet) throws(PluginError) {
        let deciding = set.plugins.filter { $0.rules?.contains { $0.kind != .observe } == true }
        guard !deciding.isEmpty else { return }
        let check = RuleCheck(set)
        for plugin in deciding {
            let words = RuleLint.words(of: plugin.package)
            let allFields = "{" + words.fields.sorted().map { "\"\($0)\":1" }.joined(separator: ",") + "}"
            let strings = words.strings.sorted().map { Array($0.utf8) }
            let sides = ["old", "new"].map { RuleLint.names(of: $0, in: plugin.package) }
            let prefixes = Set((plugin.rules ?? []).filter { $0.kind != .observe }.map(\.prefix))
            for prefix in prefixes.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
                let named = strings.filter { $0.starts(with: prefix) } + strings.map { prefix + $0 }
                for key in [prefix + "key".utf8] + named.filter({ !$0.isEmpty }).prefix(maxKeys) {
                    for value in ["{}", allFields] { try check.change(key, Array(value.utf8), sides) }
                }
            }
        }
    }

    private init(_ set: PluginSet) { chain = HookChain(set, storeView: store, isDryRun: true) }

    /// - Parameter sides: the names of `old`, and those of `new`.
    private func change(_ key: [UInt8], _ value: [UInt8], _ sides: [[String]]) throws(PluginError) {
        let put = PluginRequest(rpc: .put, ops: [PluginOp(kind: .put, key: key, value: value)])
        let inCreate = error(in: put)
        store.put(key, value)
        let inUpdate = error(in: put)
        let inDelete = error(in: PluginRequest(rpc: .deleteRange, ops: [PluginOp(kind: .deleteRange, key: key)]))
        store.delete(key)
        for (found, names) in zip([inCreate, inDelete], sides) {
            guard let found else { continue }
            if Self.mistakes.contains(where: found.contains) { throw PluginError(message: found) }
            // Any other nil is due to the invented value, or to the empty store.
            if found != inUpdate, found.contains("attempt to index a nil value"),
                names.contains(where: { found.hasSuffix(" '\($0)')") })
            {
                throw PluginError(message: "\(found); \(RuleLint.advice(about: names[0]))")
            }
        }
    }

    private func error(in request: PluginRequest) -> String? {
        let run = PolicyRun(request, PluginIdentity(user: "user", source: .core), through: chain, asksAuthz: false)
        return run.records.first { $0.verdict == .error }?.detail?.text.trimmingPrefix("lua: ").description
    }
}
