// The four kinds of strings: basic with escapes, literal without, each on one line or between three quotes.

extension TOMLCursor {
    mutating func string() throws(ConfigurationError) -> String {
        let start = location
        if take("\"\"\"") { return try text(until: UInt8(ascii: "\""), isLong: true, start) }
        if take("'''") { return try text(until: UInt8(ascii: "'"), isLong: true, start) }
        return try lineString()
    }

    /// A string on one line, the only kind that a key can be.
    mutating func lineString() throws(ConfigurationError) -> String {
        let start = location
        if take("\"") { return try text(until: UInt8(ascii: "\""), isLong: false, start) }
        guard take("'") else { throw unexpected(insteadOf: "a string") }
        return try text(until: UInt8(ascii: "'"), isLong: false, start)
    }

    /// The text after the opening quotes, which are at `start`.
    private mutating func text(
        until quote: UInt8, isLong: Bool, _ start: TOMLLocation
    ) throws(ConfigurationError) -> String {
        var text: [UInt8] = []
        // A long string may begin on the line after its quotes.
        if isLong { _ = takeNewline() }
        while let byte = next, isLong || !isNewline {
            if byte == quote {
                // A long string may end with one or two quotes of its own before the three that close it.
                let count = takeQuotes(quote, atMost: isLong ? 5 : 1)
                let closing = isLong ? 3 : 1
                text += repeatElement(quote, count: count < closing ? count : count - closing)
                if count >= closing { return String(decoding: text, as: UTF8.self) }
            } else if byte == UInt8(ascii: "\\"), quote == UInt8(ascii: "\"") {
                if !(isLong && takeJoinedLines()) { text += try escape().utf8 }
            } else if takeNewline() {
                // Normalize line endings.
                text.append(UInt8(ascii: "\n"))
            } else {
                guard !Self.isControl(byte) else { throw unexpected(insteadOf: "text") }
                text.append(byte)
                advance()
            }
        }
        throw error("this string is not closed", at: start)
    }

    private mutating func takeQuotes(_ quote: UInt8, atMost limit: Int) -> Int {
        var count = 0
        while count < limit, next == quote {
            advance()
            count += 1
        }
        return count
    }

    /// Skips a line-ending backslash and the white space after it, if the cursor is at one.
    private mutating func takeJoinedLines() -> Bool {
        var ahead = self
        ahead.advance()
        ahead.skipSpaces()
        guard ahead.takeNewline() else { return false }
        repeat { ahead.skipSpaces() } while ahead.takeNewline()
        self = ahead
        return true
    }

    private mutating func escape() throws(ConfigurationError) -> String {
        let start = location
        advance()
        let kind = next
        advance()
        switch kind {
        case UInt8(ascii: "b"): return "\u{8}"
        case UInt8(ascii: "t"): return "\t"
        case UInt8(ascii: "n"): return "\n"
        case UInt8(ascii: "f"): return "\u{C}"
        case UInt8(ascii: "r"): return "\r"
        case UInt8(ascii: "e"): return "\u{1B}"
        case UInt8(ascii: "\""): return "\""
        case UInt8(ascii: "\\"): return "\\"
        case UInt8(ascii: "x"): return try character(digits: 2, start)
        case UInt8(ascii: "u"): return try character(digits: 4, start)
        case UInt8(ascii: "U"): return try character(digits: 8, start)
        default:
            throw error("unknown escape; use \\\\ for a backslash, or single quotes around the string", at: start)
        }
    }

    private mutating func character(digits: Int, _ start: TOMLLocation) throws(ConfigurationError) -> String {
        var number: UInt32 = 0
        for _ in 0..<digits {
            guard let digit = next.flatMap({ Character(UnicodeScalar($0)).hexDigitValue }) else {
                throw unexpected(insteadOf: "\(digits) hexadecimal digits")
            }
            number = number << 4 | UInt32(digit)
            advance()
        }
        guard let scalar = Unicode.Scalar(number) else { throw error("there is no such character", at: start) }
        return String(scalar)
    }
}
