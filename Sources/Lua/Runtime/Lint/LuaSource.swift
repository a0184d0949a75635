/// The tokens of a file, and what they show without flow analysis.
struct LuaSource {
    let path: String
    let isEntry: Bool
    let tokens: [LuaToken]
    /// The variable with the hooks, if the entry file ends in `return M`.
    let hookTable: String?
    /// Fields that the code adds to tables.
    let written: Set<String>
    /// How often each name occurs alone, and not after a dot.
    let uses: [String: Int]
    /// Names such as `jit` and `math.pow` that the code tests somewhere, so it expects that they can be nil.
    let tested: Set<String>

    init(_ file: PluginPackage.File, isEntry: Bool) {
        path = file.path
        self.isEntry = isEntry
        tokens = LuaLexer.tokens(file.lua)
        let last = tokens.dropLast().suffix(2).map(\.text)
        hookTable = isEntry && last.first == "return" ? last.last : nil
        var written: Set<String> = []
        var uses: [String: Int] = [:]
        for (i, token) in tokens.enumerated() where token.kind == .name {
            let before = i > 0 ? tokens[i - 1].text : ""
            if before == "." && Self.isAssigned(at: i, in: tokens) { written.insert(token.text) }
            if before != "." && before != ":" { uses[token.text, default: 0] += 1 }
        }
        self.written = written
        self.uses = uses
        tested = Self.tested(in: tokens)
    }

    /// Whether a name ends a target of an assignment, such as `b` in `a.b = 1` and in `a.b, c.d = f()`.
    private static func isAssigned(at start: Int, in tokens: [LuaToken]) -> Bool {
        // Without a bound, a long list of values would be searched again for each of them.
        let maxTokens = 32
        let after = tokens[(start + 1)...].prefix(maxTokens).map(\.text)
        guard after.first == "," else { return after.first == "=" }
        return stride(from: 0, to: after.count, by: 2).map { after[$0] }.first { $0 != "," && $0 != "." } == "="
    }

    /// Finds `if a then`, `a or b`, `not a`, `a ~= nil`, `type(a)`, `pcall(a, …)` and `local a = a`.
    private static func tested(in tokens: [LuaToken]) -> Set<String> {
        // A string counts as a quote, because it is an argument: `f"x"`.
        func word(_ i: Int) -> String {
            !tokens.indices.contains(i) ? "" : tokens[i].kind == .text ? "\"" : tokens[i].text
        }
        var tested: Set<String> = []
        for start in tokens.indices where tokens[start].kind == .name && ![".", ":"].contains(word(start - 1)) {
            let end = word(start + 1) == "." ? start + 2 : start
            let before = word(start - 1)
            let after = word(end + 1)
            guard ![".", ":", "(", "[", "{", "\""].contains(after) else { continue }
            let isTested =
                ["if", "elseif", "not", "and", "or"].contains(before) || ["and", "or", "==", "~="].contains(after)
                || (before == "(" && ["type", "pcall"].contains(word(start - 2)))
                || (before == "=" && word(start - 3) == "local" && word(start - 2) == word(end))
            if isTested { tested.insert((start...end).map(word).joined()) }
        }
        return tested
    }
}
