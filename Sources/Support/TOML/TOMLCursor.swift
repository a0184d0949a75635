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
