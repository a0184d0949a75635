import MoonraftStateMachine

/// The set of plugins that all members of the cluster share, as one member has received it.
package struct SharedBindings: Sendable {
    /// The activation that makes this set the active one.
    package let activation: UInt64
    /// The number of the set; 0 for the one without plugins.
    package let set: UInt64
    package var bindings: [PluginBinding]
    /// By name.
    private var packages: [String: PluginPackage]
    /// The versions that only a shadow runs, by its id.
    private let shadows: [String: PluginPackage]

    /// - Parameters:
    ///   - text: `[[plugin]]` tables.
    ///   - shadows: packages that take the place of the one with the same name in a shadow, by its id.
    /// - Throws: the first error in the text, or a binding without its package.
    package init(
        activation: UInt64, set: UInt64, text: String, packages: [PluginPackage], shadows: [String: PluginPackage] = [:]
    ) throws(PluginError) {
        self.shadows = shadows
        self.activation = activation
        self.set = set
        do {
            bindings = try BindingText.tables(text, file: Self.fileName(set: set)).map { table in
                var binding = table.binding
                binding.isShared = true
                return binding
            }
        } catch {
            throw PluginError(error)
        }
        var byName: [String: PluginPackage] = [:]
        for package in packages { byName[package.name] = package }
        self.packages = byName
        for binding in bindings {
            if byName[binding.name] == nil {
                throw PluginError(
                    location: binding.table["name"]?.location ?? binding.location,
                    message: "plugin.name: the set has no package \"\(binding.name)\"")
            }
            if let place = binding.table["path"]?.location {
                throw PluginError(
                    location: place, message: "plugin.path: the packages of a set are in the cluster")
            }
        }
        for (id, package) in shadows.sorted(by: { $0.key < $1.key })
        where !bindings.contains(where: { $0.id == id && $0.name == package.name && $0.shadowOf != nil }) {
            throw PluginError(message: "the set has a version of \(package.name) for \"\(id)\", but no such shadow")
        }
    }

    /// The same bindings with other versions of their packages.
    package func replacing(_ others: [PluginPackage]) -> SharedBindings {
        var changed = self
        for other in others { changed.packages[other.name] = other }
        return changed
    }

    /// The version that one of the bindings runs.
    package func package(of binding: PluginBinding) -> PluginPackage? { shadows[binding.id] ?? packages[binding.name] }

    /// All versions of all packages, by name.
    package var allPackages: [PluginPackage] {
        (Array(packages.values) + shadows.values).sorted { ($0.name, $0.digest) < ($1.name, $1.digest) }
    }

    /// The other packages, which the tests of this one can require or load.
    package func packages(beside package: PluginPackage) -> [PluginPackage] {
        packages.values.filter { $0.name != package.name }
    }

    /// The file name that errors use for the bindings.
    package static func fileName(set: UInt64) -> String { "bindings (set \(set))" }

    /// Whether a package has one of these hooks, or a manifest from which that cannot be determined.
    package func mayHave(anyOf hooks: HookSet) -> Bool {
        packages.values.contains { (try? PluginManifest($0))?.hooks.isDisjoint(with: hooks) != true }
    }

    /// The keys whose end its plugins may have to see, for a member that cannot load them.
    package var keySubscriptions: [KeySubscription] {
        bindings.filter { $0.mode == .enforce }.compactMap { binding in
            guard let manifest = packages[binding.name].flatMap({ try? PluginManifest($0) }),
                manifest.hooks.contains(.admitMutate), manifest.capabilities.contains(.kvWrite)
            else { return nil }
            // Sources can come from the configuration, which this member may be unable to read.
            let prefixes = manifest.derived.isEmpty ? manifest.match.overridden(by: binding.match).prefixes : nil
            return KeySubscription(plugin: binding.id, prefixes: prefixes ?? [])
        }
    }
}

extension SharedBindings {
    /// The libraries that a package of this set requires.
    package func libraries(of manifest: PluginManifest) throws(PluginError) -> [PluginLibrary] {
        try manifest.libraries.map { name throws(PluginError) in
            guard let library = packages[name] else {
                throw PluginError(
                    message: "\(manifest.name) requires the library \"\(name)\", which the set does not have")
            }
            return try PluginLibrary(library)
        }
    }
}
