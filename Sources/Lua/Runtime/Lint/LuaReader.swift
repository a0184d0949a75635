/// Parses a Lua file, tracks the values of its variables, and collects errors.
///
/// It reports only definite errors. A value of unknown origin causes none, and code that it does not understand ends
/// the analysis.
struct LuaReader {
    let vocabulary: LuaVocabulary
    let source: LuaSource
    var at = 0
    var scopes: [[String: LuaShape]] = [[:]]
    /// The hook that runs the code, if that is certain.
    var hook: HookSet?
    var depth = 0
    var errors: [LuaLintError] = []
    /// The arguments of local functions, as known from the last round and as found in this one.
    let helpers: LuaHelpers
    var found = LuaHelpers()
    /// Whether the code uses the plugin API. A module that does not is a library.
    var usesHost = false
    /// The functions in the table of hooks.
    var hookFunctions: [(name: String, line: Int)] = []

    static let maxDepth = 200
    /// The analysis stops after this many errors.
    static let maxErrors = 100
    struct Lost: Error {}

    static func errors(in source: LuaSource, _ vocabulary: LuaVocabulary) -> [LuaLintError] {
        var helpers = LuaHelpers()
        // The first passes only infer the arguments of helper functions, including those that other helpers pass on.
        for _ in 0..<2 {
            var reader = LuaReader(vocabulary, source, helpers)
            _ = reader.read()
            helpers = reader.found
        }
        var reader = LuaReader(vocabulary, source, helpers)
        let isComplete = reader.read()
        if isComplete && !reader.hookFunctions.isEmpty {
            for (line, problem) in vocabulary.disagreement(reader.hookFunctions, lastLine: reader.token.line) {
                reader.note(line, problem)
            }
        }
        if source.isEntry || reader.usesHost {
            for index in reader.errors.indices { reader.errors[index].unavailable = nil }
        }
        return reader.errors
    }

    /// Returns false if there is code that this reader does not understand. The errors found so far remain valid.
    private mutating func read() -> Bool {
        do {
            while token.kind != .end { try statement() }
            return true
        } catch {
            return false
        }
    }

    private init(_ vocabulary: LuaVocabulary, _ source: LuaSource, _ helpers: LuaHelpers) {
        self.vocabulary = vocabulary
        self.source = source
        self.helpers = helpers
        // A module may be loaded by `init`.
        hook = source.isEntry ? .load : nil
    }

    // MARK: - Tokens

    var tokens: [LuaToken] { source.tokens }
    var token: LuaToken { source.tokens[at] }
    func isAt(_ text: String, ahead: Int = 0) -> Bool {
        guard at + ahead < tokens.count else { return false }
        let token = tokens[at + ahead]
        return token.text == text && (token.kind == .symbol || token.kind == .keyword)
    }

    mutating func advance() { if at < tokens.count - 1 { at += 1 } }

    mutating func take(_ text: String) -> Bool {
        guard isAt(text) else { return false }
        advance()
        return true
    }

    mutating func expect(_ text: String) throws(Lost) { guard take(text) else { throw Lost() } }

    mutating func name() throws(Lost) -> String {
        guard token.kind == .name else { throw Lost() }
        defer { advance() }
        return token.text
    }

    mutating func note(_ line: Int, _ problem: String?, unavailable: String? = nil) {
        guard let problem, errors.last?.line != line || errors.last?.message != problem else { return }
        errors.append(LuaLintError(file: source.path, line: line, message: problem, unavailable: unavailable))
    }

    /// A global or a library's field that the sandbox does not have. Code may test which Lua version it runs on.
    mutating func note(_ line: Int, missing name: String, _ problem: String?) {
        let isStandard = LuaDialects.have(name)
        let isTested = source.tested.contains(name)
        if isStandard && isTested { return }
        note(line, problem, unavailable: isStandard || isTested ? name : nil)
    }

    // MARK: - Variables

    mutating func declare(_ name: String, _ shape: LuaShape) { scopes[scopes.count - 1][name] = shape }

    func local(_ name: String) -> LuaShape? {
        for scope in scopes.reversed() { if let shape = scope[name] { return shape } }
        return nil
    }

    /// A reassigned variable is no longer tracked, unless its first value was nil.
    mutating func assign(_ name: String, _ shape: LuaShape) {
        for i in scopes.indices.reversed() {
            guard let old = scopes[i][name] else { continue }
            if case .rejection = old { scopes[i][name] = shape } else { scopes[i][name] = .unknown }
            return
        }
    }
}
