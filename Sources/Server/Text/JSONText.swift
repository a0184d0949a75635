/// Checks JSON text without building its values.
package enum JSONText {
    private static let maximumDepth = 64

    /// Whether the bytes are exactly one JSON value, so that they can stand inside other JSON text.
    package static func isValue(_ bytes: UnsafeRawBufferPointer) -> Bool {
        var scanner = Scanner(bytes: bytes)
        return scanner.value(depth: 0) && scanner.next() == nil && bytes.isUTF8
    }

    private struct Scanner {
        let bytes: UnsafeRawBufferPointer
        var index = 0

        /// The next byte that is no space, which stays.
        mutating func next() -> UInt8? {
            while index < bytes.count {
                switch bytes[index] {
                case 0x20, 0x09, 0x0A, 0x0D: index += 1
                case let byte: return byte
                }
            }
            return nil
        }

        private mutating func take(_ byte: Unicode.Scalar) -> Bool {
            guard next() == UInt8(ascii: byte) else { return false }
            index += 1
            return true
        }

        mutating func value(depth: Int) -> Bool {
            guard depth <= JSONText.maximumDepth, let first = next() else { return false }
            switch first {
            case UInt8(ascii: "{"):
                return list(until: "}") { scanner in
                    scanner.next() == UInt8(ascii: "\"") && scanner.string() && scanner.take(":")
                        && scanner.value(depth: depth + 1)
                }
            case UInt8(ascii: "["): return list(until: "]") { $0.value(depth: depth + 1) }
            case UInt8(ascii: "\""): return string()
            case UInt8(ascii: "t"): return word("true")
            case UInt8(ascii: "f"): return word("false")
            case UInt8(ascii: "n"): return word("null")
            default: return number()
            }
        }

        private mutating func list(until end: Unicode.Scalar, _ item: (inout Scanner) -> Bool) -> Bool {
            index += 1
            if take(end) { return true }
            repeat { if !item(&self) { return false } } while take(",")
            return take(end)
        }

        private mutating func word(_ text: StaticString) -> Bool {
            for i in 0..<text.utf8CodeUnitCount {
                guard index < bytes.count, bytes[index] == text.utf8Start[i] else { return false }
                index += 1
            }
            return true
        }

        private mutating func string() -> Bool {
            index += 1
            while index < bytes.count {
                let byte = bytes[index]
                index += 1
                if byte == UInt8(ascii: "\"") { return true }
                if byte < 0x20 { return false }
                if byte == UInt8(ascii: "\\"), !escape() { return false }
            }
            return false
        }

        private mutating func escape() -> Bool {
            guard index < bytes.count else { return false }
            let byte = bytes[index]
            index += 1
            guard byte == UInt8(ascii: "u") else { return "\"\\/bfnrt".utf8.contains(byte) }
            guard index + 4 <= bytes.count else { return false }
            defer { index += 4 }
            return bytes[index..<index + 4].allSatisfy { Hex.value($0) != nil }
        }

        private mutating func digits() -> Bool {
            let start = index
            while index < bytes.count, (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(bytes[index]) { index += 1 }
            return index > start
        }

        private mutating func skip(_ characters: StaticString) -> Bool {
            guard index < bytes.count else { return false }
            for i in 0..<characters.utf8CodeUnitCount where characters.utf8Start[i] == bytes[index] {
                index += 1
                return true
            }
            return false
        }

        private mutating func number() -> Bool {
            _ = skip("-")
            let start = index
            guard digits(), bytes[start] != UInt8(ascii: "0") || index == start + 1 else { return false }
            if skip("."), !digits() { return false }
            if skip("eE") {
                _ = skip("+-")
                return digits()
            }
            return true
        }
    }
}
