import FoundationEssentials

/// Base64 with the standard alphabet: Foundation's, with optional padding.
package enum Base64 {
    /// - Parameter isPadded: ends the string with `=` up to a multiple of four characters.
    package static func encode(_ bytes: [UInt8], isPadded: Bool = true) -> String {
        var text = Data(bytes).base64EncodedString()
        while !isPadded, text.utf8.last == padding { text.removeLast() }
        return text
    }

    /// Accepts strings with and without padding, as gRPC requires.
    package static func decode(_ text: some Collection<UInt8>) -> [UInt8]? {
        let digits = text.prefix { $0 != padding }
        let rest = text.dropFirst(digits.count)
        guard digits.count % 4 != 1, rest.count <= 2, rest.allSatisfy({ $0 == padding }) else { return nil }
        var padded = Data(digits)
        while padded.count % 4 != 0 { padded.append(padding) }
        return Data(base64Encoded: padded).map { Array($0) }
    }

    private static let padding = UInt8(ascii: "=")
}

/// Base64 with the URL alphabet and without padding, as tokens and keys are written.
package enum Base64URL {
    package static func encode(_ bytes: [UInt8]) -> String {
        String(decoding: Base64.encode(bytes, isPadded: false).utf8.map(swapAlphabet), as: UTF8.self)
    }

    /// Each array of bytes has only one encoding, so a token cannot be altered and keep its meaning.
    package static func decode(_ text: some Collection<UInt8>) -> [UInt8]? {
        let standard = text.map(swapAlphabet)
        guard let bytes = Base64.decode(standard) else { return nil }
        return Base64.encode(bytes, isPadded: false).utf8.elementsEqual(standard) ? bytes : nil
    }

    package static func decode(_ text: String) -> [UInt8]? { decode(text.utf8) }

    /// The alphabets differ in their last two digits. A digit of the wrong alphabet stays wrong.
    private static func swapAlphabet(_ digit: UInt8) -> UInt8 {
        switch digit {
        case UInt8(ascii: "+"): UInt8(ascii: "-")
        case UInt8(ascii: "-"): UInt8(ascii: "+")
        case UInt8(ascii: "/"): UInt8(ascii: "_")
        case UInt8(ascii: "_"): UInt8(ascii: "/")
        default: digit
        }
    }
}
