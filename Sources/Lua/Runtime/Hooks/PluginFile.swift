// A plugin that is one Lua file has no plugin.toml. Its manifest comes from two trial loads, without `init`:
//
// 1. The file runs up to `declare`, which has what must never be inferred, with the keys of plugin.toml.
// 2. With its metrics known, it runs to its end. That shows its rules, hooks and procedures.

import MoonraftTOML
import MoonraftText

extension PluginManifest {
    /// Reads the manifest of a package, in whichever form it has one.
    ///
    /// - Throws: the first error with its location.
    package init(_ package: PluginPackage) throws(PluginError) {
        if package.isOneFile {
            try self.init(package, declaring: try PluginFile.manifest(of: package))
        } else {
            try self.init(fileOf: package)
        }
    }
}

private enum PluginFile {
    /// The file itself says these.
    private static let givenKeys = ["name", "api", "entry", "library", "requires"]

    /// The text of the plugin.toml that the file stands for.
    static func manifest(of package: PluginPackage) throws(PluginError) -> String {
        // A file without `declare` runs to its end, and may use its counters.
        let counters = usedCounters(in: package)
        let declared =
            try load(package, metrics: .map(counters), stopsAtDeclaration: true).functions.context.declaration
            ?? .map([])
        guard var pairs = declared.pairs else { throw error(package, "declare takes a table with named fields") }
        if let key = givenKeys.first(where: { declared[$0] != nil }) {
            throw error(package, "declare: only a directory with \(PluginManifest.fileName) can have \(key)")
        }
        var metrics = declared["metrics"] ?? .map([])
        if let own = metrics.pairs {
            metrics = .map(own + counters.filter { counter in !own.contains { $0.key == counter.key } })
        }
        let vm = try load(package, metrics: metrics, stopsAtDeclaration: false)
        func set(_ key: String, _ value: LuaValue) {
            pairs.removeAll { $0.key.string == key }
            pairs.append(LuaValue.Pair(key, value))
        }
        func add(_ names: [String], to key: String) {
            // A value of another type stays, so that the manifest reports it.
            guard let listed = (declared[key] ?? .array([])).items else { return }
            set(key, .array(listed + Set(names).sorted().map(LuaValue.text).filter { !listed.contains($0) }))
        }
        add(vm.hookNames + vm.functions.context.allRules.map(\.kind.rawValue), to: "hooks")
        let hasMetrics = declared["metrics"] != nil || !counters.isEmpty
        if hasMetrics { set("metrics", metrics) }
        add(["kv.read"] + (hasMetrics ? ["metrics"] : []), to: "capabilities")
        if let described = (declared["procedures"] ?? .map([])).pairs {
            let others = vm.scriptNames(.procedure).filter { declared["procedures"]?[$0] == nil }
            set("procedures", .map(described + others.map { LuaValue.Pair($0, .map([])) }))
        }
        if declared["version"] == nil { set("version", .text(String(package.digest.suffix(64).prefix(8)))) }
        return try text(of: pairs, package)
    }

    /// `metric.NAME_total` needs no declaration, unless it has labels.
    private static func usedCounters(in package: PluginPackage) -> [LuaValue.Pair] {
        let tokens = LuaLexer.tokens(package.code.first?.bytes ?? []).filter { $0.kind != .text }.map(\.text)
        let names = tokens.indices.dropFirst(2).filter { tokens[$0 - 2] == "metric" && tokens[$0 - 1] == "." }.map {
            tokens[$0]
        }
        return Set(names.filter { $0.hasSuffix("_total") }).sorted().map {
            LuaValue.Pair($0, .table([("type", .text("counter")), ("help", .text("Counted by \(package.name).lua."))]))
        }
    }

    private static func text(of pairs: [LuaValue.Pair], _ package: PluginPackage) throws(PluginError) -> String {
        var text = "name = \"\(package.name)\"\napi = \"1\"\nentry = \"\(package.name).lua\"\n"
        for pair in pairs {
            // Lua cannot tell an empty array from an empty table.
            let isList = ["hooks", "writes", "capabilities", "providers"].contains(pair.key.described)
            guard let value = isList && pair.value.items == [] ? "[]" : LuaText.toml(pair.value) else {
                throw error(package, "declare: \(pair.key.described) may only hold text, numbers, booleans and tables")
            }
            text += "\(pair.key.described.quotedForJSON) = \(value)\n"
        }
        return text
    }

    /// Runs the file in a VM that has all functions. At file scope, none of them has an effect.
    private static func load(_ package: PluginPackage, metrics: LuaValue, stopsAtDeclaration: Bool) throws(PluginError)
        -> PluginVM
    {
        let everything: [LuaValue.Pair] = [
            .init("version", .text("0")), .init("writes", .array([.text("")])), .init("metrics", metrics),
            .init("hooks", .array(Rule.Kind.allCases.map { .text($0.rawValue) })),
            .init("capabilities", .array(PluginCapability.allCases.map { .text($0.rawValue) })),
        ]
        let manifest = try PluginManifest(package, declaring: try text(of: everything, package))
        let binding: PluginBinding
        do {
            binding = try PluginBinding(try TOMLDocument.parse(text: "name = \"\(package.name)\"", file: ""))
        } catch {
            throw PluginError(error)
        }
        let environment = PluginEnvironment(configurationDirectory: "", sinkDirectory: "")
        let plugin = try LoadedPlugin(
            binding, package: package, manifest: manifest, environment: environment, previous: nil)
        let vm = PluginVM(
            plugin, role: .events, scope: HookScope(environment: environment, storeView: nil), isCheck: true)
        vm.functions.context.stopsAtDeclaration = stopsAtDeclaration
        do {
            try vm.load()
        } catch {
            if stopsAtDeclaration, vm.functions.context.declaration != nil { return vm }
            let problem = package.code.first?.textProblem?.description
            // Lua's messages start with file and line.
            throw problem.map { Self.error(package, $0) } ?? PluginError(message: error.message)
        }
        return vm
    }

    private static func error(_ package: PluginPackage, _ message: String) -> PluginError {
        PluginError(file: package.directory, message: message)
    }
}
