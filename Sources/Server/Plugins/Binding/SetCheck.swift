import Configuration

/// Finds mistakes of a new set for the cluster before it is stored, because later sets would inherit them.
///
/// It needs no member. Mistakes in files, secrets or `init` show only when the members load the set.
package enum SetCheck {
    /// Why a set must not be stored, and what the operator can do.
    package struct Problem: Error, Sendable {
        package let message: String
        package let advice: String
    }

    /// - Parameter packages: by name; one for each binding.
    /// - Throws: the first mistake.
    package static func run(_ bindings: [PluginBinding], packages: [String: PluginPackage]) throws(Problem) {
        var deciding: [OrderClash.Binding] = []
        for binding in bindings {
            guard let found = packages[binding.name], let manifest = try? PluginManifest(found) else {
                throw Problem(
                    message: "the package \"\(binding.name)\" cannot be read", advice: "Push its folder again.")
            }
            try check(binding, found, manifest)
            // Members check the configuration of a plugin that is off, too.
            try checkConfiguration(binding, manifest)
            if binding.mode == .off { continue }
            if let id = binding.shadowOf {
                if let original = bindings.first(where: { $0.id == id }) { try check(shadow: binding, of: original) }
                continue
            }
            deciding.append((binding.id, binding.order ?? manifest.priority, manifest.hooks))
        }
        if let clash = OrderClash(among: deciding) {
            throw Problem(message: clash.text, advice: "Give one of them another order in the file of --bindings.")
        }
    }

    private static func check(
        _ binding: PluginBinding, _ found: PluginPackage, _ manifest: PluginManifest
    ) throws(Problem) {
        if binding.path != nil {
            throw Problem(
                message: "the binding \"\(binding.id)\" has a path, but the packages of a set are in the cluster",
                advice: "Bind it without path in the file of --bindings, and name its folder as an argument.")
        }
        if let digest = binding.digest, digest != found.digest {
            throw Problem(
                message: "the binding \"\(binding.id)\" asks for another digest than \(found.digest)",
                advice: "Correct its digest in the file of --bindings.")
        }
    }

    private static func checkConfiguration(_ binding: PluginBinding, _ manifest: PluginManifest) throws(Problem) {
        // If a name is unknown, it is probably the missing one, misspelt. The schema then suggests the right name.
        let areNamesKnown = (binding.config?.keys ?? []).allSatisfy(manifest.config.map(\.name).contains)
        for (name, schema) in manifest.config
        where areNamesKnown && schema.isRequired && schema.defaultValue == nil && binding.config?[name] == nil {
            throw Problem(
                message: "the binding \"\(binding.id)\" needs plugin.config.\(name)",
                advice: "Configure it in the file of --bindings, or leave its folder out.")
        }
        var values = ConfigValues(directory: "", isOnMember: false, isConfined: true)
        do throws(ConfigurationError) {
            _ = try ConfigSchema.read(
                fields: manifest.config, reader: binding.config.map { TOMLReader($0, path: "plugin.config") },
                location: binding.location, into: &values)
        } catch {
            throw Problem(
                message: "the binding \"\(binding.id)\": \(error.message)",
                advice: "Correct it in the file of --bindings.")
        }
    }

    /// A set has one package of each name. So a new version under the old name would also run in the binding that decides.
    private static func check(shadow: PluginBinding, of original: PluginBinding) throws(Problem) {
        guard shadow.name == original.name, shadow.match == original.match, shadow.budget == original.budget,
            isSame(shadow.config, original.config)
        else { return }
        throw Problem(
            message: "the shadow \"\(shadow.id)\" has the same package and configuration as \"\(original.id)\"; "
                + "a new version of \"\(original.name)\" would replace the old one in both",
            advice: "Give the new version another package name, in plugin.toml and as its folder, and bind that name "
                + "with shadow_of. With --replace, put both bindings into the file.")
    }

    // Equality of TOML values includes their places in the file.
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
