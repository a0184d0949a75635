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

/// Finds a rule that uses a field of `change.old` or `change.new` before it has tested either of them.
package enum RuleLint {
    package static func advice(about side: String) -> String {
        "change.\(side) is nil when a key is \(side == "old" ? "created" : "deleted"), so test it first"
    }

    /// The names that the code reads from tables, and its strings. A value or a key that has them reaches more of its branches.
    package static func words(of package: PluginPackage) -> (fields: Set<String>, strings: Set<String>) {
        let tokens = package.code.flatMap { LuaLexer.tokens($0.lua) }
        let fields = zip(tokens, tokens.dropFirst()).filter { $0.kind == .symbol && $0.text == "." && $1.kind == .name }
        return (Set(fields.map(\.1.text)), Set(tokens.filter { $0.kind == .text }.map(\.text)))
    }

    /// The names under which the code has a side of a change: its own, and those of variables such as `local was = change.old`.
    package static func names(of side: String, in package: PluginPackage) -> [String] {
        let words = package.code.flatMap { LuaLexer.tokens($0.lua) }.map { $0.kind == .text ? "\"" : $0.text }
        return [side]
            + words.indices.dropLast(5).filter {
                words[$0 + 1] == "=" && words[($0 + 3)...($0 + 4)] == [".", side] && words[$0 + 5] != "."
            }.map { words[$0] }
    }

    static func errors(in source: LuaSource) -> [LuaLintError] {
        let words = source.tokens.map { $0.kind == .text ? "\"" : $0.text }
        // rule.validate(PREFIX, function(change)
        return words.indices.dropLast(9).compactMap { start in
            guard words[start] == "rule", Rule.Kind(rawValue: words[start...(start + 2)].joined()) != nil,
                words[(start + 5)...(start + 7)] == [",", "function", "("], words[start + 9] == ")",
                let use = firstUse(of: words[start + 8], in: words[(start + 10)...])
            else { return nil }
            let after = Array(words[(use + 1)...].prefix(3))
            guard after.count == 3, after[0] == ".", after[1] != "cause", after[2] == "." else { return nil }
            return LuaLintError(file: source.path, line: source.tokens[use].line, message: advice(about: after[1]))
        }
    }

    /// The first use of the change that may say something about its sides, in a body up to its `end`.
    private static func firstUse(of change: String, in body: ArraySlice<String>) -> Int? {
        var depth = 1
        for at in body.indices.dropLast(2) {
            if ["function", "if", "do"].contains(body[at]) { depth += 1 }
            if body[at] == "end" { depth -= 1 }
            if depth == 0 { break }
            guard body[at] == change, at == body.startIndex || body[at - 1] != "." else { continue }
            if body[at + 1] != "." || ["old", "new", "cause"].contains(body[at + 2]) { return at }
        }
        return nil
    }
}
