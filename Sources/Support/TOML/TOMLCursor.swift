/// A position in a TOML document, with its line and column. It also skips white space and comments.
struct TOMLCursor {
    private let bytes: [UInt8]
    private let file: String
    private var index = 0
    private var line = 1
    private var column = 1

    init(text: String, file: String) {
        bytes = Array(text.utf8)
        self.file = file
        // Some editors start a file with a byte order mark. It has no column.
        if bytes.starts(with: [0xEF, 0xBB, 0xBF]) { index = 3 }
    }

    var location: TOMLLocation { TOMLLocation(file: file, line: line, column: column) }

    /// The byte at the cursor; nil at the end of the text.
    var next: UInt8? { byte(after: 0) }

    func byte(after distance: Int) -> UInt8? {
        index + distance < bytes.count ? bytes[index + distance] : nil
    }

    /// Advances by one byte. UTF-8 continuation bytes do not count as columns.
    mutating func advance() {
        guard let byte = next else { return }
        index += 1
        if byte == UInt8(ascii: "\n") {
            line += 1
            column = 1
        } else if byte & 0xC0 != 0x80 {
            column += 1
        }
    }

    /// Consumes `text` if it is next, and returns whether it was.
    mutating func take(_ text: String) -> Bool {
        for (offset, byte) in text.utf8.enumerated() where self.byte(after: offset) != byte { return false }
        for _ in text.utf8 { advance() }
        return true
    }

    /// Consumes bytes while they satisfy the predicate.
    mutating func take(while fits: (UInt8) -> Bool) -> ArraySlice<UInt8> {
        let start = index
        while let byte = next, fits(byte) { advance() }
        return bytes[start..<index]
    }

    // MARK: - Between values

    mutating func skipSpaces() {
        while let byte = next, byte == UInt8(ascii: " ") || byte == UInt8(ascii: "\t") { advance() }
    }

    mutating func takeNewline() -> Bool { take("\n") || take("\r\n") }

    /// Skips spaces, comments and line ends.
    mutating func skipBlank() throws(ConfigurationError) {
        repeat {
            skipSpaces()
            try skipComment()
        } while takeNewline()
    }

    /// Skips the rest of a line, which may only be a comment.
    mutating func endLine() throws(ConfigurationError) {
        skipSpaces()
        try skipComment()
        guard next == nil || takeNewline() else { throw unexpected(insteadOf: "the end of the line") }
    }

    private mutating func skipComment() throws(ConfigurationError) {
        guard next == UInt8(ascii: "#") else { return }
        while let byte = next, !isNewline {
            guard !Self.isControl(byte) else { throw unexpected(insteadOf: "text") }
            advance()
        }
    }

    /// Whether a line ends here. A carriage return alone does not end one.
    var isNewline: Bool {
        next == UInt8(ascii: "\n") || next == UInt8(ascii: "\r") && byte(after: 1) == UInt8(ascii: "\n")
    }

    /// Control characters other than tab are not allowed in strings or comments.
    static func isControl(_ byte: UInt8) -> Bool { byte < 0x20 && byte != UInt8(ascii: "\t") || byte == 0x7F }

    // MARK: - Errors

    func error(_ message: String, at location: TOMLLocation? = nil) -> ConfigurationError {
        ConfigurationError(location: location ?? self.location, message: message)
    }

    func unexpected(insteadOf expected: String) -> ConfigurationError {
        error("expected \(expected), found \(found)")
    }

    /// A description of the input at the cursor, for error messages.
    private var found: String {
        guard let next else { return "the end of the file" }
        if isNewline { return "the end of the line" }
        let character = bytes[index...].prefix(4)
        guard let scalar = String(decoding: character, as: UTF8.self).unicodeScalars.first else { return "nothing" }
        // Invisible characters, and those that resemble a space or a quote, are named by their code point.
        if next >= 0x20, next < 0x7F { return "'\(scalar)'" }
        let digits = String(scalar.value, radix: 16, uppercase: true)
        return "the character U+" + String(repeating: "0", count: max(0, 4 - digits.count)) + digits
    }
}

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
