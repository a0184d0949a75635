/// Finds errors in the Lua code of a package without running it: unknown names, missing capabilities, values that never
/// occur. The package must compile.
package enum PluginLint {
    /// The errors by file and line. Test files are not checked, because tests run them.
    package static func errors(_ package: PluginPackage, _ manifest: PluginManifest) -> [LuaLintError] {
        let misencoded = package.code.compactMap { file -> LuaLintError? in
            guard case .notUTF8(let line) = file.textProblem else { return nil }
            return LuaLintError(file: file.path, line: line, message: "this line is not UTF-8 text")
        }
        return misencoded + findings(package, manifest).filter { $0.unavailable == nil }
    }

    /// One line for each library that uses names which the sandbox does not have.
    package static func warnings(_ package: PluginPackage, _ manifest: PluginManifest) -> [String] {
        let findings = findings(package, manifest)
        return package.files.compactMap { file in
            let names = Set(findings.filter { $0.file == file.path }.compactMap(\.unavailable))
            return names.isEmpty ? nil : "\(file.path) uses \(names.sorted().joined(separator: ", "))"
        }
    }

    private static func findings(_ package: PluginPackage, _ manifest: PluginManifest) -> [LuaLintError] {
        let vocabulary = LuaVocabulary(manifest, package)
        return package.code.flatMap { file in
            let source = LuaSource(file, isEntry: file.path == manifest.entry && !manifest.isLibrary)
            return LuaReader.errors(in: source, vocabulary)
                + (manifest.ruleHooks.isEmpty ? [] : RuleLint.errors(in: source))
        }
    }
}
