import FoundationEssentials

/// The response of a command as a value. `text` is etcdctl's JSON; ``ReadableValue`` is made for people and scripts.
/// Members keep their order.
indirect enum JSONValue {
    case null
    case bool(Bool)
    case integer(Int64)
    case unsigned(UInt64)
    case decimal(Double)
    case string(String)
    case bytes(Data)
    /// The id of a member or a cluster. etcdctl's JSON has the number, its commands want hexadecimal. 0 stands for none.
    case id(UInt64)
    case lease(Int64)
    /// A value of an enumeration. etcdctl's JSON has the number.
    case choice(Int, String)
    case array([JSONValue])
    case object(JSONObject)

    /// With the escapes of Go's encoding/json.
    var text: String {
        switch self {
        case .null: "null"
        case .bool(let value): "\(value)"
        case .integer(let value), .lease(let value): "\(value)"
        case .unsigned(let value), .id(let value): "\(value)"
        case .decimal(let value): Self.digits(value)
        case .choice(let number, _): "\(number)"
        case .string(let value): Self.quoted(value)
        case .bytes(let value): "\"\(value.base64EncodedString())\""
        case .array(let values): "[\(values.map(\.text).joined(separator: ","))]"
        case .object(let object): object.text
        }
    }

    /// JSON has no infinity.
    static func digits(_ value: Double) -> String { value.isFinite ? "\(value)" : "null" }

    fileprivate static func quoted(_ string: String) -> String {
        var text = "\""
        for scalar in string.unicodeScalars {
            switch scalar {
            case "\"": text += "\\\""
            case "\\": text += "\\\\"
            case "\n": text += "\\n"
            case "\r": text += "\\r"
            case "\t": text += "\\t"
            case "<", ">", "&", "\u{2028}", "\u{2029}", "\0"..<" ":
                text += "\\u" + GoText.padded(String(scalar.value, radix: 16), 4)
            default: text.unicodeScalars.append(scalar)
            }
        }
        return text + "\""
    }
}

/// The members of a JSON object, in the order in which they were set.
struct JSONObject {
    struct Member {
        let name: String
        let value: JSONValue
        /// Go's `omitempty` leaves it out. Readable output has it.
        let isDefault: Bool
    }

    private(set) var members: [Member] = []

    fileprivate var text: String {
        let shown = members.filter { !$0.isDefault }.map { "\(JSONValue.quoted($0.name)):\($0.value.text)" }
        return "{\(shown.joined(separator: ","))}"
    }

    mutating func set(_ name: String, _ value: JSONValue, isDefault: Bool = false) {
        members.append(Member(name: name, value: value, isDefault: isDefault))
    }

    mutating func unlessZero(_ name: String, _ value: Int64) { set(name, .integer(value), isDefault: value == 0) }

    mutating func unlessZero(_ name: String, _ value: UInt64) { set(name, .unsigned(value), isDefault: value == 0) }

    mutating func unlessZero(_ name: String, id: UInt64) { set(name, .id(id), isDefault: id == 0) }

    mutating func unlessZero(_ name: String, lease: Int64) { set(name, .lease(lease), isDefault: lease == 0) }

    mutating func unlessZero(_ name: String, _ number: Int, _ choice: String) {
        set(name, .choice(number, choice), isDefault: number == 0)
    }

    mutating func unlessEmpty(_ name: String, _ value: String) { set(name, .string(value), isDefault: value.isEmpty) }

    mutating func unlessEmpty(_ name: String, _ value: Data) { set(name, .bytes(value), isDefault: value.isEmpty) }

    mutating func unlessEmpty(_ name: String, _ values: [JSONValue]) {
        set(name, .array(values), isDefault: values.isEmpty)
    }

    mutating func ifTrue(_ name: String, _ value: Bool) { set(name, .bool(value), isDefault: !value) }
}
