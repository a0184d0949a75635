/// A parsed JSON value. Foundation's decoder cannot replace it: it loses the order of keys and accepts repeated ones.
package enum JSONValue: Sendable {
    case null
    case boolean(Bool)
    case integer(Int64)
    case number(Double)
    case string(String)
    case array([JSONValue])
    case object([(key: String, value: JSONValue)])

    package struct Problem: Error, Equatable, Sendable {
        package let message: String
        package let offset: Int
    }

    package enum Rules: Sendable {
        /// Rejects what two readers could interpret differently, because tokens are signed bytes: repeated keys, lone
        /// surrogates, and numbers that are very long or too large.
        case strict
        /// Accepts all of RFC 8259, for lines that plugins wrote. A lone surrogate becomes U+FFFD.
        case lenient

        var maxDepth: Int { self == .strict ? 32 : 64 }
    }

    /// Whether the bytes are exactly one JSON value, so that they can be embedded in other JSON text.
    package static func isValid(_ bytes: UnsafeRawBufferPointer) -> Bool { (try? parse(Array(bytes), .lenient)) != nil }

    package static func parse(_ bytes: [UInt8], _ rules: Rules = .strict) throws(Problem) -> JSONValue {
        var parser = Parser(bytes: bytes, rules: rules)
        let value = try parser.value(depth: 0)
        parser.skipSpace()
        guard parser.index == bytes.count else { throw parser.problem("text after the value") }
        return value
    }

    package subscript(_ key: String) -> JSONValue? {
        guard case .object(let pairs) = self else { return nil }
        return pairs.first { $0.key == key }?.value
    }

    package var isNull: Bool {
        if case .null = self { return true }
        return false
    }

    package var string: String? {
        if case .string(let text) = self { return text }
        return nil
    }

    package var number: Double? {
        switch self {
        case .integer(let value): Double(value)
        case .number(let value): value
        default: nil
        }
    }

    package var integer: Int64? {
        if case .integer(let value) = self { return value }
        return nil
    }

    package var boolean: Bool? {
        if case .boolean(let value) = self { return value }
        return nil
    }

    package var items: [JSONValue]? {
        if case .array(let items) = self { return items }
        return nil
    }

    private struct Parser {
        let bytes: [UInt8]
        let rules: Rules
        var index = 0

        func problem(_ message: String) -> Problem { Problem(message: message, offset: index) }

        var current: UInt8? { index < bytes.count ? bytes[index] : nil }

        mutating func skipSpace() {
            while let byte = current, byte == 0x20 || byte == 0x09 || byte == 0x0A || byte == 0x0D { index += 1 }
        }

        mutating func take(_ byte: UInt8) -> Bool {
            guard current == byte else { return false }
            index += 1
            return true
        }

        mutating func word(_ text: StaticString) throws(Problem) {
            for i in 0..<text.utf8CodeUnitCount {
                guard take(text.utf8Start[i]) else { throw problem("unexpected character") }
            }
        }

        mutating func value(depth: Int) throws(Problem) -> JSONValue {
            guard depth <= rules.maxDepth else { throw problem("nested too deep") }
            skipSpace()
            switch current {
            case UInt8(ascii: "{"): return try object(depth: depth)
            case UInt8(ascii: "["): return try array(depth: depth)
            case UInt8(ascii: "\""): return .string(try string())
            case UInt8(ascii: "t"):
                try word("true")
                return .boolean(true)
            case UInt8(ascii: "f"):
                try word("false")
                return .boolean(false)
            case UInt8(ascii: "n"):
                try word("null")
                return .null
            case nil: throw problem("unexpected end")
            default: return try number()
            }
        }

        private mutating func object(depth: Int) throws(Problem) -> JSONValue {
            index += 1
            var pairs: [(key: String, value: JSONValue)] = []
            var seen: Set<String> = []
            skipSpace()
            if take(UInt8(ascii: "}")) { return .object(pairs) }
            while true {
                skipSpace()
                guard current == UInt8(ascii: "\"") else { throw problem("expected a key") }
                let key = try string()
                guard rules == .lenient || seen.insert(key).inserted else { throw problem("repeated key") }
                skipSpace()
                guard take(UInt8(ascii: ":")) else { throw problem("expected ':'") }
                pairs.append((key, try value(depth: depth + 1)))
                skipSpace()
                if take(UInt8(ascii: ",")) { continue }
                guard take(UInt8(ascii: "}")) else { throw problem("expected ',' or '}'") }
                return .object(pairs)
            }
        }

        private mutating func array(depth: Int) throws(Problem) -> JSONValue {
            index += 1
            var items: [JSONValue] = []
            skipSpace()
            if take(UInt8(ascii: "]")) { return .array(items) }
            while true {
                items.append(try value(depth: depth + 1))
                skipSpace()
                if take(UInt8(ascii: ",")) { continue }
                guard take(UInt8(ascii: "]")) else { throw problem("expected ',' or ']'") }
                return .array(items)
            }
        }

        private mutating func string() throws(Problem) -> String {
            index += 1
            var unescaped: [UInt8] = []
            var start = index
            while let byte = current {
                index += 1
                switch byte {
                case UInt8(ascii: "\""):
                    let plain = bytes[start..<index - 1]
                    let text = unescaped.isEmpty ? plain : unescaped[...] + plain
                    guard text.withUnsafeBytes({ $0.isUTF8 }) else { throw problem("text that is not UTF-8") }
                    return String(decoding: text, as: UTF8.self)
                case UInt8(ascii: "\\"):
                    unescaped += bytes[start..<index - 1]
                    unescaped += try escape()
                    start = index
                case 0..<0x20: throw problem("control character in a string")
                default: break
                }
            }
            throw problem("unfinished string")
        }

        private mutating func escape() throws(Problem) -> [UInt8] {
            guard let byte = current else { throw problem("unfinished string") }
            index += 1
            switch byte {
            case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"): return [byte]
            case UInt8(ascii: "b"): return [8]
            case UInt8(ascii: "f"): return [12]
            case UInt8(ascii: "n"): return [10]
            case UInt8(ascii: "r"): return [13]
            case UInt8(ascii: "t"): return [9]
            case UInt8(ascii: "u"): break
            default: throw problem("bad escape")
            }
            var code = try unit()
            let end = index
            if (0xD800..<0xDC00).contains(code), take(UInt8(ascii: "\\")), take(UInt8(ascii: "u")) {
                let low = try unit()
                if (0xDC00..<0xE000).contains(low) { code = 0x10000 + (code - 0xD800) << 10 + (low - 0xDC00) }
            }
            if let scalar = Unicode.Scalar(code) { return Array(scalar.utf8) }
            guard rules == .lenient else { throw problem("lone surrogate") }
            index = end
            return Array("\u{FFFD}".utf8)
        }

        private mutating func unit() throws(Problem) -> UInt32 {
            var value: UInt32 = 0
            for _ in 0..<4 {
                guard let digit = current.flatMap(Hex.value) else {
                    throw problem("bad \\u escape")
                }
                value = value << 4 | UInt32(digit)
                index += 1
            }
            return value
        }

        private mutating func digits() -> Int {
            let start = index
            while let byte = current, (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) { index += 1 }
            return index - start
        }

        private mutating func number() throws(Problem) -> JSONValue {
            let start = index
            var isInteger = true
            _ = take(UInt8(ascii: "-"))
            if !take(UInt8(ascii: "0")) && digits() == 0 { throw problem("unexpected character") }
            if take(UInt8(ascii: ".")) {
                isInteger = false
                guard digits() > 0 else { throw problem("bad number") }
            }
            if take(UInt8(ascii: "e")) || take(UInt8(ascii: "E")) {
                isInteger = false
                if !take(UInt8(ascii: "+")) { _ = take(UInt8(ascii: "-")) }
                guard digits() > 0 else { throw problem("bad number") }
            }
            guard rules == .lenient || index - start <= 63 else {
                throw problem("a number with more than 63 characters")
            }
            let text = String(decoding: bytes[start..<index], as: UTF8.self)
            if isInteger, let value = Int64(text) { return .integer(value) }
            guard let value = Double(text), rules == .lenient || value.isFinite else { throw problem("bad number") }
            return .number(value)
        }
    }
}
