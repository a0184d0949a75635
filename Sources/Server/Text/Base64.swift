/// Base64 with the standard alphabet.
package enum Base64 {
    /// - Parameter isPadded: ends the text with `=` up to a multiple of four characters.
    package static func encode(_ bytes: [UInt8], isPadded: Bool = true) -> String {
        Base64Digits.encode(bytes, "+", "/", isPadded: isPadded)
    }

    /// Accepts texts with and without padding, as gRPC asks of its readers.
    package static func decode(_ text: UnsafeRawBufferPointer) -> [UInt8]? {
        var end = text.count
        while end > 0, text.count - end < 2, text[end - 1] == UInt8(ascii: "=") { end -= 1 }
        return Base64Digits.decode(UnsafeRawBufferPointer(rebasing: text[..<end]), "+", "/")?.bytes
    }
}

/// Base64 with the URL alphabet and without padding, as tokens and keys are written.
package enum Base64URL {
    package static func encode(_ bytes: [UInt8]) -> String {
        Base64Digits.encode(bytes, "-", "_", isPadded: false)
    }

    /// Each array of bytes has one text only, so that nobody can change a token and keep its meaning.
    package static func decode(_ text: UnsafeRawBufferPointer) -> [UInt8]? {
        guard let decoded = Base64Digits.decode(text, "-", "_"), decoded.rest == 0 else { return nil }
        return decoded.bytes
    }

    package static func decode(_ text: ArraySlice<UInt8>) -> [UInt8]? { text.withUnsafeBytes { decode($0) } }

    package static func decode(_ text: String) -> [UInt8]? {
        var text = text
        return text.withUTF8 { decode(UnsafeRawBufferPointer($0)) }
    }
}

/// What both alphabets share. They differ in their last two digits.
private enum Base64Digits {
    static func encode(
        _ bytes: [UInt8], _ digit62: Unicode.Scalar, _ digit63: Unicode.Scalar, isPadded: Bool
    ) -> String {
        let digits = (bytes.count * 4 + 2) / 3
        let count = isPadded ? (digits + 3) / 4 * 4 : digits
        return String(unsafeUninitializedCapacity: count) { out in
            var next = 0
            var bits: UInt32 = 0
            var held: UInt32 = 0
            func add(_ value: UInt32) {
                out[next] = digit(UInt8(truncatingIfNeeded: value & 63), digit62, digit63)
                next += 1
            }
            for byte in bytes {
                bits = bits << 8 | UInt32(byte)
                held += 8
                while held >= 6 {
                    held -= 6
                    add(bits >> held)
                }
            }
            if held > 0 { add(bits << (6 - held)) }
            while next < count {
                out[next] = UInt8(ascii: "=")
                next += 1
            }
            return count
        }
    }

    @inline(__always)
    private static func digit(_ value: UInt8, _ digit62: Unicode.Scalar, _ digit63: Unicode.Scalar) -> UInt8 {
        switch value {
        case 0..<26: UInt8(ascii: "A") + value
        case 26..<52: UInt8(ascii: "a") + value - 26
        case 52..<62: UInt8(ascii: "0") + value - 52
        case 62: UInt8(ascii: digit62)
        default: UInt8(ascii: digit63)
        }
    }

    /// The bytes, and the bits of the last digit that belong to no byte. Nil for other characters, and for a length
    /// that no text has.
    static func decode(
        _ text: UnsafeRawBufferPointer, _ digit62: Unicode.Scalar, _ digit63: Unicode.Scalar
    ) -> (bytes: [UInt8], rest: UInt32)? {
        guard text.count % 4 != 1 else { return nil }
        let last = (UInt8(ascii: digit62), UInt8(ascii: digit63))
        var bytes: [UInt8] = []
        bytes.reserveCapacity(text.count * 3 / 4)
        var bits: UInt32 = 0
        var held: UInt32 = 0
        for byte in text {
            let digit: UInt8
            switch byte {
            case UInt8(ascii: "A")...UInt8(ascii: "Z"): digit = byte - UInt8(ascii: "A")
            case UInt8(ascii: "a")...UInt8(ascii: "z"): digit = byte - UInt8(ascii: "a") + 26
            case UInt8(ascii: "0")...UInt8(ascii: "9"): digit = byte - UInt8(ascii: "0") + 52
            case last.0: digit = 62
            case last.1: digit = 63
            default: return nil
            }
            bits = bits << 6 | UInt32(digit)
            held += 6
            if held >= 8 {
                held -= 8
                bytes.append(UInt8(truncatingIfNeeded: bits >> held))
            }
        }
        return (bytes, bits & (1 << held - 1))
    }
}
