import MoonraftBase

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
        case .scalar(let scalar) where scalar.isASCII: "\\x" + hex(UInt8(scalar.value))
        case .scalar(let scalar) where scalar.value < 0x10000: "\\u" + padded(String(scalar.value, radix: 16), 4)
        case .scalar(let scalar): "\\U" + padded(String(scalar.value, radix: 16), 8)
        case .invalid(let byte): "\\x" + hex(byte)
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
        Array(bytes).map { "\\x" + hex($0) }.joined()
    }

    private static func hex(_ byte: UInt8) -> String { padded(String(byte, radix: 16), 2) }

    package static func padded(_ digits: String, _ width: Int) -> String {
        String(repeating: "0", count: max(0, width - digits.count)) + digits
    }

    /// `%016x` of a signed number.
    package static func leaseID(_ id: Int64) -> String {
        id < 0
            ? "-" + padded(String(id.magnitude, radix: 16), 15) : padded(id.hexadecimal, 16)
    }

    /// `%16x`: at least 16 characters, padded with spaces on the left.
    package static func hex16(_ number: UInt64) -> String {
        let digits = String(number, radix: 16)
        return String(repeating: " ", count: max(0, 16 - digits.count)) + digits
    }
}
