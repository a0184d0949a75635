import MoonraftPluginRuntime
import MoonraftTOML
import Synchronization

/// Finds errors in a new set for the cluster before it is stored, because later sets would inherit them.
///
/// It runs the ``StartCheck`` that each member runs before an activation, but needs no member. So it cannot find errors in
/// the members' files, environment variables or own bindings.
package enum SetCheck {
    /// Why a set must not be stored, and what the operator can do.
    package struct Problem: Error, Sendable {
        package let message: String
        package let advice: String
    }

    /// - Parameters:
    ///   - text: the `[[plugin]]` tables of the set.
    ///   - shadows: the versions that only a shadow runs, by its id.
    ///   - edited: the tables as they are in the operator's file.
    ///   - pushed: the names of the new packages. A mistake in any other binding that is not edited only causes a warning.
    /// - Returns: a warning for each plugin that fails without the members' secrets, for a cycle and for such a mistake.
    /// - Throws: the first error.
    package static func run(
        _ text: String, packages: [PluginPackage], shadows: [String: PluginPackage] = [:],
        edited: [PluginBinding] = [], pushed: [String] = [], extensions: PluginExtensions = .init()
    ) throws(Problem) -> [String] {
        let bindings = (try? BindingText.tables(text, file: "").map(\.binding)) ?? []
        var environment = PluginEnvironment(configurationDirectory: "", sinkDirectory: "", extensions: extensions)
        environment.isOnMember = false
        let warnings = Mutex([String]())
        let set: PluginSet
        do throws(PluginError) {
            let shared = try SharedBindings(activation: 0, set: 0, text: text, packages: packages, shadows: shadows)
            set = try StartCheck.run(own: [], directory: "", environment: environment, shared: shared) { entry in
                guard entry.message == PluginCheck.undecided else { return }
                let error = entry.fields.first?.value ?? ""
                warnings.withLock { $0.append("\(entry.plugin): \(entry.message); here it fails with: \(error)") }
            }
        } catch {
            throw problem(error, in: bindings, edited: edited)
        }
        var rejected: [Problem] = []
        for mistake in set.mistakes() {
            let found = problem(
                PluginError(location: mistake.location, message: mistake.message), in: bindings, edited: edited)
            let isPushed = pushed.contains { $0 == set[mistake.plugin]?.manifest.name }
            if isPushed || edited.contains(where: { $0.id == mistake.plugin }) {
                rejected.append(found)
            } else {
                warnings.withLock { $0.append(found.message) }
            }
        }
        if let first = rejected.first {
            throw Problem(message: rejected.map(\.message).joined(separator: "\n"), advice: first.advice)
        }
        for shadow in bindings where shadow.mode != .off {
            let hasOwnVersion = shadows[shadow.id].map { own in !packages.contains { $0.digest == own.digest } }
            if hasOwnVersion != true, let original = bindings.first(where: { $0.id == shadow.shadowOf }) {
                try check(shadow: shadow, of: original)
            }
        }
        return warnings.withLock { $0 } + MutationOrder(set.chain(.admitMutate).map { set.plugins[$0] }).warnings
    }

    /// The operator never sees the merged text of the set, so this names the binding, and the line in the operator's file.
    private static func problem(_ error: PluginError, in bindings: [PluginBinding], edited: [PluginBinding]) -> Problem
    {
        guard let place = error.location, place.file == SharedBindings.fileName(set: 0),
            let binding = bindings.last(where: { $0.location.line <= place.line })
        else { return Problem(message: "\(error)", advice: "Correct the package and push its directory again.") }
        let line = edited.first { $0.id == binding.id }.map {
            "\($0.location.file):\($0.location.line + place.line - binding.location.line):\(place.column): "
        }
        return Problem(
            message: "\(line ?? "")the binding \"\(binding.id)\": \(error.message)",
            advice: line == nil ? adviceForStoredBinding : "Correct it in the file of --bindings.")
    }

    private static let adviceForStoredBinding =
        "Pass a corrected table with --bindings; `moonctl plugin diff 0 N` prints those of set N."

    /// If a shadow cannot differ from its plugin, the operator has probably given the new version to both.
    private static func check(shadow: PluginBinding, of original: PluginBinding) throws(Problem) {
        guard shadow.name == original.name, shadow.match == original.match, shadow.budget == original.budget,
            isSame(shadow.config, original.config),
            isSame(
                shadow.table["providers"]?.table ?? original.table["providers"]?.table,
                original.table["providers"]?.table)
        else { return }
        throw Problem(
            message: "the shadow \"\(shadow.id)\" has the same package and configuration as \"\(original.id)\"; "
                + "it would never differ",
            advice:
                "Push a changed version with --shadow to run it only in the shadow. "
                + "`moonctl plugin promote` enforces the version of a shadow.")
    }

    // Equality of TOML values includes their locations in the file.
    private static func isSame(_ one: TOMLTable?, _ other: TOMLTable?) -> Bool {
        let keys = Set(one?.keys ?? []).union(other?.keys ?? [])
        return keys.allSatisfy { key in
            guard let first = one?[key], let second = other?[key] else { return false }
            return isSame(value: first, second)
        }
    }

    private static func isSame(value one: TOMLValue, _ other: TOMLValue) -> Bool {
        if let first = one.table, let second = other.table { return isSame(first, second) }
        if let first = one.array, let second = other.array {
            return first.elementsEqual(second) { isSame(value: $0, $1) }
        }
        return one.content == other.content
    }
}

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
