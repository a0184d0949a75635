// Reads JSON piece by piece, without building values. The input comes from clients and is untrusted.

import Text

struct JSONScanner {
    /// The text between the quotes of a string, as it stands there.
    struct RawString {
        let bytes: UnsafeRawBufferPointer
        let hasEscapes: Bool
    }

    /// The deepest nesting. It bounds the stack of the readers, and leaves room for transactions that are nested 30 deep.
    static let maximumDepth = 100

    let bytes: UnsafeRawBufferPointer
    var offset = 0

    init(_ bytes: UnsafeRawBufferPointer, offset: Int = 0) {
        self.bytes = bytes
        self.offset = offset
    }

    var isAtEnd: Bool { offset >= bytes.count }

    @inline(__always)
    mutating func skipSpace() {
        while offset < bytes.count, Self.isSpace(bytes[offset]) { offset &+= 1 }
    }

    @inline(__always)
    private static func isSpace(_ byte: UInt8) -> Bool {
        byte == 0x20 || byte == 0x0A || byte == 0x0D || byte == 0x09
    }

    /// The next byte that is no space. It stays where it is.
    @inline(__always)
    mutating func peek() throws(JSONProblem) -> UInt8 {
        skipSpace()
        if offset >= bytes.count { throw .truncated }
        return bytes[offset]
    }

    // MARK: Structure

    /// Reads the key of a member and its colon.
    mutating func key() throws(JSONProblem) -> RawString {
        guard try peek() == UInt8(ascii: "\"") else { throw unexpected("looking for beginning of object key string") }
        let key = try string()
        guard try peek() == UInt8(ascii: ":") else { throw unexpected("after object key") }
        offset &+= 1
        skipSpace()
        return key
    }

    /// Reads the opening bracket, and the closing one if nothing stands between.
    ///
    /// - Returns: whether there are members.
    mutating func open(until end: UInt8) throws(JSONProblem) -> Bool {
        offset &+= 1
        if try peek() != end { return true }
        offset &+= 1
        return false
    }

    /// Reads what follows a member: a comma or the closing bracket.
    ///
    /// - Returns: whether there is another member.
    @inline(__always)
    mutating func another(until end: UInt8) throws(JSONProblem) -> Bool {
        let byte = try peek()
        if byte == UInt8(ascii: ",") {
            offset &+= 1
            return true
        }
        guard byte == end else {
            throw unexpected(end == UInt8(ascii: "}") ? "after object key:value pair" : "after array element")
        }
        offset &+= 1
        return false
    }

    /// Reads a value without looking at it.
    mutating func skipValue(depth: Int = 0) throws(JSONProblem) {
        guard depth < Self.maximumDepth else { throw .syntax("exceeded max depth") }
        switch try peek() {
        case UInt8(ascii: "{"):
            guard try open(until: UInt8(ascii: "}")) else { return }
            repeat {
                _ = try key()
                try skipValue(depth: depth &+ 1)
            } while try another(until: UInt8(ascii: "}"))
        case UInt8(ascii: "["):
            guard try open(until: UInt8(ascii: "]")) else { return }
            repeat { try skipValue(depth: depth &+ 1) } while try another(until: UInt8(ascii: "]"))
        case UInt8(ascii: "\""): _ = try string()
        case UInt8(ascii: "t"): try literal("true")
        case UInt8(ascii: "f"): try literal("false")
        case UInt8(ascii: "n"): try literal("null")
        default: _ = try number()
        }
    }

    // MARK: Scalars

    mutating func literal(_ text: StaticString) throws(JSONProblem) {
        for index in 0..<text.utf8CodeUnitCount {
            guard offset < bytes.count else { throw .truncated }
            guard bytes[offset] == text.utf8Start[index] else {
                throw unexpected("in literal \(text) (expecting '\(Character(Unicode.Scalar(text.utf8Start[index])))')")
            }
            offset &+= 1
        }
    }

    /// Reads a string from its opening quote.
    mutating func string() throws(JSONProblem) -> RawString {
        offset &+= 1
        let start = offset
        var hasEscapes = false
        skipPlainText()
        while offset < bytes.count {
            let byte = bytes[offset]
            if byte == UInt8(ascii: "\"") {
                let text = UnsafeRawBufferPointer(rebasing: bytes[start..<offset])
                offset &+= 1
                return RawString(bytes: text, hasEscapes: hasEscapes)
            }
            if byte == UInt8(ascii: "\\") {
                hasEscapes = true
                offset &+= 1
                try skipEscape()
            } else if byte < 0x20 {
                throw unexpected("in string literal")
            } else {
                offset &+= 1
            }
        }
        throw .truncated
    }

    /// Skips words of eight bytes without a quote, a backslash or a control character. Values are long and have none.
    @inline(__always)
    private mutating func skipPlainText() {
        let ones: UInt64 = 0x0101_0101_0101_0101
        // Sets the high bit of some byte if any byte is below `bound`, which is at most 128.
        func below(_ bound: UInt64, _ word: UInt64) -> UInt64 { (word &- ones &* bound) & ~word & (ones &* 0x80) }
        var position = offset
        while position &+ 8 <= bytes.count {
            let word = bytes.loadUnaligned(fromByteOffset: position, as: UInt64.self)
            if below(0x20, word) | below(1, word ^ (ones &* 0x22)) | below(1, word ^ (ones &* 0x5C)) != 0 { break }
            position &+= 8
        }
        offset = position
    }

    private mutating func skipEscape() throws(JSONProblem) {
        guard offset < bytes.count else { throw .truncated }
        let byte = bytes[offset]
        guard byte == UInt8(ascii: "u") else {
            guard "\"\\/bfnrt".utf8.contains(byte) else { throw unexpected("in string escape code") }
            offset &+= 1
            return
        }
        offset &+= 1
        for _ in 0..<4 {
            guard offset < bytes.count else { throw .truncated }
            guard Hex.value(bytes[offset]) != nil else {
                throw unexpected("in \\u hexadecimal character escape")
            }
            offset &+= 1
        }
    }

    /// Reads a number, and returns its text.
    mutating func number() throws(JSONProblem) -> UnsafeRawBufferPointer {
        let start = offset
        let first = try peek()
        guard first == UInt8(ascii: "-") || Self.isDigit(first) else {
            throw unexpected("looking for beginning of value")
        }
        if first == UInt8(ascii: "-") { offset &+= 1 }
        if offset < bytes.count, bytes[offset] == UInt8(ascii: "0") {
            offset &+= 1
        } else {
            try digits("in numeric literal")
        }
        if offset < bytes.count, bytes[offset] == UInt8(ascii: ".") {
            offset &+= 1
            try digits("after decimal point in numeric literal")
        }
        if offset < bytes.count, bytes[offset] | 0x20 == UInt8(ascii: "e") {
            offset &+= 1
            if offset < bytes.count, bytes[offset] == UInt8(ascii: "+") || bytes[offset] == UInt8(ascii: "-") {
                offset &+= 1
            }
            try digits("in exponent of numeric literal")
        }
        return UnsafeRawBufferPointer(rebasing: bytes[start..<offset])
    }

    private mutating func digits(_ place: StaticString) throws(JSONProblem) {
        guard offset < bytes.count else { throw .truncated }
        guard Self.isDigit(bytes[offset]) else { throw unexpected("\(place)") }
        while offset < bytes.count, Self.isDigit(bytes[offset]) { offset &+= 1 }
    }

    @inline(__always)
    private static func isDigit(_ byte: UInt8) -> Bool { byte &- 0x30 < 10 }

    // MARK: Problems

    /// The byte at `offset` may not stand there.
    @inline(never)
    private func unexpected(_ place: String) -> JSONProblem {
        let quoted: String
        switch bytes[offset] {
        case UInt8(ascii: "'"): quoted = #"'\''"#
        case UInt8(ascii: "\\"): quoted = #"'\\'"#
        case 0x0A: quoted = #"'\n'"#
        case 0x0D: quoted = #"'\r'"#
        case 0x09: quoted = #"'\t'"#
        case let byte where byte < 0x20 || byte == 0x7F:
            quoted = "'\\x\(byte < 16 ? "0" : "")\(String(byte, radix: 16))'"
        // Go takes a byte for a character.
        case let byte: quoted = "'\(Character(Unicode.Scalar(byte)))'"
        }
        return .syntax("invalid character \(quoted) \(place)")
    }

    /// Line and column of an offset, as protojson counts them.
    @inline(never)
    func position(of offset: Int, from start: Int) -> String {
        let before = bytes[start..<max(start, offset)]
        let line = before.count { $0 == 0x0A } + 1
        let lineStart = before.lastIndex(of: 0x0A).map { $0 + 1 } ?? start
        return
            "\(line):\(String(decoding: bytes[lineStart..<max(lineStart, offset)], as: UTF8.self).unicodeScalars.count + 1)"
    }
}

extension JSONScanner.RawString {
    /// The text with its escapes replaced. A lone surrogate becomes U+FFFD, as in Go.
    var unescaped: [UInt8] {
        guard hasEscapes else { return [UInt8](bytes) }
        var text: [UInt8] = []
        text.reserveCapacity(bytes.count)
        var index = 0
        // The scanner has seen that every escape is whole.
        while index < bytes.count {
            let byte = bytes[index]
            index += 1
            guard byte == UInt8(ascii: "\\"), index < bytes.count else {
                text.append(byte)
                continue
            }
            let code = bytes[index]
            index += 1
            switch code {
            case UInt8(ascii: "b"): text.append(0x08)
            case UInt8(ascii: "f"): text.append(0x0C)
            case UInt8(ascii: "n"): text.append(0x0A)
            case UInt8(ascii: "r"): text.append(0x0D)
            case UInt8(ascii: "t"): text.append(0x09)
            case UInt8(ascii: "u"):
                var unit = unit(at: index)
                index += 4
                if unit >> 10 == 0x36, index + 6 <= bytes.count, bytes[index] == UInt8(ascii: "\\"),
                    bytes[index + 1] == UInt8(ascii: "u")
                {
                    let low = self.unit(at: index + 2)
                    if low >> 10 == 0x37 {
                        unit = 0x10000 + (unit & 0x3FF) << 10 + low & 0x3FF
                        index += 6
                    }
                }
                text.append(contentsOf: String(Unicode.Scalar(unit) ?? "\u{FFFD}").utf8)
            default: text.append(code)
            }
        }
        return text
    }

    private func unit(at start: Int) -> UInt32 {
        guard start + 4 <= bytes.count else { return 0xFFFD }
        return bytes[start..<start + 4].reduce(0) { $0 << 4 | UInt32(Hex.value($1) ?? 0) }
    }
}
