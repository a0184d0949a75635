// Base64 between buffers, without a String or an array for each string. The JSON gateway does this for every key and
// value.

extension Base64 {
    private static let digits = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/".utf8)

    /// The value of each character in its low six bits. The two digits that differ between the alphabets are marked
    /// with bit 6 (standard) or bit 7 (URL), and other characters have both bits. So the marks of a whole string,
    /// combined, say whether it is valid.
    private static let values: [UInt8] = {
        var values = [UInt8](repeating: 0xC0, count: 256)
        for (value, digit) in digits.enumerated() { values[Int(digit)] = UInt8(value) }
        values[Int(UInt8(ascii: "+"))] = 62 | 0x40
        values[Int(UInt8(ascii: "/"))] = 63 | 0x40
        values[Int(UInt8(ascii: "-"))] = 62 | 0x80
        values[Int(UInt8(ascii: "_"))] = 63 | 0x80
        return values
    }()

    /// The number of digits of a string, without its padding. Nil for a length that no string has.
    private static func digitCount(_ text: UnsafeRawBufferPointer) -> Int? {
        var count = text.count
        if count % 4 == 0, count > 0 {
            if text[count - 1] == UInt8(ascii: "=") { count -= 1 }
            if text[count - 1] == UInt8(ascii: "=") { count -= 1 }
        }
        return count % 4 == 1 ? nil : count
    }

    /// The number of bytes that a string decodes to, if its characters are valid.
    package static func decodedCount(_ text: UnsafeRawBufferPointer) -> Int? {
        digitCount(text).map { $0 * 3 / 4 }
    }

    /// Appends the bytes of a string in the standard or the URL alphabet, with or without padding.
    ///
    /// - Parameter count: the result of ``decodedCount(_:)``.
    /// - Returns: false if a character is not allowed. The array has grown then, too.
    package static func decode(
        _ text: UnsafeRawBufferPointer, count: Int, appendingTo bytes: inout [UInt8]
    ) -> Bool {
        guard let digits = digitCount(text), count == digits * 3 / 4 else { return false }
        let start = bytes.count
        bytes.append(contentsOf: repeatElement(0, count: count))
        return bytes.withUnsafeMutableBytes { buffer in
            // A copy, so that the compiler need not read the address again after each store.
            let all = buffer
            return values.withUnsafeBufferPointer { values in
                var marks: UInt8 = 0
                var from = 0
                var to = start
                // The guard above has checked both lengths, so this loop needs no checks for overflow.
                while from &+ 4 <= digits {
                    let a = values[Int(text[from])]
                    let b = values[Int(text[from &+ 1])]
                    let c = values[Int(text[from &+ 2])]
                    let d = values[Int(text[from &+ 3])]
                    marks |= a | b | c | d
                    all[to] = a &<< 2 | (b & 63) &>> 4
                    all[to &+ 1] = b &<< 4 | (c & 63) &>> 2
                    all[to &+ 2] = c &<< 6 | d & 63
                    from &+= 4
                    to &+= 3
                }
                if from + 2 <= digits {
                    let a = values[Int(text[from])]
                    let b = values[Int(text[from + 1])]
                    let c = from + 2 < digits ? values[Int(text[from + 2])] : 0
                    marks |= a | b | c
                    all[to] = a << 2 | (b & 63) >> 4
                    if from + 2 < digits { all[to + 1] = b << 4 | (c & 63) >> 2 }
                }
                return marks & 0xC0 != 0xC0
            }
        }
    }

    /// Writes a padded string of `(bytes.count + 2) / 3 * 4` characters.
    static func write(_ bytes: UnsafeRawBufferPointer, to out: UnsafeMutablePointer<UInt8>) {
        digits.withUnsafeBufferPointer { digits in
            var from = 0
            var to = out
            while from &+ 3 <= bytes.count {
                let bits = Int(bytes[from]) &<< 16 | Int(bytes[from &+ 1]) &<< 8 | Int(bytes[from &+ 2])
                to[0] = digits[bits &>> 18]
                to[1] = digits[bits &>> 12 & 63]
                to[2] = digits[bits &>> 6 & 63]
                to[3] = digits[bits & 63]
                from &+= 3
                to += 4
            }
            if from == bytes.count { return }
            let hasTwo = from + 2 == bytes.count
            let bits = Int(bytes[from]) << 16 | (hasTwo ? Int(bytes[from + 1]) << 8 : 0)
            to[0] = digits[bits >> 18]
            to[1] = digits[bits >> 12 & 63]
            to[2] = hasTwo ? digits[bits >> 6 & 63] : UInt8(ascii: "=")
            to[3] = UInt8(ascii: "=")
        }
    }
}

extension TextBuffer {
    /// Bytes in Base64, as a JSON string with its quotes.
    package func add(base64 bytes: UnsafeRawBufferPointer) {
        let size = (bytes.count + 2) / 3 * 4 + 2
        let out = room(for: size)
        out[0] = UInt8(ascii: "\"")
        Base64.write(bytes, to: out + 1)
        out[size - 1] = UInt8(ascii: "\"")
        length += size
    }
}
