import MoonraftKVCodec

/// What a script has registered with `rule.validate`, `rule.mutate` or `rule.observe`. It runs in place of a hook.
package struct Rule: Equatable, Sendable {
    package enum Kind: String, CaseIterable, Sendable {
        case validate = "rule.validate"
        case mutate = "rule.mutate"
        case observe = "rule.observe"

        package var hook: PluginHook {
            switch self {
            case .validate: .admitValidate
            case .mutate: .admitMutate
            case .observe: .onEvent
            }
        }
    }

    static let maxCount = 256

    package let kind: Kind
    /// As the script has given it.
    package let prefix: [UInt8]
    /// What the `match.prefixes` of the binding leave of it.
    let prefixes: [[UInt8]]

    /// - Parameter bound: empty for all keys.
    init(_ kind: Kind, prefix: [UInt8], within bound: [[UInt8]]) {
        self.kind = kind
        self.prefix = prefix
        prefixes =
            bound.isEmpty || bound.contains(where: prefix.starts(with:))
            ? [prefix] : bound.filter { $0.starts(with: prefix) }
    }

    func covers(_ key: [UInt8]) -> Bool { prefixes.contains(where: key.starts(with:)) }
}

/// The rules that one VM has for one hook, in the order of their registration.
struct RuleList {
    private(set) var items: [(rule: Rule, function: Int32)] = []
    /// All their keys. No two of these overlap.
    private(set) var intervals: [KeyInterval] = []

    mutating func add(_ rule: Rule, function: Int32) {
        items.append((rule, function))
        let prefixes = Set(items.flatMap(\.rule.prefixes))
        intervals = prefixes.filter { own in !prefixes.contains { $0 != own && own.starts(with: $0) } }
            .sorted { $0.lexicographicallyPrecedes($1) }.map(KeyInterval.init(prefix:))
    }
}

/// Why a key changes. Rules and events have the same names for it.
package enum ChangeCause: String, CaseIterable, Sendable {
    case client
    /// A hook, a rule, a procedure, a timer or a job has added the write.
    case plugin
    /// The lease or the lifetime of the key ends.
    case lease
    /// Only after the commit, for a change that was read from the history.
    case unknown
}
