import FoundationEssentials
import MoonraftBase
import MoonraftGoText

/// A response as `--output` shows it. It has the fields of etcdctl's JSON, and all of them, also those with default
/// values. Keys and values are text, ids are hexadecimal as commands take them, and enumerations have names.
package indirect enum ReadableValue: Equatable {
    case null
    case bool(Bool)
    case number(String)
    case text(String)
    case list([ReadableValue])
    case map([Member])

    package struct Member: Equatable {
        package let name: String
        package let value: ReadableValue
    }

    /// The only field of an object that represents bytes.
    static let binary = "base64"

    package init(_ value: JSONOutput) {
        switch value {
        case .null: self = .null
        case .bool(let value): self = .bool(value)
        case .integer(let value): self = .number(value.description)
        case .unsigned(let value): self = .number(value.description)
        case .decimal(let value): self = .number(JSONOutput.digits(value))
        case .string(let value): self = .text(value)
        case .id(let id): self = id == 0 ? .null : .text(id.hexadecimal)
        case .lease(let id): self = id == 0 ? .null : .text(GoText.leaseID(id))
        case .choice(_, let name): self = .text(name)
        case .bytes(let bytes):
            // Binary data must not look like text.
            self =
                bytes.withUnsafeBytes { String(validating: $0, as: UTF8.self) }.map { .text($0) }
                ?? .map([Member(name: Self.binary, value: .text(bytes.base64EncodedString()))])
        case .list(let values): self = .list(values.map(ReadableValue.init))
        case .object(let object):
            self = .map(object.members.map { Member(name: $0.name, value: ReadableValue($0.value)) })
        }
    }

    private var isEmpty: Bool {
        switch self {
        case .list(let values): values.isEmpty
        case .map(let members): members.isEmpty
        default: true
        }
    }

    // MARK: JSON

    /// - Parameter isIndented: on several lines, for people. Otherwise on one.
    package func json(isIndented: Bool, _ palette: Palette) -> String {
        var output = Output()
        writeJSON(to: &output, isIndented: isIndented, palette)
        return String(decoding: output.bytes, as: UTF8.self)
    }

    func writeJSON(to output: inout Output, isIndented: Bool, _ palette: Palette) {
        writeJSON(to: &output, isIndented ? "\n" : nil, palette)
    }

    /// - Parameter line: what begins a line at this depth. Nil: everything is on one line.
    private func writeJSON(to output: inout Output, _ line: String?, _ palette: Palette) {
        let inner = line.map { $0 + "  " }
        func write(_ text: String, _ color: Palette.Color) {
            if palette.isOn { return output.text(palette.paint(Self.quoted(text), color)) }
            output.quoted(text, spelling: Self.spelling)
        }
        func enclose<Part>(_ parts: [Part], _ open: Unicode.Scalar, _ close: Unicode.Scalar, _ write: (Part) -> Void) {
            output.byte(open)
            for (index, part) in parts.enumerated() {
                if index > 0 { output.byte(",") }
                if let inner { output.text(inner) }
                write(part)
            }
            if let line, !parts.isEmpty { output.text(line) }
            output.byte(close)
            output.flushIfFull()
        }
        switch self {
        case .null: output.text("null")
        case .bool(let value): output.text(value.description)
        case .number(let digits): output.text(digits)
        case .text(let text): write(text, .green)
        case .list(let values): enclose(values, "[", "]") { $0.writeJSON(to: &output, inner, palette) }
        case .map(let members):
            enclose(members, "{", "}") { member in
                write(member.name, .blue)
                output.byte(":")
                if line != nil { output.byte(" ") }
                member.value.writeJSON(to: &output, inner, palette)
            }
        }
    }

    /// A string of JSON, which YAML can read as well.
    package static func quoted(_ text: String) -> String { Self.text(text).json(isIndented: false, .plain) }

    private static func spelling(_ chunk: UTF8Scanner.Chunk) -> String {
        guard case .scalar(let scalar) = chunk else { preconditionFailure("a string is not valid UTF-8") }
        return switch scalar {
        case "\n": "\\n"
        case "\r": "\\r"
        case "\t": "\\t"
        // Besides control characters, those that YAML does not allow or that end a line there.
        case "\0"..."\u{9F}", "\u{2028}", "\u{2029}", "\u{FEFF}", "\u{FFFE}", "\u{FFFF}":
            "\\u" + GoText.padded(String(scalar.value, radix: 16), 4)
        default: String(scalar)
        }
    }

    // MARK: YAML

    /// One document of YAML, ended by a newline.
    func yaml(_ palette: Palette) -> String { yaml("", palette) + "\n" }

    private func yaml(_ indent: String, _ palette: Palette) -> String {
        switch self {
        case .null, .bool, .number: return json(isIndented: false, palette)
        case .text(let text): return palette.paint(Self.isPlain(text) ? text : Self.quoted(text), .green)
        case .list(let values):
            if values.isEmpty { return "[]" }
            return values.map { "- " + $0.yaml(indent + "  ", palette) }.joined(separator: "\n" + indent)
        case .map(let members):
            if members.isEmpty { return "{}" }
            return members.map { member in
                let name = palette.paint(Self.isPlain(member.name) ? member.name : Self.quoted(member.name), .blue)
                if member.value.isEmpty { return "\(name): \(member.value.yaml("", palette))" }
                let inner = indent + "  "
                return "\(name):\n\(inner)\(member.value.yaml(inner, palette))"
            }.joined(separator: "\n" + indent)
        }
    }

    /// Words that YAML 1.1 or 1.2 reads as something other than a string.
    private static let words: Set<String> = ["null", "true", "false", "yes", "no", "on", "off", "y", "n"]

    /// Whether YAML reads the text as a string without quotes. The check is conservative.
    private static func isPlain(_ text: String) -> Bool {
        guard let first = text.utf8.first, UInt8(ascii: "A")...UInt8(ascii: "z") ~= first, first != UInt8(ascii: "`"),
            !(UInt8(ascii: "[")...UInt8(ascii: "^") ~= first), !text.hasSuffix(":")
        else { return false }
        return !words.contains(text.lowercased())
            && text.unicodeScalars.allSatisfy {
                $0.isASCII
                    && ($0.properties.isAlphabetic || $0.properties.numericType != nil
                        || "_-./:".unicodeScalars.contains($0))
            }
    }
}
