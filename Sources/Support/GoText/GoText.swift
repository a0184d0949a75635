import MoonraftText

/// Strings in the formats of Go's fmt and strconv. Scripts that use etcdctl parse them.
package enum GoText {
    package static func quote(_ text: String) -> String { quote(Array(text.utf8)) }

    /// The bytes as a double-quoted Go literal (`%q`). Printable text stays unchanged; everything else, and every
    /// byte that is not valid UTF-8, is escaped.
    package static func quote(_ bytes: some Collection<UInt8>) -> String {
        var out: [UInt8] = []
        out.reserveCapacity(bytes.count + 2)
        Array(bytes).withUnsafeBytes { quote($0, to: &out, spelling: spelling) }
        return String(decoding: out, as: UTF8.self)
    }

    /// Appends the bytes in double quotes. Go and JSON write printable ASCII alike, so only the rest needs a `spelling`.
    package static func quote(
        _ bytes: UnsafeRawBufferPointer, to out: inout [UInt8], spelling: (UTF8Scanner.Chunk) -> String
    ) {
        func isPrintableASCII(_ byte: UInt8) -> Bool { byte >= UInt8(ascii: " ") && byte <= UInt8(ascii: "~") }
        out.append(UInt8(ascii: "\""))
        var index = 0
        while index < bytes.count {
            let byte = bytes[index]
            if isPrintableASCII(byte) {
                if byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "\\") { out.append(UInt8(ascii: "\\")) }
                out.append(byte)
                index += 1
            } else {
                let others = bytes[index...].prefix { !isPrintableASCII($0) }
                var scanner = UTF8Scanner(others)
                while let chunk = scanner.next() { out += spelling(chunk).utf8 }
                index = others.endIndex
            }
        }
        out.append(UInt8(ascii: "\""))
    }

    private static func spelling(_ chunk: UTF8Scanner.Chunk) -> String {
        switch chunk {
        case .scalar("\u{7}"): "\\a"
        case .scalar("\u{8}"): "\\b"
        case .scalar("\u{C}"): "\\f"
        case .scalar("\n"): "\\n"
        case .scalar("\r"): "\\r"
        case .scalar("\t"): "\\t"
        case .scalar("\u{B}"): "\\v"
        case .scalar(let scalar) where isPrintable(scalar): String(scalar)
        case .scalar(let scalar) where scalar.isASCII: hexEscaped(scalar.utf8)
        case .scalar(let scalar) where scalar.value < 0x10000: "\\u" + padded(String(scalar.value, radix: 16), 4)
        case .scalar(let scalar): "\\U" + padded(String(scalar.value, radix: 16), 8)
        case .invalid(let byte): hexEscaped([byte])
        }
    }

    /// The only printable space is that of ASCII, which never gets here.
    private static func isPrintable(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.properties.generalCategory {
        case .control, .format, .surrogate, .privateUse, .unassigned, .lineSeparator,
            .paragraphSeparator, .spaceSeparator:
            false
        default: true
        }
    }

    /// Every byte as `\xNN`. This is how `--hex` shows keys and values.
    package static func hexEscaped(_ bytes: some Sequence<UInt8>) -> String {
        bytes.map { "\\x" + Hex.encode([$0]) }.joined()
    }

    package static func padded(_ digits: String, _ width: Int) -> String {
        String(repeating: "0", count: max(0, width - digits.count)) + digits
    }

    /// `%016x` of a signed number.
    package static func leaseID(_ id: Int64) -> String { LeaseText.encode(id) }

    /// `%16x`: at least 16 characters, padded with spaces on the left.
    package static func hex16(_ number: UInt64) -> String {
        let digits = String(number, radix: 16)
        return String(repeating: " ", count: max(0, 16 - digits.count)) + digits
    }
}

/// Parses Go string literals: `"…"` with escapes, or `` `…` `` without.
package enum QuotedText {
    /// Removes a literal from the front and returns its bytes. Returns nil and removes nothing if there is none.
    package static func take(_ rest: inout ArraySlice<UInt8>) -> [UInt8]? {
        var work = rest
        guard let quote = work.popFirst() else { return nil }
        var bytes: [UInt8] = []
        if quote == UInt8(ascii: "`") {
            guard let end = work.firstIndex(of: quote) else { return nil }
            bytes = Array(work[..<end])
            rest = work[(end + 1)...]
            return bytes
        }
        guard quote == UInt8(ascii: "\"") else { return nil }
        while let byte = work.popFirst() {
            switch byte {
            case quote:
                rest = work
                return bytes
            case UInt8(ascii: "\\"):
                guard let escaped = escape(&work) else { return nil }
                bytes += escaped
            case UInt8(ascii: "\n"): return nil
            default: bytes.append(byte)
            }
        }
        return nil
    }

    /// The bytes for an escape sequence. Its backslash has already been removed.
    private static func escape(_ rest: inout ArraySlice<UInt8>) -> [UInt8]? {
        guard let letter = rest.popFirst() else { return nil }
        switch Character(Unicode.Scalar(letter)) {
        case "a": return [7]
        case "b": return [8]
        case "f": return [12]
        case "n": return [10]
        case "r": return [13]
        case "t": return [9]
        case "v": return [11]
        case "\\", "\"": return [letter]
        case "x": return number(&rest, digits: 2, radix: 16).flatMap(UInt8.init(exactly:)).map { [$0] }
        case "u": return number(&rest, digits: 4, radix: 16).flatMap(utf8)
        case "U": return number(&rest, digits: 8, radix: 16).flatMap(utf8)
        case "0"..."7":
            var octal = [letter] + rest.prefix(2)
            rest = rest.dropFirst(octal.count - 1)
            return number(&octal[...], digits: 3, radix: 8).flatMap(UInt8.init(exactly:))
                .map { [$0] }
        default: return nil
        }
    }

    private static func utf8(_ value: UInt32) -> [UInt8]? {
        Unicode.Scalar(value).map { Array(String(Character($0)).utf8) }
    }

    private static func number(
        _ rest: inout ArraySlice<UInt8>, digits: Int, radix: Int
    ) -> UInt32? {
        let text = String(decoding: rest.prefix(digits), as: UTF8.self)
        guard text.count == digits, text.first != "+", text.first != "-" else { return nil }
        rest = rest.dropFirst(digits)
        return UInt32(text, radix: radix)
    }
}

/// Splits bytes into UTF-8 characters. As in Go, invalid bytes are returned one at a time.
package struct UTF8Scanner {
    package enum Chunk: Equatable {
        case scalar(Unicode.Scalar)
        case invalid(UInt8)
    }

    private var rest: ArraySlice<UInt8>

    package init(_ bytes: some Collection<UInt8>) { rest = Array(bytes)[...] }

    package mutating func next() -> Chunk? {
        var bytes = rest.makeIterator()
        var decoder = UTF8()
        guard case .scalarValue(let scalar) = decoder.decode(&bytes) else { return rest.popFirst().map(Chunk.invalid) }
        rest.removeFirst(UTF8.width(scalar))
        return .scalar(scalar)
    }
}
