import FoundationEssentials
import MoonraftBase
import MoonraftGoText

/// A response as `--output` shows it. It has the fields of etcdctl's JSON, and all of them, also those with default
/// values. Keys and values are text, ids are hexadecimal as commands take them, and enumerations have names.
indirect enum ReadableValue: Equatable {
    case null
    case bool(Bool)
    case number(String)
    case text(String)
    case list([ReadableValue])
    case map([Member])

    struct Member: Equatable {
        let name: String
        let value: ReadableValue
    }

    /// The only field of an object that represents bytes.
    static let binary = "base64"

    init(_ value: JSONOutput) {
        switch value {
        case .null: self = .null
        case .bool(let value): self = .bool(value)
        case .integer(let value): self = .number("\(value)")
        case .unsigned(let value): self = .number("\(value)")
        case .decimal(let value): self = .number(JSONOutput.digits(value))
        case .string(let value): self = .text(value)
        case .id(let id): self = id == 0 ? .null : .text(id.hexadecimal)
        case .lease(let id): self = id == 0 ? .null : .text(GoText.leaseID(id))
        case .choice(_, let name): self = .text(name)
        case .bytes(let bytes):
            // Binary data must not look like text.
            self =
                String(validating: bytes, as: UTF8.self).map { .text($0) }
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
    func json(isIndented: Bool, _ palette: Palette) -> String {
        json(isIndented ? "\n" : nil, palette)
    }

    /// - Parameter line: what begins a line at this depth. Nil: everything is on one line.
    private func json(_ line: String?, _ palette: Palette) -> String {
        let inner = line.map { $0 + "  " }
        func enclosed(_ parts: [String], _ brackets: (String, String)) -> String {
            if parts.isEmpty { return brackets.0 + brackets.1 }
            return brackets.0 + (inner ?? "") + parts.joined(separator: "," + (inner ?? "")) + (line ?? "") + brackets.1
        }
        switch self {
        case .null: return "null"
        case .bool(let value): return "\(value)"
        case .number(let digits): return digits
        case .text(let text): return palette.paint(Self.quoted(text), .green)
        case .list(let values): return enclosed(values.map { $0.json(inner, palette) }, ("[", "]"))
        case .map(let members):
            let colon = line == nil ? ":" : ": "
            return enclosed(
                members.map { member in
                    palette.paint(Self.quoted(member.name), .blue) + colon + member.value.json(inner, palette)
                }, ("{", "}"))
        }
    }

    /// A string of JSON, which YAML can read as well.
    static func quoted(_ text: String) -> String {
        var result = "\""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\"": result += "\\\""
            case "\\": result += "\\\\"
            case "\n": result += "\\n"
            case "\r": result += "\\r"
            case "\t": result += "\\t"
            // Besides control characters, those that YAML does not allow or that end a line there.
            case _ where scalar.value < 0x20 || (0x7F...0x9F).contains(scalar.value),
                "\u{2028}", "\u{2029}", "\u{FEFF}", "\u{FFFE}", "\u{FFFF}":
                result += "\\u" + GoText.padded(String(scalar.value, radix: 16), 4)
            default: result.unicodeScalars.append(scalar)
            }
        }
        return result + "\""
    }

    // MARK: YAML

    /// One document of YAML, ended by a newline.
    func yaml(_ palette: Palette) -> String { yaml("", palette) + "\n" }

    private func yaml(_ indent: String, _ palette: Palette) -> String {
        switch self {
        case .null, .bool, .number: return json(nil, palette)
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
