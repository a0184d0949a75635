import FoundationEssentials
import MoonraftGoText

/// The response of a command as a value. `text` is etcdctl's JSON; ``ReadableValue`` is made for people and scripts.
/// Members keep their order.
package enum JSONOutput {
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
    /// It may be lazy, so that a long list is never in memory twice.
    case list(AnySequence<JSONOutput>)
    case object(JSONObject)

    package static func array(_ values: [JSONOutput]) -> JSONOutput { .list(AnySequence(values)) }

    /// With the escapes of Go's encoding/json.
    package var text: String {
        var output = Output()
        write(to: &output)
        return String(decoding: output.bytes, as: UTF8.self)
    }

    /// Appends ``text`` without building it, because a list of keys has many small values.
    package func write(to output: inout Output) {
        switch self {
        case .null: output.text("null")
        case .bool(let value): output.text(value.description)
        case .integer(let value), .lease(let value): output.text(value.description)
        case .unsigned(let value), .id(let value): output.text(value.description)
        case .decimal(let value): output.text(Self.digits(value))
        case .choice(let number, _): output.text(number.description)
        case .string(let value): Self.write(value, to: &output)
        case .bytes(let value):
            output.byte("\"")
            value.base64EncodedData().withUnsafeBytes { output.raw($0) }
            output.byte("\"")
        case .list(let values):
            output.byte("[")
            for (index, value) in values.enumerated() {
                if index > 0 { output.byte(",") }
                value.write(to: &output)
                output.flushIfFull()
            }
            output.byte("]")
        case .object(let object):
            output.byte("{")
            var isFirst = true
            for member in object.members where !member.isDefault {
                if !isFirst { output.byte(",") }
                isFirst = false
                Self.write(member.name, to: &output)
                output.byte(":")
                member.value.write(to: &output)
            }
            output.byte("}")
        }
    }

    /// JSON has no infinity.
    static func digits(_ value: Double) -> String { value.isFinite ? "\(value)" : "null" }

    private static func write(_ string: String, to output: inout Output) {
        output.byte("\"")
        defer { output.byte("\"") }
        // The names of members need no escapes.
        var string = string
        if string.withUTF8({ $0.allSatisfy { $0 >= UInt8(ascii: "_") && $0 <= UInt8(ascii: "z") } }) {
            return output.text(string)
        }
        for scalar in string.unicodeScalars {
            switch scalar {
            case "\"": output.text("\\\"")
            case "\\": output.text("\\\\")
            case "\n": output.text("\\n")
            case "\r": output.text("\\r")
            case "\t": output.text("\\t")
            case "<", ">", "&", "\u{2028}", "\u{2029}", "\0"..<" ":
                output.text("\\u" + GoText.padded(String(scalar.value, radix: 16), 4))
            default: if scalar.isASCII { output.byte(scalar) } else { output.raw(scalar.utf8) }
            }
        }
    }
}

extension JSONOutput {
    /// An object with its fields in the order of their names.
    package init(sorted fields: [String: JSONOutput]) {
        var object = JSONObject()
        for (name, value) in fields.sorted(by: { $0.key < $1.key }) { object.set(name, value) }
        self = .object(object)
    }

    package init(texts: [String: String]) { self.init(sorted: texts.mapValues { .string($0) }) }
}

/// The members of a JSON object, in the order in which they were set.
package struct JSONObject {
    package struct Member {
        package let name: String
        package let value: JSONOutput
        /// Go's `omitempty` leaves it out. Readable output has it.
        let isDefault: Bool
    }

    package private(set) var members: [Member] = []

    package init() {}

    package mutating func set(_ name: String, _ value: JSONOutput, isDefault: Bool = false) {
        if members.isEmpty { members.reserveCapacity(8) }
        members.append(Member(name: name, value: value, isDefault: isDefault))
    }

    package mutating func unlessZero(_ name: String, _ value: Int64) {
        set(name, .integer(value), isDefault: value == 0)
    }

    package mutating func unlessZero(_ name: String, _ value: UInt64) {
        set(name, .unsigned(value), isDefault: value == 0)
    }

    package mutating func unlessZero(_ name: String, id: UInt64) { set(name, .id(id), isDefault: id == 0) }

    package mutating func unlessZero(_ name: String, lease: Int64) { set(name, .lease(lease), isDefault: lease == 0) }

    package mutating func unlessZero(_ name: String, _ number: Int, _ choice: String) {
        set(name, .choice(number, choice), isDefault: number == 0)
    }

    package mutating func unlessEmpty(_ name: String, _ value: String) {
        set(name, .string(value), isDefault: value.isEmpty)
    }

    package mutating func unlessEmpty(_ name: String, _ value: Data) {
        set(name, .bytes(value), isDefault: value.isEmpty)
    }

    package mutating func unlessEmpty(_ name: String, _ values: [JSONOutput]) {
        set(name, .array(values), isDefault: values.isEmpty)
    }

    package mutating func ifTrue(_ name: String, _ value: Bool) { set(name, .bool(value), isDefault: !value) }
}
