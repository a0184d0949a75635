import MoonraftTOML
import MoonraftText

/// One `[[plugin]]` table: the package, the requests it applies to, and its configuration.
package struct PluginBinding: Sendable {
    package let id: String
    package let name: String
    /// The package's directory; nil: `name` below the plugin directory.
    package var path: String?
    /// The digest the package must have, or nil.
    package var digest: String?
    package var mode: PluginMode
    /// The id of the binding whose decisions this one is compared with, or nil.
    package var shadowOf: String?
    /// Nil: the manifest's priority. Lower runs first.
    package let order: Int?
    package let allowsRelaxing: Bool
    /// Whether an update passes if a rule rejects the stored pair for the same reason.
    package private(set) var toleratesExisting: Bool
    package private(set) var match: PluginMatch
    package private(set) var budget: PluginBudget
    package var failure: [PluginHook: FailurePolicy]
    /// The `config` table. It is checked against the manifest when the package is loaded.
    package private(set) var config: TOMLTable?
    /// The `providers` table. It is checked at the same time.
    private(set) var providers: TOMLValue?
    /// Schedules that replace those of the manifest.
    let timers: [String: TimerSchedule]
    package let location: TOMLLocation
    /// Whether the binding belongs to the set that all members share, and not to this member's configuration file.
    var isShared = false
    /// The whole table, to find the locations of errors.
    package let table: TOMLTable

    /// Reads one `[[plugin]]` table.
    ///
    /// - Throws: the first error with its location.
    package init(_ table: TOMLTable) throws(ConfigurationError) {
        let reader = TOMLReader(table, path: "plugin")
        try reader.allow([
            "id", "name", "path", "digest", "mode", "shadow_of", "order", "allow_relax", "match", "budget", "failure",
            "config", "timers", "providers", "tolerate_existing",
        ])
        self.table = table
        location = table.location
        name = try reader.requiredString("name")
        guard PluginName.isValid(name) else { throw reader.error("name", PluginName.rule) }
        id = try reader.string("id") ?? name
        guard PluginName.isValid(id) else { throw reader.error("id", PluginName.rule) }
        path = try reader.string("path").map { resolvePath($0, relativeTo: table.location.file) }
        digest = try reader.string("digest")
        if let digest {
            let hex = digest.dropFirst(7).utf8
            let digits = Set("0123456789abcdef".utf8)
            guard digest.hasPrefix("sha256:"), hex.count == 64, hex.allSatisfy(digits.contains) else {
                throw reader.error("digest", "expected sha256: and 64 hexadecimal digits")
            }
        }
        shadowOf = try reader.string("shadow_of")
        mode = try Self.mode(reader, isShadow: shadowOf != nil)
        order = try reader.integer("order")
        if shadowOf != nil && order != nil {
            throw reader.error("order", "a shadow runs together with the plugin that it follows; remove this key")
        }
        allowsRelaxing = try reader.boolean("allow_relax") ?? false
        toleratesExisting = try reader.boolean("tolerate_existing") ?? false
        match = try PluginMatch.parse(try reader.table("match"))
        budget = try PluginBudget.parse(try reader.table("budget"))
        failure = try PluginManifest.failure(try reader.table("failure"))
        config = try reader.table("config")?.table
        providers = table["providers"]
        timers = try TimerSchedule.all(in: try reader.table("timers"))
    }

    private static func mode(_ reader: TOMLReader, isShadow: Bool) throws(ConfigurationError) -> PluginMode {
        let name = try reader.string("mode") ?? (isShadow ? "shadow" : "enforce")
        if isShadow {
            guard let mode = PluginMode(rawValue: name), mode == .shadow || mode == .off else {
                throw reader.error("mode", "the decisions of a shadow never count; remove this key, or write \"off\"")
            }
            return mode
        }
        guard let mode = PluginMode(rawValue: name), mode != .shadow else {
            let hint = name == "shadow" ? "; for a shadow, set shadow_of" : ""
            throw reader.error(
                "mode", "expected \"enforce\", \"warn\", \"audit\" or \"off\", found \"\(name)\"\(hint)")
        }
        return mode
    }

    /// Inherits the settings that a shadow does not set, so both versions evaluate the same requests in the same way.
    private mutating func follow(_ original: PluginBinding) {
        match = original.match.overridden(by: match)
        budget = original.budget.overridden(by: budget)
        if table["tolerate_existing"] == nil { toleratesExisting = original.toleratesExisting }
        if config == nil { config = original.config }
        if providers == nil { providers = original.providers }
    }

    /// Reads all `[[plugin]]` tables of a node.
    ///
    /// - Parameter others: bindings from elsewhere that a shadow may follow, too.
    /// - Throws: the first error with its location; a duplicate id is an error too.
    package static func parse(
        _ tables: [TOMLTable], beside others: [PluginBinding] = []
    ) throws(ConfigurationError) -> [PluginBinding] {
        var bindings: [PluginBinding] = []
        for table in tables {
            let binding = try PluginBinding(table)
            if let other = bindings.first(where: { $0.id == binding.id }) {
                throw ConfigurationError(
                    location: table["id"]?.location ?? table["name"]?.location ?? table.location,
                    message:
                        "plugin.id: \"\(binding.id)\" is already used at \(other.location); give this binding its own id"
                )
            }
            bindings.append(binding)
        }
        for i in bindings.indices {
            guard let id = bindings[i].shadowOf else { continue }
            guard let original = (bindings + others).first(where: { $0.id == id }), original.shadowOf == nil else {
                throw ConfigurationError(
                    location: bindings[i].table["shadow_of"]?.location ?? bindings[i].location,
                    message: "plugin.shadow_of: no plugin has the id \"\(id)\", or it is a shadow itself")
            }
            bindings[i].follow(original)
        }
        return bindings
    }
}

/// TOML documents that contain only `[[plugin]]` tables. A plugin set keeps them as the operator wrote them.
package enum BindingText {
    /// A table with its lines.
    package struct Table: Sendable {
        package let binding: PluginBinding
        package let text: String
    }

    /// Splits a document into its tables.
    ///
    /// - Parameter base: the tables that these will join. A shadow may follow one of them.
    /// - Throws: the first error with its location; a duplicate id or another setting is an error too.
    package static func tables(
        _ text: String, file: String, beside base: [Table] = []
    ) throws(ConfigurationError) -> [Table] {
        let root = try TOMLDocument.parse(text: text, file: file)
        if let other = root.keys.first(where: { $0 != "plugin" }) {
            throw ConfigurationError(
                location: root.keyLocation(other) ?? root.location,
                message: "\(other): only [[plugin]] tables can be here")
        }
        let bindings = try PluginBinding.parse(
            (root["plugin"]?.array ?? []).compactMap(\.table), beside: base.map(\.binding))
        let lines = text.lines
        var starts = bindings.map { min(max(0, $0.location.line - 1), lines.count) }
        starts.append(lines.count)
        var tables: [Table] = []
        for (index, binding) in bindings.enumerated() {
            var own = lines[starts[index]..<max(starts[index], starts[index + 1])]
            guard own.first?.contains("[[") == true else {
                throw ConfigurationError(location: binding.location, message: "plugin: write it as a [[plugin]] table")
            }
            while own.last?.allSatisfy(\.isWhitespace) == true { own.removeLast() }
            tables.append(Table(binding: binding, text: own.joined(separator: "\n") + "\n"))
        }
        return tables
    }

    /// The bindings after new packages were pushed.
    ///
    /// - Parameters:
    ///   - base: the bindings of the set on which the new one builds.
    ///   - changes: tables that replace those with the same id, or are added.
    ///   - packages: names of the new packages. One without a table gets a minimal one.
    package static func merge(_ base: [Table], changes: [Table], packages: [String]) -> String {
        var merged = base.map { old in changes.first { $0.binding.id == old.binding.id } ?? old }
        merged += changes.filter { change in !base.contains { $0.binding.id == change.binding.id } }
        let unbound = packages.filter { name in !merged.contains { $0.binding.name == name } }
        return (merged.map(\.text) + unbound.map { "[[plugin]]\nname = \"\($0)\"\n" }).joined(separator: "\n")
    }
}

/// Something that leaves a hole in a policy, although its plugin can run: for example a guard that matches no key.
///
/// A check, a push and a reload reject it. A plugin that is already in force keeps loading, because the rest of its policy still
/// protects something, and doctor reports the mistake.
package struct BindingMistake: Sendable, Equatable, CustomStringConvertible {
    /// The id of the binding.
    package let plugin: String
    package let location: TOMLLocation
    package let message: String

    package var error: PluginError { PluginError(location: location, message: "plugin \"\(plugin)\": \(message)") }
    package var description: String { error.description }

    /// Whether it is the same mistake, which an edit may have moved.
    package func repeats(_ other: BindingMistake) -> Bool { plugin == other.plugin && message == other.message }
}

extension LoadedPlugin {
    /// - Parameter key: the path of a value in the binding, such as `config.rules[2].prefix`.
    func mistake(_ key: String, _ text: String) -> BindingMistake {
        var value = TOMLValue(.table(binding.table), location: binding.location)
        for part in key.split(whereSeparator: ".[]".contains) {
            let item = Int(part).flatMap { $0 > 0 ? value.array?.dropFirst($0 - 1).first : nil }
            guard let inner = item ?? value.table?[String(part)] else { break }
            value = inner
        }
        return BindingMistake(plugin: id, location: value.location, message: "\(key): \(text)")
    }
}
