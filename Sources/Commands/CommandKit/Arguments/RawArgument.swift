import ArgumentParser
import MoonraftGoText

/// A positional argument as bytes, because keys and values need not be UTF-8.
///
/// ArgumentParser takes only strings. Other bytes pass through it as a marker, followed by one scalar for each byte.
package struct RawArgument: ExpressibleByArgument, Sendable {
    /// The last private-use scalar. A word that begins with it is encoded too.
    private static let marker: Unicode.Scalar = "\u{10FFFD}"

    package let bytes: [UInt8]

    package var text: String { String(decoding: bytes, as: UTF8.self) }

    package init(argument: String) {
        let scalars = argument.unicodeScalars
        bytes =
            scalars.first == Self.marker
            ? scalars.dropFirst().map { UInt8(truncatingIfNeeded: $0.value) } : Array(argument.utf8)
    }

    /// The string from which `init(argument:)` restores these bytes.
    package static func encode(_ bytes: [UInt8]) -> String {
        if let text = String(validating: bytes, as: UTF8.self), text.unicodeScalars.first != marker { return text }
        return String(String.UnicodeScalarView([marker] + bytes.map { Unicode.Scalar($0) }))
    }
}

/// A value that the flag does not accept.
package struct ValueError: Error, CustomStringConvertible {
    package let reason: String

    package init(reason: String) { self.reason = reason }

    package var description: String { reason }

    static func syntax(_ function: String, _ text: String) -> ValueError {
        ValueError(reason: "\(function): parsing \(GoText.quote(text)): invalid syntax")
    }

    package static func range(_ function: String, _ text: String) -> ValueError {
        ValueError(reason: "\(function): parsing \(GoText.quote(text)): value out of range")
    }
}

/// Parses integers and Booleans like Go's strconv.
package enum GoNumber {
    package static func bool(_ text: String) throws(ValueError) -> Bool {
        switch text {
        case "1", "t", "T", "true", "TRUE", "True": true
        case "0", "f", "F", "false", "FALSE", "False": false
        default: throw .syntax("strconv.ParseBool", text)
        }
    }

    /// The value of an integer flag.
    package static func integer(_ text: String) throws(ValueError) -> Int64 { try integer(text, base: 0) }

    /// A signed 64-bit number. With base 0 the prefix selects the base: 0x, 0o or 0, 0b; otherwise decimal.
    package static func integer(_ text: String, base: Int) throws(ValueError) -> Int64 {
        let function = "strconv.ParseInt"
        var digits = Substring(text)
        let isNegative = digits.first == "-"
        if isNegative || digits.first == "+" { digits = digits.dropFirst() }
        var radix = base
        if base == 0 {
            radix = 10
            let lower = digits.lowercased()
            for (prefix, value) in [("0x", 16), ("0o", 8), ("0b", 2)] where lower.hasPrefix(prefix) {
                radix = value
                digits = digits.dropFirst(2)
            }
            if radix == 10, digits.count > 1, digits.first == "0" { radix = 8 }
        }
        let isNumber =
            !digits.isEmpty
            && digits.allSatisfy {
                $0.isASCII && ($0.hexDigitValue.map { $0 < radix } ?? false)
            }
        guard isNumber else { throw .syntax(function, text) }
        guard let value = Int64((isNegative ? "-" : "") + digits, radix: radix) else {
            throw .range(function, text)
        }
        return value
    }

    /// An unsigned 64-bit number in hexadecimal, without sign or prefix, like ParseUint.
    package static func hexadecimal(_ text: String) throws(ValueError) -> UInt64 {
        let function = "strconv.ParseUint"
        let isNumber = !text.isEmpty && text.allSatisfy { $0.isASCII && $0.isHexDigit }
        guard isNumber else { throw .syntax(function, text) }
        guard let value = UInt64(text, radix: 16) else { throw .range(function, text) }
        return value
    }
}
