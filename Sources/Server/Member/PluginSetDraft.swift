import MoonraftPluginRuntime
import MoonraftPluginTools
import MoonraftTOML
import MoonraftText
import MoonraftWire

/// A new set, while a command such as `push` or `apply` derives it from the last one.
struct PluginSetDraft {
    /// Why there is no new set, and what the operator can do.
    struct Problem: Error {
        let message: String
        let hint: String?

        init(_ message: String, hint: String? = nil) {
            self.message = message
            self.hint = hint
        }
    }

    /// The packages of the last set.
    private let inherited: [PluginArchive]
    private var tables: [BindingText.Table]
    /// May hold packages that no binding uses any more.
    private var entries: [Moonraftpb_PluginPackage]
    /// The packages from this machine.
    private var local: [PluginPackage] = []
    /// The tables in `--bindings`.
    private let edited: [PluginBinding]
    /// The ids to which these tables give another package.
    private let replaced: [String]

    var bindings: [PluginBinding] { tables.map(\.binding) }

    /// - Parameter isEmpty: whether to leave out all plugins of the last set.
    init(_ state: Moonraftpb_PluginListResponse, _ request: PluginDraftRequest, isEmpty: Bool) throws(Problem) {
        let base = isEmpty ? nil : state.sets.first { $0.number == state.head }
        let old = try Self.parse(base?.bindings ?? "", file: "set \(state.head)")
        let changes = try Self.parse(request.bindings, file: request.bindingsFile, beside: old)
        inherited = request.inherited
        entries = base?.packages ?? []
        edited = changes.map(\.binding)
        replaced = edited.filter { new in old.contains { $0.binding.id == new.id && $0.binding.name != new.name } }
            .map(\.id)
        tables = try Self.parse(BindingText.merge(old, changes: changes, packages: []))
    }

    private static func parse(
        _ text: String, file: String = "set", beside base: [BindingText.Table] = []
    ) throws(Problem) -> [BindingText.Table] {
        do throws(ConfigurationError) {
            return try BindingText.tables(text, file: file, beside: base)
        } catch {
            throw Problem("\(error)")
        }
    }

    // MARK: Changes

    /// Replaces the packages of the same names, except in shadows that have their own version. A plugin without a
    /// binding gets the simplest one.
    mutating func add(_ packages: [(package: PluginPackage, manifest: PluginManifest)]) throws(Problem) {
        let names = packages.filter { !$0.manifest.isLibrary }.map(\.package.name)
        tables = try Self.parse(BindingText.merge(tables, changes: [], packages: names))
        for (package, manifest) in packages { put(package, manifest, shadow: "") }
    }

    /// Adds or replaces one package, and leaves the bindings of all others as they are.
    mutating func apply(_ package: PluginPackage, _ manifest: PluginManifest, mode: String?) throws(Problem) {
        for binding in edited where binding.name != package.name || replaced.contains(binding.id) {
            throw Problem(
                "\(binding.location): \"\(binding.id)\" belongs to another plugin than \(package.name)",
                hint: "`moonctl plugin push` changes several plugins at once.")
        }
        try add([(package, manifest)])
        guard let mode else { return }
        if manifest.isLibrary { throw Problem("a library has no mode") }
        for binding in bindings where binding.name == package.name && binding.shadowOf == nil {
            try setMode(mode, of: binding.id)
        }
    }

    /// Edits one line of a table, so that its other keys and its comments stay.
    mutating func setMode(_ mode: String, of id: String) throws(Problem) {
        let index = try position(of: id)
        let binding = tables[index].binding
        if binding.mode.rawValue == mode { return }
        if binding.shadowOf != nil, mode != "off" {
            throw Problem("\"\(id)\" is a shadow, which can only be turned off")
        }
        var lines = tables[index].text.lines.map(String.init)
        if let old = binding.table["mode"] {
            lines[old.location.line - binding.location.line].replace(
                binding.mode.rawValue, with: mode, maxReplacements: 1)
        } else {
            let name = binding.table["name"]?.location ?? binding.location
            lines.insert("mode = \"\(mode)\"", at: name.line - binding.location.line + 1)
        }
        var texts = tables.map(\.text)
        texts[index] = lines.joined(separator: "\n")
        tables = try Self.parse(texts.joined(separator: "\n"))
        guard bindings[index].mode.rawValue == mode else {
            throw Problem("the mode of \"\(id)\" cannot be edited", hint: "Pass its new table with --bindings.")
        }
    }

    /// Removes a binding with its shadows, or a library.
    mutating func remove(id: String) throws(Problem) {
        if !bindings.contains(where: { $0.id == id }), libraries.contains(where: { $0.name == id }) {
            return entries.removeAll { $0.name == id }
        }
        remove([bindings[try position(of: id)]] + bindings.filter { $0.shadowOf == id })
    }

    private func position(of id: String) throws(Problem) -> Int {
        if let index = bindings.firstIndex(where: { $0.id == id }) { return index }
        throw Problem(
            "the active set has no plugin \"\(id)\"",
            hint: tables.isEmpty ? nil : "Its plugins: \(bindings.map(\.id).joined(separator: ", "))")
    }

    /// Runs a package in a shadow of each binding of its name, which keeps its own version. Adds the missing shadows.
    mutating func addShadows(_ package: PluginPackage, _ manifest: PluginManifest) throws(Problem) {
        let name = package.name
        guard !manifest.isLibrary else {
            throw Problem(
                "a library cannot run in a shadow",
                hint:
                    "Push the new version under another name. Then push a plugin that requires that name with --shadow."
            )
        }
        let originals = bindings.filter { $0.name == name && $0.shadowOf == nil }
        guard !originals.isEmpty, entries.contains(where: { $0.name == name }) else {
            throw Problem(
                "the last set has no version of \(name) to compare with",
                hint: "Push it without --shadow. With mode = \"warn\" in its binding, it rejects nothing.")
        }
        for original in originals where !bindings.contains(where: { $0.name == name && $0.shadowOf == original.id }) {
            let id = "\(original.id)-shadow"
            let text = "[[plugin]]\nname = \"\(name)\"\nid = \"\(id)\"\nshadow_of = \"\(original.id)\"\n"
            tables = try Self.parse((tables.map(\.text) + [text]).joined(separator: "\n"))
        }
        for shadow in bindings where shadow.name == name && originals.contains(where: { $0.id == shadow.shadowOf }) {
            put(package, manifest, shadow: shadow.id)
        }
    }

    /// Gives the version of a shadow to all bindings of its package, and removes the shadows that run this version.
    ///
    /// - Parameter name: the id of a shadow, or the name of its package.
    mutating func promote(_ name: String) throws(Problem) {
        let versions = try shadows(name).compactMap { ownEntry(of: $0) }
        guard var version = versions.first else {
            throw Problem(
                "the shadow \"\(name)\" has no version of its own",
                hint: "Only a version that was pushed with --shadow can be promoted.")
        }
        guard versions.allSatisfy({ $0.digest == version.digest }) else {
            throw Problem("the shadows of \(name) run different versions; name one of them by its id")
        }
        let promoted = bindings.filter { ownEntry(of: $0)?.digest == version.digest }
        for shadow in promoted where !edited.contains(where: { $0.id == shadow.shadowOf }) {
            // Without these, the plugin would not decide as its shadow has.
            guard let key = ["config", "match", "budget"].first(where: { shadow.table[$0] != nil }) else { continue }
            throw Problem(
                "the shadow \"\(shadow.id)\" has its own \(key)",
                hint: "Pass the new table of \"\(shadow.shadowOf ?? "")\" with --bindings.")
        }
        remove(promoted)
        version.shadow = ""
        put(version)
    }

    /// Removes shadows.
    ///
    /// - Parameter name: the id of a shadow, or the name of its package.
    mutating func drop(_ name: String) throws(Problem) { remove(try shadows(name)) }

    private func shadows(_ name: String) throws(Problem) -> [PluginBinding] {
        let all = bindings.filter { $0.shadowOf != nil }
        let found = all.first { $0.id == name }.map { [$0] } ?? all.filter { $0.name == name }
        guard found.isEmpty else { return found }
        throw Problem(
            "the last set has no shadow \"\(name)\"",
            hint: all.isEmpty ? nil : "Its shadows: \(all.map(\.id).joined(separator: ", "))")
    }

    private mutating func remove(_ removed: [PluginBinding]) {
        tables.removeAll { table in removed.contains { $0.id == table.binding.id } }
    }

    private mutating func put(_ package: PluginPackage, _ manifest: PluginManifest, shadow: String) {
        var entry = Moonraftpb_PluginPackage()
        entry.name = package.name
        entry.version = manifest.version
        entry.digest = package.digest
        entry.shadow = shadow
        put(entry)
        if !local.contains(where: { $0.digest == package.digest }) { local.append(package) }
    }

    private mutating func put(_ entry: Moonraftpb_PluginPackage) {
        entries.removeAll { $0.name == entry.name && $0.shadow == entry.shadow }
        entries.append(entry)
    }

    /// The version that only this binding runs; nil if it runs the common one.
    private func ownEntry(of binding: PluginBinding) -> Moonraftpb_PluginPackage? {
        binding.shadowOf == nil ? nil : entries.first { $0.shadow == binding.id && $0.name == binding.name }
    }

    // MARK: Checks

    /// The bindings with the packages that they use, and all libraries.
    func finished() throws(Problem) -> Moonraftpb_PluginSet {
        var set = Moonraftpb_PluginSet()
        set.bindings = tables.map(\.text).joined(separator: "\n")
        for name in Set(bindings.map(\.name) + libraries.map(\.name)).sorted() {
            guard let common = entries.first(where: { $0.name == name && $0.shadow.isEmpty }) else {
                throw Problem("the bindings name \"\(name)\", but its directory was not given")
            }
            set.packages += [common] + bindings.filter { $0.name == name }.compactMap { ownEntry(of: $0) }
        }
        return set
    }

    private var libraries: [Moonraftpb_PluginPackage] {
        entries.filter { package(of: $0).flatMap { try? PluginManifest($0) }?.isLibrary == true }
    }

    private func package(of entry: Moonraftpb_PluginPackage) -> PluginPackage? {
        local.first { $0.digest == entry.digest }
            ?? inherited.first { $0.digest == entry.digest }.flatMap { try? Self.unpack($0) }
    }

    static func unpack(_ archive: PluginArchive) throws(Problem) -> PluginPackage {
        let files = archive.files.map { (path: $0.path, bytes: [UInt8]($0.data)) }
        guard let package = try? PluginPackage(name: archive.name, files: files) else {
            throw Problem("the package \(archive.name) cannot be unpacked")
        }
        return package
    }

    /// Checks the bindings against their packages, also those that the set inherits. Returns warnings.
    func check(_ set: Moonraftpb_PluginSet) throws(Problem) -> [String] {
        var common: [PluginPackage] = []
        var shadows: [String: PluginPackage] = [:]
        for entry in set.packages {
            guard let package = package(of: entry) else {
                throw Problem("the package \(entry.name) cannot be unpacked")
            }
            if entry.shadow.isEmpty { common.append(package) } else { shadows[entry.shadow] = package }
        }
        do throws(SetCheck.Problem) {
            return try SetCheck.run(
                set.bindings, packages: common, shadows: shadows, edited: edited, pushed: local.map(\.name),
                extensions: Program.pluginExtensions)
        } catch {
            throw Problem(error.message, hint: "Nothing was pushed. \(error.advice)")
        }
    }

    /// What an activation of the set would change, whoever has pushed it.
    func changes(_ set: Moonraftpb_PluginSet, _ state: Moonraftpb_PluginListResponse) -> [String] {
        let active = state.sets.first { $0.number == state.active } ?? Moonraftpb_PluginSet()
        return SetChanges.lines(from: active, to: set) { package(of: $0).flatMap { try? PluginManifest($0) } }
    }

    /// A shadow that only tries another configuration shares its package with the plugin that decides.
    func shadowWarnings(active: Moonraftpb_PluginSet?) throws(Problem) -> [String] {
        let packages = try finished().packages
        return bindings.compactMap { shadow in
            guard shadow.mode == .shadow, ownEntry(of: shadow) == nil,
                let original = bindings.first(where: { $0.id == shadow.shadowOf }), original.name == shadow.name,
                let old = active?.packages.first(where: { $0.name == shadow.name && $0.shadow.isEmpty }),
                !packages.contains(where: { $0.digest == old.digest })
            else { return nil }
            return "the new version of \(shadow.name) runs in \"\(original.id)\" too, not only in its shadow "
                + "\"\(shadow.id)\"; --shadow prevents that"
        }
    }
}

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
