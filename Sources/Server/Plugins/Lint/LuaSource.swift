/// The words of a file, and what they tell without following the code.
struct LuaSource {
    let path: String
    let isEntry: Bool
    let tokens: [LuaToken]
    /// The variable with the hooks, if the entry file ends in `return M`.
    let hookTable: String?
    /// Fields that the code adds to tables.
    let written: Set<String>
    /// How often each name stands alone, and not after a dot.
    let uses: [String: Int]

    init(_ file: PluginPackage.File, isEntry: Bool) {
        path = file.path
        self.isEntry = isEntry
        tokens = LuaLexer.tokens(file.bytes)
        let last = tokens.dropLast().suffix(2).map(\.text)
        hookTable = isEntry && last.first == "return" ? last.last : nil
        var written: Set<String> = []
        var uses: [String: Int] = [:]
        for (i, token) in tokens.enumerated() where token.kind == .name {
            let before = i > 0 ? tokens[i - 1].text : ""
            if before == "." && tokens[i + 1].text == "=" { written.insert(token.text) }
            if before != "." && before != ":" { uses[token.text, default: 0] += 1 }
        }
        self.written = written
        self.uses = uses
    }
}
