import MoonraftPluginRuntime
import MoonraftTOML
import MoonraftWire

/// The differences between two sets of plugins, with a line for each value. They show no secret.
enum SetChanges {
    /// - Parameter manifest: finds the manifest of a package. Without it, the values of `config` are hidden.
    static func lines(
        from old: Moonraftpb_PluginSet, to new: Moonraftpb_PluginSet,
        manifest: (Moonraftpb_PluginPackage) -> PluginManifest?
    ) -> [String] {
        let (before, after) = (bindings(of: old), bindings(of: new))
        var lines = before.filter { gone in !after.contains { $0.id == gone.id } }.map { "\($0.id): removed" }
        for binding in after {
            let package = package(of: binding, in: new)
            guard let earlier = before.first(where: { $0.id == binding.id }) else {
                lines.append("\(binding.id): added" + (binding.mode == .enforce ? "" : " in the mode \(binding.mode)"))
                continue
            }
            lines +=
                change(from: self.package(of: earlier, in: old), to: package).map { ["\(binding.id): \($0)"] } ?? []
            let schema = package.flatMap(manifest)?.config ?? []
            lines += changes(from: earlier.table, to: binding.table, schema).map { "\(binding.id): \($0)" }
        }
        for library in new.packages where !after.contains(where: { $0.name == library.name }) {
            let earlier = old.packages.first { $0.name == library.name }
            lines += change(from: earlier, to: library).map { ["\(library.name): \($0)"] } ?? []
        }
        return lines
    }

    private static func bindings(of set: Moonraftpb_PluginSet) -> [PluginBinding] {
        (try? BindingText.tables(set.bindings, file: "").map(\.binding)) ?? []
    }

    private static func package(of binding: PluginBinding, in set: Moonraftpb_PluginSet) -> Moonraftpb_PluginPackage? {
        let versions = set.packages.filter { $0.name == binding.name }
        return versions.first { $0.shadow == binding.id } ?? versions.first { $0.shadow.isEmpty }
    }

    private static func change(from old: Moonraftpb_PluginPackage?, to new: Moonraftpb_PluginPackage?) -> String? {
        guard let old, let new, old.digest != new.digest else { return nil }
        return old.version == new.version
            ? "other files, with the same version \(new.version)" : "version \(new.version) replaces \(old.version)"
    }

    private static func changes(
        from old: TOMLTable, to new: TOMLTable, _ schema: [(name: String, schema: ConfigSchema)]
    ) -> [String] {
        let (before, after) = (Leaf.all(in: old), Leaf.all(in: new))
        let oldTexts = Dictionary(before.map { ($0.key, $0.text) }) { first, _ in first }
        let newKeys = Set(after.map(\.key))
        let set = after.filter { oldTexts[$0.key] != $0.text }.map { leaf in
            if leaf.isSecret(schema) { return "\(leaf.key) has a new value" }
            return "\(leaf.key) = \(leaf.text)" + (oldTexts[leaf.key].map { " (was \($0))" } ?? "")
        }
        return set + before.filter { !newKeys.contains($0.key) }.map { "\($0.key) is removed" }
    }

    /// A value of a binding that holds no table.
    private struct Leaf {
        let key: String
        /// The key without the positions in arrays.
        let path: [String]
        let text: String

        static func all(in table: TOMLTable, key: String = "", path: [String] = []) -> [Leaf] {
            table.keys.flatMap { name -> [Leaf] in
                guard let value = table[name] else { return [] }
                let key = (key.isEmpty ? "" : key + ".") + TOMLText.key(name)
                if let inner = value.table { return all(in: inner, key: key, path: path + [name]) }
                guard let items = value.array?.compactMap(\.table), !items.isEmpty else {
                    return [Leaf(key: key, path: path + [name], text: TOMLText.value(value))]
                }
                return items.enumerated().flatMap { all(in: $1, key: "\(key)[\($0 + 1)]", path: path + [name]) }
            }
        }

        func isSecret(_ schema: [(name: String, schema: ConfigSchema)]) -> Bool {
            if path.first == "providers" { return ProviderOptions.schema.isSecret(at: path.dropFirst()) }
            guard path.first == "config", path.count > 1 else { return false }
            return schema.first { $0.name == path[1] }?.schema.isSecret(at: path.dropFirst(2)) ?? true
        }
    }
}
