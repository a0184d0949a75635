import MoonraftBase

/// Strings in the formats of Go's fmt and strconv. Scripts that use etcdctl parse them.
package enum GoText {
    package static func quote(_ text: String) -> String { quote(Array(text.utf8)) }

    /// The bytes as a double-quoted Go literal (`%q`). Printable text stays unchanged; everything else, and every
    /// byte that is not valid UTF-8, is escaped.
    package static func quote(_ bytes: some Collection<UInt8>) -> String {
        var out = "\""
        var decoder = UTF8Scanner(bytes)
        while let chunk = decoder.next() {
            switch chunk {
            case .invalid(let byte): out += "\\x" + hex(byte)
            case .scalar(let scalar): append(scalar, &out)
            }
        }
        return out + "\""
    }

    private static func append(_ scalar: Unicode.Scalar, _ out: inout String) {
        switch scalar {
        case "\"": out += "\\\""
        case "\\": out += "\\\\"
        case "\u{7}": out += "\\a"
        case "\u{8}": out += "\\b"
        case "\u{C}": out += "\\f"
        case "\n": out += "\\n"
        case "\r": out += "\\r"
        case "\t": out += "\\t"
        case "\u{B}": out += "\\v"
        case _ where isPrintable(scalar): out.unicodeScalars.append(scalar)
        case _ where scalar.value < 0x80: out += "\\x" + hex(UInt8(scalar.value))
        case _ where scalar.value < 0x10000:
            out += "\\u" + padded(String(scalar.value, radix: 16), 4)
        default: out += "\\U" + padded(String(scalar.value, radix: 16), 8)
        }
    }

    private static func isPrintable(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.properties.generalCategory {
        case .control, .format, .surrogate, .privateUse, .unassigned, .lineSeparator,
            .paragraphSeparator:
            false
        case .spaceSeparator: scalar == " "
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
