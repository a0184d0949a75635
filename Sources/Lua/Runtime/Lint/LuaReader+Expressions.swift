import MoonraftText

extension LuaReader {
    mutating func expressions() throws(Lost) -> [LuaShape] {
        var shapes = [try expression()]
        while take(",") { shapes.append(try expression()) }
        return shapes
    }

    private static let operators: Set<String> = [
        "+", "-", "*", "/", "//", "%", "^", "..", "<", "<=", ">", ">=", "==", "~=", "and", "or", "&", "|", "~", "<<",
        ">>",
    ]

    mutating func expression() throws(Lost) -> LuaShape {
        depth += 1
        defer { depth -= 1 }
        guard depth < Self.maxDepth else { throw Lost() }
        var shape = try unary()
        while token.kind != .text, Self.operators.contains(token.text) {
            let word = token
            advance()
            let right = try unary()
            if word.text == "==" || word.text == "~=" {
                note(word.line, vocabulary.comparison(shape, right))
                shape = .unknown
            } else {
                // The operand on the right may still be compared: `a and b == c`.
                shape = right
            }
            if !Self.operators.contains(token.text) || token.kind == .text { return .unknown }
        }
        return shape
    }

    private mutating func unary() throws(Lost) -> LuaShape {
        var isPlain = true
        while isAt("not") || isAt("-") || isAt("#") || isAt("~") {
            advance()
            isPlain = false
        }
        let shape = try operand()
        return isPlain ? shape : .unknown
    }

    mutating func operand() throws(Lost) -> LuaShape {
        let first = token
        var shape = LuaShape.unknown
        advance()
        switch (first.kind, first.text) {
        case (.text, _):
            shape = first.text.isEmpty ? .string : .literal(first.text)
            // Only a string in parentheses has methods.
            return shape
        case (.number, _), (.symbol, "..."), (.keyword, "true"): return .unknown
        case (.keyword, "false"), (.keyword, "nil"): return .rejection
        case (.keyword, "function"):
            try function(named: nil)
            return .unknown
        case (.symbol, "{"):
            try table()
            return .unknown
        case (.symbol, "("):
            shape = try expression()
            try expect(")")
        case (.name, _):
            if let known = local(first.text) {
                shape = known
            } else {
                let locals = scopes.flatMap(\.keys)
                let meaning = vocabulary.global(first.text, locals: locals)
                shape = meaning.shape
                if LuaVocabulary.isOfHost(first.text) { usesHost = true }
                note(first.line, missing: first.text, meaning.problem)
            }
        default: throw Lost()
        }
        while let next = try suffix(of: shape) { shape = next }
        return shape
    }

    private var isAtArguments: Bool { isAt("(") || isAt("{") || token.kind == .text }

    /// One field, index or call after a value; nil if there is none.
    private mutating func suffix(of owner: LuaShape) throws(Lost) -> LuaShape? {
        if take(".") {
            let line = token.line
            let name = try name()
            if source.written.contains(name), case .fields = owner { return .unknown }
            let meaning = vocabulary.member(name, of: owner, hook: hook, isCalled: isAtArguments)
            if case .module(let module) = owner {
                note(line, missing: "\(module).\(name)", meaning.problem)
            } else {
                note(line, meaning.problem)
            }
            return meaning.shape
        }
        if take("[") {
            _ = try expression()
            try expect("]")
            if case .list(let item) = owner { return item }
            return .unknown
        }
        if take(":") {
            let line = token.line
            let name = try name()
            let meaning = vocabulary.method(name, of: owner, hook: hook)
            note(line, meaning.problem)
            if name == "require", case .object("req") = owner, isAtPrecondition {
                try preconditionTable()
                return .unknown
            }
            let values = try arguments()
            let count = values.count
            notePattern(line, of: name, values)
            if name == "touches" || name == "within", case .object("op") = owner,
                case .literal(let prefix) = values.first
            {
                noteMistake(line, PrefixText.problem(Array(prefix.utf8)))
            }
            // A call at the end can pass any number of values: `f()`, `f{}`, `f""`.
            let last = tokens[at - 2]
            let isCall = [")", "...", "}"].contains(last.text) || (last.kind == .text && tokens[at - 3].kind == .name)
            if !isCall && meaning.problem == nil {
                note(line, vocabulary.labels(of: owner, name, arguments: count))
            }
            return meaning.shape
        }
        guard isAtArguments else { return nil }
        let line = token.line
        let values = try arguments()
        if case .function("string", let name) = owner { notePattern(line, of: name, Array(values.dropFirst())) }
        if case .helper(let name) = owner { found.called(name, values) }
        if case .function("", "require") = owner, case .literal(let module) = values.first {
            note(
                line, vocabulary.required(module),
                unavailable: vocabulary.isForeign(module: module) ? "require(\"\(module)\")" : nil)
        }
        return vocabulary.result(of: owner, values)
    }

    /// - Parameter arguments: those after the subject.
    private mutating func notePattern(_ line: Int, of function: String, _ arguments: [LuaShape]) {
        // A compiled regular expression has `match` and `find` too, but its argument is the text, which is rarely a literal.
        let isPlain = function == "find" && arguments.count > 2
        guard ["find", "match", "gmatch", "gsub"].contains(function), !isPlain,
            case .literal(let pattern) = arguments.first,
            let problem = LuaPattern.problem(pattern, isForKeys: false)
        else { return }
        noteMistake(line, "in the pattern \"\(pattern)\", \(problem)")
    }

    private mutating func noteMistake(_ line: Int, _ problem: String?) {
        guard let problem else { return }
        errors.append(LuaLintError(file: source.path, line: line, message: problem, isMistake: true))
    }

    private mutating func arguments() throws(Lost) -> [LuaShape] {
        if token.kind == .text { return [try operand()] }
        if take("{") {
            try table()
            return [.unknown]
        }
        try expect("(")
        if take(")") { return [] }
        let values = try expressions()
        try expect(")")
        return values
    }

    /// The rest of a table, after the opening brace.
    mutating func table(isHooks: Bool = false) throws(Lost) {
        while !take("}") {
            if take("[") {
                _ = try expression()
                try expect("]")
                try expect("=")
                _ = try expression()
            } else if token.kind == .name, isAt("=", ahead: 1) {
                let field = try name()
                advance()
                if take("function") {
                    try function(named: isHooks ? field : nil)
                } else if !isHooks {
                    _ = try expression()
                } else if try !hookReference(field) {
                    _ = try expression()
                }
            } else {
                _ = try expression()
            }
            if !take(",") { _ = take(";") }
        }
    }
}

/// The table of `req:require`. It is invalid for every request or for none, so its names can be checked here.
extension LuaReader {
    var isAtPrecondition: Bool { isAt("{") || isAt("(") && isAt("{", ahead: 1) }

    mutating func preconditionTable() throws(Lost) {
        let isInParentheses = take("(")
        try condition(isWhole: true)
        if isInParentheses { try expect(")") }
    }

    /// - Parameter isWhole: false for one of several alternatives in `any`.
    private mutating func condition(isWhole: Bool) throws(Lost) {
        let start = token.line
        try expect("{")
        var names: [String] = []
        var isKnown = true
        while !take("}") {
            let line = token.line
            if token.kind == .name, isAt("=", ahead: 1) {
                let name = try name()
                advance()
                names.append(name)
                if let problem = LuaVocabulary.preconditionField(name, isWhole: isWhole) {
                    note(line, problem)
                    isKnown = false
                }
                if name == "any", isWhole, take("{") {
                    try alternatives()
                } else {
                    let value = try expression()
                    if name == "code" { note(line, vocabulary.returned([.rejection, .unknown, value], isHook: true)) }
                }
            } else {
                isKnown = false
                if take("[") {
                    _ = try expression()
                    try expect("]")
                    try expect("=")
                }
                _ = try expression()
            }
            if !take(",") { _ = take(";") }
        }
        if isKnown { note(start, LuaVocabulary.preconditionTable(names, isWhole: isWhole)) }
    }

    private mutating func alternatives() throws(Lost) {
        while !take("}") {
            if isAt("{") { try condition(isWhole: false) } else { _ = try expression() }
            if !take(",") { _ = take(";") }
        }
    }
}

extension LuaVocabulary {
    /// The error in a field name, if any.
    static func preconditionField(_ name: String, isWhole: Bool) -> String? {
        let known =
            PreconditionFunctions.rangeFields + PreconditionFunctions.testFields
            + (isWhole ? PreconditionFunctions.ownFields : [])
        return known.contains(name) ? nil : "req:require has no field \"\(name)\"" + suggestion(name, known)
    }

    /// The error for a missing field of a precondition or of one of its alternatives, if any.
    static func preconditionTable(_ names: [String], isWhole: Bool) -> String? {
        if isWhole && !names.contains("text") { return PreconditionFunctions.noText }
        let tests = names.filter(PreconditionFunctions.testFields.contains).count
        return tests == (names.contains("any") ? 0 : 1) ? nil : PreconditionFunctions.notOneTest
    }
}
