/// Finds the errors of a Lua pattern. Lua itself notices one only when a match gets that far.
enum LuaPattern {
    /// Why the pattern is malformed, or does not mean what it seems to; nil if it is right.
    ///
    /// - Parameter isForKeys: whether an operator has written it for names of keys. The syntax of regular expressions is then
    ///   a mistake, too.
    static func problem(_ pattern: String, isForKeys: Bool) -> String? {
        var rest = Substring(pattern).unicodeScalars
        var captures = 0
        var openCaptures = 0
        var previousLiteral: Unicode.Scalar?
        while let item = rest.popFirst() {
            var literal: Unicode.Scalar?
            switch item {
            case "%":
                if let problem = skipEscape(&rest, captures: captures) { return problem }
            case "[":
                if let problem = skipSet(&rest, isForKeys: isForKeys) { return problem }
            case "(":
                captures += 1
                openCaptures += 1
            case ")":
                guard openCaptures > 0 else { return "a \")\" has no \"(\"" }
                openCaptures -= 1
            case "-":
                if let before = previousLiteral, isAlphanumeric(before), rest.first.map(isAlphanumeric) == true {
                    return "\"\(before)-\" repeats \"\(before)\"; write \"%-\" for a hyphen"
                }
            default:
                if isForKeys, "\\|{".unicodeScalars.contains(item) { return foreign(item) }
                literal = item
            }
            previousLiteral = literal
        }
        return openCaptures > 0 ? "a \"(\" has no \")\"" : nil
    }

    private static func skipEscape(_ rest: inout Substring.UnicodeScalarView, captures: Int) -> String? {
        switch rest.popFirst() {
        case nil: return "it ends with \"%\""
        case "b":
            guard rest.popFirst() != nil, rest.popFirst() != nil else { return "\"%b\" needs two characters" }
            return nil
        case "f": return rest.first == "[" ? nil : "\"%f\" needs a set"
        case let item?:
            guard let number = Int(String(item)), number == 0 || number > captures else { return nil }
            return "\"%\(number)\" refers to no capture"
        }
    }

    private static func skipSet(_ rest: inout Substring.UnicodeScalarView, isForKeys: Bool) -> String? {
        if rest.first == "^" { rest.removeFirst() }
        // The first character belongs to the set even if it is a bracket.
        while let item = rest.popFirst() {
            if item == "%" { _ = rest.popFirst() }
            if isForKeys, item == "\\" { return foreign(item) }
            if rest.first == "]" {
                rest.removeFirst()
                return nil
            }
        }
        return "a \"[\" has no \"]\""
    }

    private static func foreign(_ item: Unicode.Scalar) -> String {
        "\"\(item)\" has a meaning only in regular expressions; write \"%\(item)\" for the character itself"
    }

    private static func isAlphanumeric(_ item: Unicode.Scalar) -> Bool {
        item.isASCII && (item.properties.isAlphabetic || item.properties.numericType != nil)
    }
}
