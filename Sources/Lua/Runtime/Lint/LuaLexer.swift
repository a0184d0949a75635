/// A token of Lua code.
struct LuaToken: Equatable {
    enum Kind { case name, keyword, symbol, number, text, end }

    let kind: Kind
    /// The token's text. For a string, its content; empty if it has escapes.
    let text: String
    let line: Int
}

/// Splits Lua code into tokens. The code has been compiled before, so it only needs to be correct for valid code.
struct LuaLexer {
    private static let keywords: Set<String> = [
        "and", "break", "do", "else", "elseif", "end", "false", "for", "function", "goto", "if", "in", "local", "nil",
        "not", "or", "repeat", "return", "then", "true", "until", "while",
    ]
    private static let symbols = ["...", "<<", ">>", "//", "==", "~=", "<=", ">=", "::", ".."].map { Array($0.utf8) }

    private let code: [UInt8]
    private var at = 0
    private var line = 1

    static func tokens(_ code: [UInt8]) -> [LuaToken] {
        var lexer = LuaLexer(code: code)
        var tokens: [LuaToken] = []
        repeat { tokens.append(lexer.next()) } while tokens.last?.kind != .end
        return tokens
    }

    private init(code: [UInt8]) {
        self.code = code
        if code.first == UInt8(ascii: "#") { skipLine() }
    }

    private func byte(_ ahead: Int = 0) -> UInt8 { at + ahead < code.count ? code[at + ahead] : 0 }

    private mutating func skipLine() {
        while at < code.count && byte() != UInt8(ascii: "\n") { at += 1 }
    }

    private mutating func skipSpace() {
        while at < code.count {
            if byte() == UInt8(ascii: "\n") { line += 1 }
            if byte() <= 0x20 {
                at += 1
            } else if byte() == UInt8(ascii: "-") && byte(1) == UInt8(ascii: "-") {
                at += 2
                if longText() == nil { skipLine() }
            } else {
                return
            }
        }
    }

    /// The content of `[[…]]` or `[==[…]==]`, if one starts here.
    private mutating func longText() -> String? {
        guard byte() == UInt8(ascii: "[") else { return nil }
        var level = 0
        while byte(level + 1) == UInt8(ascii: "=") { level += 1 }
        guard byte(level + 1) == UInt8(ascii: "[") else { return nil }
        at += level + 2
        let start = at
        while at < code.count {
            if byte() == UInt8(ascii: "\n") { line += 1 }
            if byte() == UInt8(ascii: "]"), byte(level + 1) == UInt8(ascii: "]"),
                (0..<level).allSatisfy({ byte($0 + 1) == UInt8(ascii: "=") })
            {
                defer { at += level + 2 }
                return String(decoding: code[start..<at], as: UTF8.self)
            }
            at += 1
        }
        return ""
    }

    private mutating func quotedText() -> String {
        let quote = byte()
        at += 1
        let start = at
        var isPlain = true
        while at < code.count && byte() != quote {
            if byte() == UInt8(ascii: "\\") {
                isPlain = false
                at += 1
            }
            if byte() == UInt8(ascii: "\n") { line += 1 }
            at += 1
        }
        defer { at += 1 }
        return isPlain ? String(decoding: code[start..<min(at, code.count)], as: UTF8.self) : ""
    }

    private static func isWord(_ byte: UInt8) -> Bool {
        byte == UInt8(ascii: "_") || (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte)
            || (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte | 0x20)
    }

    private mutating func next() -> LuaToken {
        skipSpace()
        let line = line
        guard at < code.count else { return LuaToken(kind: .end, text: "", line: line) }
        if byte() == UInt8(ascii: "\"") || byte() == UInt8(ascii: "'") {
            return LuaToken(kind: .text, text: quotedText(), line: line)
        }
        if let text = longText() { return LuaToken(kind: .text, text: text, line: line) }
        let start = at
        let startsNumber = (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte())
        if Self.isWord(byte()) {
            while Self.isWord(byte()) || (startsNumber && byte() == UInt8(ascii: ".") && byte(1) != UInt8(ascii: ".")) {
                // The sign of an exponent belongs to the number.
                let isExponent =
                    startsNumber && (byte() | 0x20 == UInt8(ascii: "e") || byte() | 0x20 == UInt8(ascii: "p"))
                at += 1
                if isExponent && (byte() == UInt8(ascii: "-") || byte() == UInt8(ascii: "+")) { at += 1 }
            }
            let word = String(decoding: code[start..<at], as: UTF8.self)
            let kind: LuaToken.Kind = startsNumber ? .number : Self.keywords.contains(word) ? .keyword : .name
            return LuaToken(kind: kind, text: word, line: line)
        }
        let symbol = Self.symbols.first { code[at...].starts(with: $0) } ?? [byte()]
        at += symbol.count
        return LuaToken(kind: .symbol, text: String(decoding: symbol, as: UTF8.self), line: line)
    }
}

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
