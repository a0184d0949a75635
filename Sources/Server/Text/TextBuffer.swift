// Builds lines of text as bytes on paths that run for every request. It makes no String and no array, and keeps its
// memory from line to line.

#if canImport(Glibc)
    import Glibc
#endif

/// Text under construction, as UTF-8. Confined to its owner's thread.
///
/// It grows without a limit of its own. The owner limits what it adds, and calls ``clear(keeping:)`` between lines or
/// batches.
@usableFromInline package final class TextBuffer {
    // Other modules compile the short functions into their own code, which needs these three.
    @usableFromInline var start: UnsafeMutablePointer<UInt8>
    @usableFromInline var capacity: Int
    @usableFromInline var length = 0

    package init(capacity: Int = 1024) {
        self.capacity = max(64, capacity)
        start = .allocate(capacity: self.capacity)
    }

    deinit { start.deallocate() }

    /// Bytes so far.
    @inlinable package var count: Int { length }

    /// The text from `offset` on. Valid until the next call that adds.
    @inlinable package func bytes(from offset: Int = 0) -> UnsafeRawBufferPointer {
        precondition(offset >= 0 && offset <= count, "offset \(offset) of \(count) bytes")
        return UnsafeRawBufferPointer(start: start + offset, count: count - offset)
    }

    /// A copy of the text.
    package var copy: [UInt8] { Array(UnsafeRawBufferPointer(start: start, count: count)) }

    /// Empties it, and frees memory beyond `keeping` bytes.
    package func clear(keeping: Int = .max) {
        length = 0
        guard capacity > keeping else { return }
        start.deallocate()
        capacity = max(64, keeping)
        start = .allocate(capacity: capacity)
    }

    /// Removes the text from `offset` on.
    package func remove(from offset: Int) {
        precondition(offset >= 0 && offset <= count, "offset \(offset) of \(count) bytes")
        length = offset
    }

    /// Where the next byte goes, with room for `more` of them.
    @inlinable @inline(__always)
    func room(for more: Int) -> UnsafeMutablePointer<UInt8> {
        if capacity - count < more { grow(by: more) }
        return start + count
    }

    @usableFromInline @inline(never)
    func grow(by more: Int) {
        capacity = max(capacity * 2, count + more)
        let larger = UnsafeMutablePointer<UInt8>.allocate(capacity: capacity)
        larger.update(from: start, count: count)
        start.deallocate()
        start = larger
    }

    // MARK: - Text

    @inlinable @inline(__always)
    package func add(byte: UInt8) {
        room(for: 1).pointee = byte
        length += 1
    }

    @inlinable @inline(__always)
    package func add(_ text: StaticString) {
        let size = text.utf8CodeUnitCount
        memcpy(room(for: size), text.utf8Start, size)
        length += size
    }

    @inlinable @inline(__always)
    package func add(_ bytes: UnsafeRawBufferPointer) {
        guard let base = bytes.baseAddress else { return }
        memcpy(room(for: bytes.count), base, bytes.count)
        length += bytes.count
    }

    @inlinable package func add(_ bytes: [UInt8]) { bytes.withUnsafeBytes { add($0) } }

    // Literals use the function for StaticString.
    @_disfavoredOverload
    package func add(_ text: String) {
        var text = text
        text.withUTF8 { add(UnsafeRawBufferPointer($0)) }
    }

    // MARK: - Numbers

    package func add(decimal value: Int64) {
        if value < 0 { add(byte: UInt8(ascii: "-")) }
        add(decimal: value.magnitude)
    }

    package func add(decimal value: UInt64) {
        if value < 10 { return add(byte: UInt8(ascii: "0") &+ UInt8(truncatingIfNeeded: value)) }
        var digits = 2
        var rest = value / 100
        while rest >= 10_000 {
            digits &+= 4
            rest /= 10_000
        }
        put(value, digits &+ (rest >= 100 ? (rest >= 1000 ? 4 : 3) : rest >= 10 ? 2 : rest >= 1 ? 1 : 0))
    }

    /// Exactly `width` digits. A longer number loses its first ones.
    package func add(padded value: Int64, _ width: Int) { put(value.magnitude, width) }

    @inline(__always)
    private static var digitPairs: StaticString {
        """
        0001020304050607080910111213141516171819202122232425262728293031323334353637383940414243444546474849\
        5051525354555657585960616263646566676869707172737475767778798081828384858687888990919293949596979899
        """
    }

    /// The last `width` decimal digits of a number.
    @inline(__always)
    private func put(_ value: UInt64, _ width: Int) {
        let out = room(for: width)
        var rest = value
        var i = width
        while i >= 2 {
            i &-= 2
            memcpy(out + i, Self.digitPairs.utf8Start + Int(truncatingIfNeeded: rest % 100 &* 2), 2)
            rest /= 100
        }
        if i == 1 { out[0] = UInt8(ascii: "0") &+ UInt8(truncatingIfNeeded: rest % 10) }
        length += width
    }

    /// Lower-case hexadecimal without leading zeros.
    package func add(hexadecimal value: UInt64) {
        let digits = max(1, (64 - value.leadingZeroBitCount + 3) / 4)
        let out = room(for: digits)
        for i in 0..<digits {
            out[i] = Hex.digit(UInt8(truncatingIfNeeded: value >> UInt64(4 * (digits - 1 - i))) & 15)
        }
        length += digits
    }

    /// Lower-case hexadecimal, two digits a byte.
    package func add(hex bytes: UnsafeRawBufferPointer) {
        Hex.write(bytes, to: room(for: bytes.count * 2))
        length += bytes.count * 2
    }

    // MARK: - JSON

    /// A JSON string with its quotes. The text must be UTF-8.
    package func add(json text: UnsafeBufferPointer<UInt8>) {
        // Every byte may become six: `\u001f`.
        let first = room(for: text.count * 6 + 2)
        var out = first
        out.pointee = UInt8(ascii: "\"")
        out += 1
        var plain = 0
        while let start = text.baseAddress, plain &+ 8 <= text.count {
            let word = UnsafeRawPointer(start + plain).loadUnaligned(as: UInt64.self)
            if Self.needsEscape(word) { break }
            UnsafeMutableRawPointer(out + plain).storeBytes(of: word, as: UInt64.self)
            plain &+= 8
        }
        out += plain
        for byte in text[plain...] {
            if byte >= 0x20 && byte != 0x22 && byte != 0x5C && byte != 0x7F {
                out.pointee = byte
                out += 1
            } else {
                out = Self.escape(byte, out)
            }
        }
        out.pointee = UInt8(ascii: "\"")
        length += out + 1 - first
    }

    /// Whether one of eight bytes is a control character, a quote or a backslash.
    @inline(__always)
    private static func needsEscape(_ word: UInt64) -> Bool {
        let ones: UInt64 = 0x0101_0101_0101_0101
        // The subtraction sets the highest bit of a byte that is below the limit.
        func below(_ word: UInt64, _ limit: UInt64) -> UInt64 { (word &- ones &* limit) & ~word }
        func equal(_ byte: UInt64) -> UInt64 { below(word ^ (ones &* byte), 1) }
        return (below(word, 0x20) | equal(0x22) | equal(0x5C) | equal(0x7F)) & (ones &* 0x80) != 0
    }

    @inline(never)
    private static func escape(_ byte: UInt8, _ out: UnsafeMutablePointer<UInt8>) -> UnsafeMutablePointer<UInt8> {
        out[0] = UInt8(ascii: "\\")
        switch byte {
        case 0x22, 0x5C: out[1] = byte
        case 0x0A: out[1] = UInt8(ascii: "n")
        case 0x0D: out[1] = UInt8(ascii: "r")
        case 0x09: out[1] = UInt8(ascii: "t")
        default:
            out[1] = UInt8(ascii: "u")
            out[2] = UInt8(ascii: "0")
            out[3] = UInt8(ascii: "0")
            out[4] = Hex.digit(byte >> 4)
            out[5] = Hex.digit(byte & 15)
            return out + 6
        }
        return out + 2
    }

    package func add(json text: String) {
        var text = text
        text.withUTF8 { add(json: $0) }
    }

    package func add(json text: StaticString) {
        add(json: UnsafeBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
    }
}

extension UnsafeRawBufferPointer {
    /// Whether the bytes are well-formed UTF-8; plain ASCII is decided without a decoder.
    package var isUTF8: Bool {
        allSatisfy { $0 < 0x80 } || String(validating: self, as: UTF8.self) != nil
    }
}

extension [UInt8] {
    /// Whether the bytes are well-formed UTF-8.
    package var isUTF8: Bool { withUnsafeBytes { $0.isUTF8 } }
}

extension String {
    /// The text as a JSON string with its quotes.
    package var quotedForJSON: String {
        let out = TextBuffer(capacity: utf8.count + 8)
        out.add(json: self)
        return String(decoding: out.copy, as: UTF8.self)
    }

    /// The lines without their ends, including empty ones. Swift takes CR LF for one character that is not LF.
    package var lines: [Substring] { split(omittingEmptySubsequences: false) { $0 == "\n" || $0 == "\r\n" } }

    /// The longest prefix that takes at most `limit` bytes between the quotes of a JSON string; nil if all of it fits.
    package func prefix(fittingJSON limit: Int) -> String? {
        if utf8.count * 6 <= limit { return nil }
        var bytes = 0
        for index in unicodeScalars.indices {
            let scalar = unicodeScalars[index]
            switch scalar {
            case "\"", "\\", "\n", "\r", "\t": bytes += 2
            case "\0"..<" ", "\u{7F}": bytes += 6
            default: bytes += UTF8.width(scalar)
            }
            if bytes > limit { return String(unicodeScalars[..<index]) }
        }
        return nil
    }

    /// The first `maximum` bytes.
    package func cut(to maximum: Int) -> String {
        utf8.count <= maximum ? self : String(decoding: utf8.prefix(maximum), as: UTF8.self)
    }
}
