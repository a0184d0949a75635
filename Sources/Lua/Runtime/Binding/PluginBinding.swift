import MoonraftTOML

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
