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

/// What is known about a value without running the code.
indirect enum LuaShape: Sendable {
    case unknown
    /// Any string.
    case string
    /// This string.
    case literal(String)
    /// A string that has one of these values; named as in the code.
    case choice(String, [String])
    /// `false` or `nil`.
    case rejection
    /// A library or a group of host functions.
    case module(String)
    /// A function of a module, or a global one without a module.
    case function(String, String)
    /// A function of this file, in a local variable.
    case helper(String)
    /// An object that a hook receives, or a handle: `req`, `op`, `secret`.
    case object(String)
    /// `metric`, which has the declared metrics, and one of them.
    case metrics
    case metric(MetricDeclaration)
    /// A table with these fields.
    case fields([(name: String, shape: LuaShape)])
    case list(LuaShape)
    /// What `for` gets from `ipairs` and `req:ops()`: a number, then the items.
    case items(LuaShape)

    /// A value of the plugin's configuration.
    init(_ schema: ConfigSchema) {
        if schema.isSecret {
            self = .object("secret")
            return
        }
        switch schema.kind {
        case .string:
            let allowed = schema.allowed.compactMap(\.string)
            self = allowed.isEmpty ? .string : .choice("the value", allowed)
        case .file: self = .object("file")
        case .table(let fields): self = .fields(fields.map { ($0.name, LuaShape($0.schema)) })
        case .array(let items): self = .list(LuaShape(items))
        case .integer, .float, .boolean, .duration, .time, .size, .map: self = .unknown
        }
    }
}

/// An error in the Lua code of a package.
package struct LuaLintError: Sendable, Equatable, CustomStringConvertible {
    /// Path below the package.
    package let file: String
    package let line: Int
    package let message: String
    /// The name that is missing, if a portable library may use it in code that never runs here.
    var unavailable: String?
    /// Whether it is about a pattern or a prefix, which may match nothing without raising an error.
    var isMistake = false

    package var description: String { "\(file):\(line): \(message)" }
}

extension LuaReader {
    private mutating func block() throws(Lost) {
        scopes.append([:])
        defer { scopes.removeLast() }
        while !isAt("end") && !isAt("else") && !isAt("elseif") && !isAt("until") {
            guard token.kind != .end else { throw Lost() }
            try statement()
        }
    }

    mutating func statement() throws(Lost) {
        depth += 1
        defer { depth -= 1 }
        guard depth < Self.maxDepth, errors.count < Self.maxErrors else { throw Lost() }
        if token.kind == .symbol || token.kind == .name { return try plainStatement() }
        let word = token.text
        advance()
        switch word {
        case "local": try localStatement()
        case "function":
            let owner = try name()
            if !isAt(".") && !isAt(":") { checkAssigned(owner, tokens[at - 1].line) }
            var path: [String] = []
            while take(".") || take(":") { path.append(try name()) }
            try function(named: owner == source.hookTable && path.count == 1 ? path[0] : nil)
        case "if":
            _ = try expression()
            try expect("then")
            try block()
            while take("elseif") {
                _ = try expression()
                try expect("then")
                try block()
            }
            if take("else") { try block() }
            try expect("end")
        case "while":
            _ = try expression()
            try expect("do")
            try block()
            try expect("end")
        case "for": try forStatement()
        case "do":
            try block()
            try expect("end")
        case "repeat":
            // The condition sees the variables of the block.
            scopes.append([:])
            defer { scopes.removeLast() }
            while !isAt("until") {
                guard token.kind != .end else { throw Lost() }
                try statement()
            }
            advance()
            _ = try expression()
        case "return":
            let line = tokens[at - 1].line
            if source.isEntry && scopes.count == 1 && take("{") { return try table(isHooks: true) }
            let isEnd = isAt("end") || isAt("else") || isAt("elseif") || isAt("until") || isAt(";")
            let values = isEnd || token.kind == .end ? [] : try expressions()
            note(line, vocabulary.returned(values, isHook: isAdmission))
            _ = take(";")
        case "break": break
        case "goto": _ = try name()
        default: throw Lost()
        }
    }

    private var isAdmission: Bool { hook.map { !$0.isDisjoint(with: [.admitMutate, .admitValidate]) } ?? false }

    private mutating func localStatement() throws(Lost) {
        if take("function") {
            let name = try name()
            declare(name, .helper(name))
            found.defined(name)
            return try function(named: nil, arguments: helpers.arguments(of: name, in: source))
        }
        var names: [String] = []
        repeat {
            names.append(try name())
            if take("<") {
                _ = try name()
                try expect(">")
            }
        } while take(",")
        if names.count == 1, names[0] == source.hookTable, isAt("{", ahead: 1) {
            advance()
            advance()
            declare(names[0], .unknown)
            return try table(isHooks: true)
        }
        let values = take("=") ? try expressions() : []
        for (i, name) in names.enumerated() {
            // A variable without a value is nil.
            declare(name, i < values.count ? values[i] : values.isEmpty ? .rejection : .unknown)
        }
    }

    private mutating func forStatement() throws(Lost) {
        var names = [try name()]
        while take(",") { names.append(try name()) }
        guard take("=") || take("in") else { throw Lost() }
        let values = try expressions()
        try expect("do")
        scopes.append([:])
        for name in names { declare(name, .unknown) }
        if names.count > 1, case .items(let item) = values.first { declare(names[1], item) }
        try block()
        scopes.removeLast()
        try expect("end")
    }

    /// An assignment, a call, a label or an empty statement.
    private mutating func plainStatement() throws(Lost) {
        if take(";") { return }
        if take("::") {
            _ = try name()
            return try expect("::")
        }
        var targets: [(name: String, field: String?, line: Int)] = []
        repeat {
            let start = at
            // A single name is written, not read.
            if token.kind == .name, isAt("=", ahead: 1) || isAt(",", ahead: 1) {
                targets.append((token.text, nil, token.line))
                advance()
            } else {
                _ = try operand()
                let isHook = at - start == 3 && tokens[start].text == source.hookTable && tokens[start + 1].text == "."
                targets.append(("", isHook ? tokens[at - 1].text : nil, tokens[start].line))
            }
        } while take(",")
        guard take("=") else { return }
        if targets.count == 1, let field = targets[0].field, isAt("function") {
            advance()
            return try function(named: field)
        }
        if targets.count == 1, let field = targets[0].field, try hookReference(field) { return }
        let values = try expressions()
        for (i, target) in targets.enumerated() where !target.name.isEmpty {
            checkAssigned(target.name, target.line)
            assign(target.name, i < values.count ? values[i] : .unknown)
        }
    }

    private mutating func checkAssigned(_ name: String, _ line: Int) {
        if local(name) == nil { note(line, "\(name) is global, and globals are read-only; declare it local") }
    }

    // MARK: - Functions

    /// Reads parameters and body.
    ///
    /// - Parameters:
    ///   - field: the field of the table of hooks that holds the function.
    ///   - arguments: what is known about the arguments of another function.
    mutating func function(named field: String?, arguments: [LuaShape] = []) throws(Lost) {
        if let field { hookFunctions.append((field, token.line)) }
        let found = field.flatMap { PluginHook(name: $0) }
        let outer = hook
        hook = found?.set
        scopes.append([:])
        defer {
            scopes.removeLast()
            hook = outer
        }
        try expect("(")
        let arguments = found.map(vocabulary.arguments) ?? arguments
        declare("self", .unknown)
        var count = 0
        while !take(")") {
            if !take("...") { declare(try name(), count < arguments.count ? arguments[count] : .unknown) }
            count += 1
            _ = take(",")
        }
        try block()
        try expect("end")
    }

    /// A hook that is a local function: `M.authz = check`. Returns false for anything else.
    mutating func hookReference(_ field: String) throws(Lost) -> Bool {
        guard token.kind == .name, case .helper(let name)? = local(token.text) else {
            // It may still be a function.
            if PluginHook(name: field) != nil { hookFunctions.append((field, token.line)) }
            return false
        }
        let next = tokens[min(at + 1, tokens.count - 1)]
        guard ![".", ":", "(", "["].contains(next.text) else { return false }
        hookFunctions.append((field, token.line))
        found.called(name, PluginHook(name: field).map(vocabulary.arguments) ?? [])
        advance()
        return true
    }
}
