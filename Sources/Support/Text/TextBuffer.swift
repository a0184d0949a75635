/// Text under construction, as UTF-8. It keeps its memory from line to line. Confined to its owner's thread.
///
/// It grows without a limit of its own. The owner limits what it adds, and calls ``clear(keeping:)`` between lines or
/// batches.
package final class TextBuffer {
    private var storage: UnsafeMutableRawBufferPointer
    /// Bytes so far.
    package private(set) var count = 0

    package init(capacity: Int = 1024) { storage = .allocate(byteCount: max(64, capacity), alignment: 1) }

    deinit { storage.deallocate() }

    /// The text from `offset` on. Valid until the next call that adds.
    package func bytes(from offset: Int = 0) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(rebasing: storage[offset..<count])
    }

    package var copy: [UInt8] { Array(bytes()) }

    /// Empties the buffer, and frees memory beyond `keeping` bytes.
    package func clear(keeping: Int = .max) {
        count = 0
        if storage.count > keeping { resize(to: max(64, keeping)) }
    }

    /// Removes the text from `offset` on.
    package func remove(from offset: Int) {
        precondition(offset >= 0 && offset <= count, "offset \(offset) of \(count) bytes")
        count = offset
    }

    /// Grows the text by `length` bytes, which the caller fills.
    @inline(__always) private func extend(by length: Int) -> UnsafeMutableRawBufferPointer {
        if storage.count - count < length { resize(to: max(storage.count * 2, count + length)) }
        defer { count += length }
        return UnsafeMutableRawBufferPointer(start: storage.baseAddress?.advanced(by: count), count: length)
    }

    private func resize(to capacity: Int) {
        let resized = UnsafeMutableRawBufferPointer.allocate(byteCount: capacity, alignment: 1)
        resized.copyMemory(from: bytes())
        storage.deallocate()
        storage = resized
    }

    // MARK: - Text

    package func add(byte: UInt8) { extend(by: 1)[0] = byte }

    package func add(_ bytes: UnsafeRawBufferPointer) { extend(by: bytes.count).copyMemory(from: bytes) }

    package func add(_ bytes: [UInt8]) { bytes.withUnsafeBytes { add($0) } }

    package func add(_ text: StaticString) { text.withUTF8Buffer { add(UnsafeRawBufferPointer($0)) } }

    // Literals use the function for StaticString.
    @_disfavoredOverload
    package func add(_ text: String) {
        var text = text
        text.withUTF8 { add(UnsafeRawBufferPointer($0)) }
    }

    // MARK: - Numbers

    package func add(decimal value: Int64) { add(String(value)) }

    package func add(decimal value: UInt64) { add(String(value)) }

    /// Exactly `width` digits. A longer number loses its first ones.
    package func add(padded value: Int64, _ width: Int) {
        let digits = extend(by: width)
        var rest = value.magnitude
        for index in digits.indices.reversed() {
            digits[index] = UInt8(ascii: "0") + UInt8(rest % 10)
            rest /= 10
        }
    }

    /// Lower-case hexadecimal without leading zeros.
    package func add(hexadecimal value: UInt64) { add(String(value, radix: 16)) }

    /// Lower-case hexadecimal, two digits a byte.
    package func add(hex bytes: UnsafeRawBufferPointer) { add(Hex.encode(bytes)) }

    // MARK: - JSON

    /// A JSON string with its quotes. The text must be UTF-8.
    package func add(json text: UnsafeBufferPointer<UInt8>) {
        add("\"")
        var rest = UnsafeRawBufferPointer(text)[...]
        while let special = rest.firstIndex(where: { $0 < 0x20 || $0 == 0x22 || $0 == 0x5C || $0 == 0x7F }) {
            add(UnsafeRawBufferPointer(rebasing: rest[..<special]))
            switch Unicode.Scalar(rest[special]) {
            case "\"": add(#"\""#)
            case "\\": add(#"\\"#)
            case "\n": add(#"\n"#)
            case "\r": add(#"\r"#)
            case "\t": add(#"\t"#)
            default:
                add(#"\u00"#)
                add(hex: UnsafeRawBufferPointer(rebasing: rest[special...special]))
            }
            rest = rest[(special + 1)...]
        }
        add(UnsafeRawBufferPointer(rebasing: rest))
        add("\"")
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
