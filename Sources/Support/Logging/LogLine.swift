import Logging
import MoonraftText

/// One log record as it is being written.
///
/// Untrusted text (keys, user names, error messages) is escaped, so it can neither end the line nor inject a field.
struct LogLine {
    private let isJSON: Bool
    private let out = TextBuffer(capacity: 256)
    private var isFirst = true

    /// The maximum nesting depth of fields. Deeper values are written as strings.
    private static let maxDepth = 4

    init(isJSON: Bool) {
        self.isJSON = isJSON
        if isJSON { out.add("{") }
    }

    mutating func field(_ name: String, _ value: String) {
        start(name)
        text(value)
    }

    mutating func field(_ name: String, _ value: Logger.MetadataValue) {
        start(name)
        if isJSON { json(value, depth: 0) } else { text(Self.plain(value)) }
    }

    /// The line with its newline, truncated to `limit` bytes. A JSON line that is too long stays valid JSON: its
    /// beginning becomes the string value of one field.
    consuming func finish(limit: Int) -> [UInt8] {
        out.add(isJSON ? "}\n" : "\n")
        guard out.count > limit else { return out.copy }
        // Escaping can double a byte; an eighth more is room for the rest of the line.
        var kept = out.copy[..<(limit * 3 / 8)]
        while let last = kept.last, last & 0x80 != 0 { kept = kept.dropLast() }
        let dropped = out.count - kept.count
        var line = LogLine(isJSON: isJSON)
        line.field("level", "warn")
        line.field("msg", "record too long, \(dropped) bytes left out")
        line.field("start", String(decoding: kept, as: UTF8.self))
        line.out.add(isJSON ? "}\n" : "\n")
        return line.out.copy
    }

    private mutating func start(_ name: String) {
        if !isFirst { out.add(isJSON ? "," : " ") }
        isFirst = false
        if isJSON {
            out.add(json: name)
            out.add(":")
        } else {
            text(name)
            out.add("=")
        }
    }

    private mutating func json(_ value: Logger.MetadataValue, depth: Int) {
        switch value {
        case .string(let value): out.add(json: value)
        case .stringConvertible(let value):
            // Numbers and Booleans keep their type.
            switch value {
            case let number as any BinaryInteger: out.add(number.description)
            case let number as Double where number.isFinite: out.add(number.description)
            case let truth as Bool: out.add(truth.description)
            default: out.add(json: value.description)
            }
        case .dictionary(let fields) where depth < Self.maxDepth:
            out.add("{")
            let sorted = fields.sorted { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) }
            for (offset, field) in sorted.enumerated() {
                if offset > 0 { out.add(",") }
                out.add(json: field.key)
                out.add(":")
                json(field.value, depth: depth + 1)
            }
            out.add("}")
        case .array(let values) where depth < Self.maxDepth:
            out.add("[")
            for (offset, value) in values.enumerated() {
                if offset > 0 { out.add(",") }
                json(value, depth: depth + 1)
            }
            out.add("]")
        case .dictionary, .array: out.add(json: value.description)
        }
    }

    private static func plain(_ value: Logger.MetadataValue) -> String {
        switch value {
        case .string(let text): text
        case .stringConvertible(let value): value.description
        case .array, .dictionary: value.description
        }
    }

    /// A value or name of a `key=value` line: quoted when it is empty or holds anything that could end it.
    private mutating func text(_ text: String) {
        let isPlain =
            !text.isEmpty
            && text.utf8.allSatisfy { byte in
                byte > 0x20 && byte != 0x7F && byte != UInt8(ascii: "\"") && byte != UInt8(ascii: "=")
                    && byte != UInt8(ascii: "\\")
            }
        if isPlain && !isJSON { out.add(text) } else { out.add(json: text) }
    }
}

/// The levels of etcd's `--log-level`.
package enum LogLevel: String, CaseIterable, Sendable {
    case debug, info, warn, error, panic, fatal

    /// The lowest swift-log level that is written.
    package var loggerLevel: Logger.Level {
        switch self {
        case .debug: .debug
        case .info: .info
        case .warn: .warning
        case .error: .error
        case .panic, .fatal: .critical
        }
    }
}

package enum LogFormat: String, CaseIterable, Sendable {
    /// One JSON object per line.
    case json
    /// One `key=value` line.
    case console
}
