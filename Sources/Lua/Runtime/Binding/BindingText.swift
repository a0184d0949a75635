import MoonraftTOML
import MoonraftText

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
