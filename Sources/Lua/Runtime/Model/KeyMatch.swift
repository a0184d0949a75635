import MoonraftKVCodec
import MoonraftText

/// Compares prefixes with keys and ranges, like `range_touches` in CLua.
package enum KeyMatch {
    package static func touches(_ key: [UInt8], _ rangeEnd: [UInt8], _ prefix: [UInt8]) -> Bool {
        if key.starts(with: prefix) { return true }
        if rangeEnd.isEmpty || prefix.precedes(key) { return false }
        return rangeEnd == [0] || prefix.precedes(rangeEnd)
    }

    /// Whether every key of the range is below the prefix, like `range_within` in CLua.
    static func within(_ key: [UInt8], _ rangeEnd: [UInt8], _ prefix: [UInt8]) -> Bool {
        guard key.starts(with: prefix) else { return false }
        if rangeEnd.isEmpty || prefix.isEmpty { return true }
        if rangeEnd == [0] { return prefix.allSatisfy { $0 == 0xFF } }
        let bound = KeyRange.prefixEnd(prefix)
        return bound == [0] || !bound.precedes(rangeEnd)
    }

    /// The first of these prefixes that has keys in common with one of the others.
    static func firstPrefix(of prefixes: [[UInt8]], overlapping others: [[UInt8]]) -> [UInt8]? {
        prefixes.first { prefix in others.contains { $0.starts(with: prefix) || prefix.starts(with: $0) } }
    }
}

/// Prefixes as operators type them.
package enum PrefixText {
    /// Why a prefix is almost certainly not meant literally; nil if it looks right.
    package static func problem(_ prefix: [UInt8]) -> String? {
        let text = String(decoding: prefix, as: UTF8.self)
        let shown = text.quotedForJSON
        if text.contains(",/") || text.contains(", /") { return "\(shown) is one prefix; write a list for several" }
        if text.hasSuffix("*") || text.hasPrefix("^") || ["*/", "/*", ".+"].contains(where: text.contains) {
            return
                "\(shown) is compared byte by byte, and is not a pattern; write only the text with which the keys begin"
        }
        let hasSpace = text.first?.isWhitespace == true || text.last?.isWhitespace == true
        return hasSpace ? "\(shown) begins or ends with a space" : nil
    }
}
