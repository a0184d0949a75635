import MoonraftPluginRuntime

/// A shared set keeps the code that was pushed, and that code may not know a mistake in its configuration yet. So the member
/// also tries the bindings with the newer versions in its own folder, such as the bundled plugins after an upgrade.
enum NewerVersions {
    /// What a push of these versions would reject.
    static func mistakes(in shared: SharedBindings, folder: String, _ environment: PluginEnvironment)
        -> [BindingMistake]
    {
        let newer = shared.allPackages.compactMap { stored -> PluginPackage? in
            guard let own = try? PluginPackage(directory: "\(folder)/\(stored.name)") else { return nil }
            return version(of: stored).lexicographicallyPrecedes(version(of: own)) ? own : nil
        }
        if newer.isEmpty { return [] }
        let set = try? StartCheck.run(
            own: [], directory: folder, environment: environment, shared: shared.replacing(newer))
        return set?.plugins.flatMap(\.reportedMistakes) ?? []
    }

    private static func version(of package: PluginPackage) -> [Int] {
        (try? PluginManifest(package))?.version.split(separator: ".").map { Int($0) ?? 0 } ?? []
    }
}
