import MoonraftText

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
