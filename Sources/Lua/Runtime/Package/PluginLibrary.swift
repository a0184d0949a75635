/// A package whose Lua code other plugins require: its entry file as `NAME`, and `lua/a.lua` as `NAME.a`.
package struct PluginLibrary: Sendable {
    package let package: PluginPackage
    private let entry: PluginPackage.File?

    /// - Throws: if the package is not a library.
    package init(_ package: PluginPackage) throws(PluginError) {
        let manifest = try PluginManifest(package)
        guard manifest.isLibrary else {
            throw PluginError(
                file: package.directory, message: "another plugin requires it, but its manifest lacks library = true")
        }
        self.package = package
        entry = package.file(manifest.entry)
    }

    var modules: [(module: String, file: PluginPackage.File)] {
        package.modules + (entry.map { [(package.name, $0)] } ?? [])
    }

    /// Reads the libraries of a package from the directories beside its own.
    package static func beside(_ package: PluginPackage, _ manifest: PluginManifest) throws(PluginError)
        -> [PluginLibrary]
    {
        try manifest.libraries.map { name throws(PluginError) in
            do throws(PluginError) {
                return try PluginLibrary(try package.sibling(name))
            } catch {
                throw PluginError(file: package.directory, message: "it requires the library \"\(name)\": \(error)")
            }
        }
    }
}

extension PluginPackage {
    /// Reads the package with this name from the directory beside its own.
    package func sibling(_ other: String) throws(PluginError) -> PluginPackage {
        guard PluginName.isValid(other) else { throw PluginError(message: "\"\(other)\": \(PluginName.rule)") }
        let own = [name, name + ".lua"].first(where: directory.hasSuffix)
        let parent = own.map { String(directory.dropLast($0.count)) } ?? directory + "/../"
        return try PluginPackage(directory: Self.path(of: other, in: parent.isEmpty ? "." : String(parent.dropLast())))
    }
}
