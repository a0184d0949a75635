import Glibc

/// Secret values that a hook has read from the store.
struct SecretsRead {
    /// Beyond this many bytes, values are no longer kept, and the hook's messages are omitted.
    static let maxBytes = 4 << 20

    private(set) var values: [[UInt8]] = []
    private(set) var bytes = 0

    mutating func add(_ value: [UInt8]) {
        bytes += value.count
        if bytes <= Self.maxBytes { values.append(value) }
    }
}

/// Replaces secret values in a text. All values are found before any is replaced, so a short value cannot hide parts of a
/// longer one.
struct SecretText {
    /// Shorter substrings also occur in ordinary words.
    static let shortestChunk = 4
    /// Messages can be truncated, so the first bytes of a value count as the value.
    private static let significantBytes = 16

    private let text: [UInt8]
    /// Which bytes of the text are secret; empty if none are.
    private var isSecret: [Bool] = []

    init(_ text: [UInt8]) { self.text = text }

    /// The text with `<value>` in place of each secret part; nil if there was none.
    var replaced: [UInt8]? { replaced(by: "<value>") }

    func replaced(by placeholder: String) -> [UInt8]? {
        if isSecret.isEmpty { return nil }
        var out: [UInt8] = []
        for i in text.indices {
            if !isSecret[i] {
                out.append(text[i])
            } else if i == 0 || !isSecret[i - 1] {
                out += placeholder.utf8
            }
        }
        return out
    }

    /// The text with a zero in place of each byte that is not secret; empty if none is.
    var parts: [UInt8] { zip(text, isSecret).map { $1 ? $0 : 0 } }

    private mutating func mark(_ range: Range<Int>) {
        if isSecret.isEmpty { isSecret = [Bool](repeating: false, count: text.count) }
        for i in range { isSecret[i] = true }
    }

    /// Finds every substring of the value, such as one field of a JSON document.
    ///
    /// - Parameter shortest: the length from which a part of the text counts.
    mutating func findChunks(of value: [UInt8], shortest: Int = shortestChunk) {
        guard value.count >= Self.shortestChunk, text.count >= Self.shortestChunk else { return }
        // Values can be long, so most of their substrings are ruled out without a search.
        var mayHave = [Bool](repeating: false, count: 1 << 16)
        var chunks: Set<UInt32> = []
        Self.forEachChunk(of: text) { _, chunk in
            mayHave[Self.place(chunk)] = true
            chunks.insert(chunk)
        }
        var found: Set<UInt32> = []
        Self.forEachChunk(of: value) { _, chunk in
            if mayHave[Self.place(chunk)] && chunks.contains(chunk) { found.insert(chunk) }
        }
        if found.isEmpty { return }
        var parts: [Range<Int>] = []
        Self.forEachChunk(of: text) { end, chunk in
            guard found.contains(chunk) else { return }
            let start = parts.last?.upperBound == end - 1 ? parts.removeLast().lowerBound : end - Self.shortestChunk
            parts.append(start..<end)
        }
        for part in parts where part.count >= shortest { mark(part) }
    }

    /// Whether ``find(_:)`` would find anything.
    func has(_ value: [UInt8]) -> Bool {
        Self.position(of: value, min(value.count, Self.significantBytes), in: text, from: 0) != nil
    }

    /// Finds the value as a whole, or its beginning.
    mutating func find(_ value: [UInt8]) {
        let head = min(value.count, Self.significantBytes)
        var from = 0
        while let start = Self.position(of: value, head, in: text, from: from) {
            let end = start + zip(text[start...], value).prefix { $0 == $1 }.count
            mark(start..<end)
            from = end
        }
    }

    /// Finds the values that are too short for ``findChunks(of:shortest:)``, where they are a word of their own.
    mutating func findShortWords(_ values: some Sequence<ArraySlice<UInt8>>, shorterThan limit: Int = shortestChunk) {
        let short = Set(values.filter { $0.count < limit })
        if short.isEmpty { return }
        for word in text.split(whereSeparator: { $0 < 0x80 && isalnum(Int32($0)) == 0 }) where short.contains(word) {
            mark(word.indices)
        }
    }

    /// Finds each occurrence of the prefix, up to the next space or double quote.
    mutating func findWords(beginningWith prefix: [UInt8]) {
        var from = 0
        while let start = Self.position(of: prefix, prefix.count, in: text, from: from) {
            from = text[(start + prefix.count)...].firstIndex(where: " \"".utf8.contains) ?? text.count
            mark(start..<from)
        }
    }

    static func position(of value: [UInt8], _ head: Int, in text: [UInt8], from: Int) -> Int? {
        text.withUnsafeBytes { text in
            value.withUnsafeBytes { value in
                guard head > 0, let start = text.baseAddress, let pattern = value.baseAddress else { return nil }
                var from = from
                while from + head <= text.count {
                    guard let found = memchr(start + from, Int32(value[0]), text.count - from - head + 1) else {
                        return nil
                    }
                    from = start.distance(to: found)
                    if memcmp(found, pattern, head) == 0 { return from }
                    from += 1
                }
                return nil
            }
        }
    }

    private static func place(_ chunk: UInt32) -> Int { Int((chunk ^ chunk >> 13) & 0xFFFF) }

    /// Calls `body` with each four-byte window and its end offset.
    private static func forEachChunk(of bytes: [UInt8], _ body: (_ end: Int, UInt32) -> Void) {
        var chunk: UInt32 = 0
        for i in bytes.indices {
            chunk = chunk << 8 | UInt32(bytes[i])
            if i >= shortestChunk - 1 { body(i + 1, chunk) }
        }
    }
}

/// Prefixes of keys whose values must not be written to files (`plugins.secret-prefixes`).
///
/// Hooks that can write files never get these values. Request hooks do, but every substring of them is redacted from
/// the messages that these hooks pass to clients, logs and records.
package struct SecretPrefixes: Sendable, Equatable {
    package let prefixes: [[UInt8]]

    package init(_ prefixes: [String] = []) { self.prefixes = prefixes.map { Array($0.utf8) } }

    package var isEmpty: Bool { prefixes.isEmpty }

    /// Whether the key, or a key of the range, is below one of the prefixes.
    package func cover(_ key: [UInt8], _ rangeEnd: [UInt8] = []) -> Bool {
        prefixes.contains { KeyMatch.touches(key, rangeEnd, $0) }
    }

    /// Whether the value of an operation is secret.
    package func cover(_ op: PluginOp) -> Bool { op.isSecret || cover(op.key, op.rangeEnd) }
}
