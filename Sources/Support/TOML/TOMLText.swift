import MoonraftText

/// Writes TOML: strings with their escapes, keys with quotes where they need them, whole values.
package enum TOMLText {
    /// A basic string. TOML has the same escapes as JSON.
    package static func quoted(_ text: String) -> String { text.quotedForJSON }

    /// A key, bare where TOML allows it.
    package static func key(_ key: String) -> String {
        !key.isEmpty && key.utf8.allSatisfy(isBareKey) ? key : quoted(key)
    }

    /// Whether a byte may occur in a bare key.
    static func isBareKey(_ byte: UInt8) -> Bool {
        switch byte {
        case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
            UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "_"):
            true
        default: false
        }
    }

    /// A value on one line; tables become inline tables.
    package static func value(_ value: TOMLValue) -> String {
        switch value.content {
        case .string(let text): quoted(text)
        case .integer(let number): String(number)
        case .float(let number): float(number)
        case .boolean(let truth): truth ? "true" : "false"
        case .datetime(let text): text
        case .array(let elements): "[" + elements.map(Self.value).joined(separator: ", ") + "]"
        case .table(let table): inline(table)
        }
    }

    private static func inline(_ table: TOMLTable) -> String {
        let pairs = table.keys.compactMap { name in table[name].map { "\(key(name)) = \(value($0))" } }
        return pairs.isEmpty ? "{}" : "{ " + pairs.joined(separator: ", ") + " }"
    }

    private static func float(_ number: Double) -> String {
        if number.isNaN { return "nan" }
        if number.isInfinite { return number < 0 ? "-inf" : "inf" }
        return String(number)
    }
}
