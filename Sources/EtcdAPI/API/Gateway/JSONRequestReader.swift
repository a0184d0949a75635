import FoundationEssentials
import MoonraftBase
import MoonraftKVCodec
import MoonraftWire
import SwiftProtobuf

/// Reads the messages in a request body with SwiftProtobuf's JSON decoder.
///
/// It adds what etcd accepts and the decoder does not: several objects in one body, and escapes in Base64.
struct JSONRequestReader {
    /// Bounds the stack of the decoder, and leaves room for transactions that are nested 30 deep.
    static let maxDepth = 100
    /// Bounds the memory of one decoded message, because an empty object becomes a struct of over a hundred bytes.
    static let maxObjects = 100_000

    private let type: any Message.Type
    private var rest: Slice<UnsafeRawBufferPointer>

    init(_ body: UnsafeRawBufferPointer, _ type: any Message.Type) {
        self.type = type
        rest = body[...]
    }

    /// The next message in protobuf's binary format; nil at the end of the body.
    mutating func next() throws(RPCStatus) -> [UInt8]? {
        guard let json = try nextObject() else { return nil }
        var options = JSONDecodingOptions()
        options.ignoreUnknownFields = true
        options.messageDepthLimit = Self.maxDepth
        do {
            let message = try type.init(jsonUTF8Bytes: json, options: options)
            var enums = EnumRangeCheck()
            try message.traverse(visitor: &enums)
            return try message.serializedBytes()
        } catch {
            throw RPCStatus(.invalidArgument, "invalid JSON for \(type.protoMessageName): \(Self.describe(error))")
        }
    }

    /// Finds the end of the next object by its brackets. The decoder checks the rest of the syntax.
    private mutating func nextObject() throws(RPCStatus) -> [UInt8]? {
        rest = rest.drop { " \t\r\n".utf8.contains($0) }
        guard let first = rest.first else { return nil }
        guard Unicode.Scalar(first) == "{" else {
            throw RPCStatus(.invalidArgument, "invalid character: a request must be a JSON object")
        }
        var json: [UInt8] = []
        var depth = 0
        var objects = 0
        var lastString = 0..<0
        var isBase64 = false
        while let byte = rest.popFirst() {
            json.append(byte)
            switch Unicode.Scalar(byte) {
            case "\"": lastString = try copyString(to: &json, isBase64: isBase64)
            case ":": isBase64 = holdsBase64(json[lastString])
            case ",": isBase64 = false
            case "{":
                depth = depth + 1
                objects = objects + 1
                isBase64 = false
            case "[": depth += 1
            case "}", "]": depth -= 1
            default: break
            }
            if depth == 0 { return json }
            if depth > Self.maxDepth { throw RPCStatus(.invalidArgument, "exceeded max depth") }
            if objects > Self.maxObjects { throw RPCStatus(.invalidArgument, "too many JSON objects in a request") }
        }
        throw RPCStatus(.invalidArgument, "unexpected EOF")
    }

    /// Copies a string up to and including its closing quote, and returns the range of its contents in `json`.
    private mutating func copyString(to json: inout [UInt8], isBase64: Bool) throws(RPCStatus) -> Range<Int> {
        let start = json.count
        var quote = -1
        while true {
            if quote < rest.startIndex { quote = rest.position(of: "\"") ?? rest.endIndex }
            let plain = rest[..<(rest[..<quote].position(of: "\\") ?? quote)]
            // The decoder would skip spaces, and so store garbage for a text that is not Base64 at all.
            if isBase64, plain.position(of: " ") != nil { throw RPCStatus(.invalidArgument, "a space in Base64") }
            json += UnsafeRawBufferPointer(rebasing: plain)
            rest = rest[plain.endIndex...]
            guard rest.first == UInt8(ascii: "\\") else { break }
            if isBase64, let (escape, meaning) = base64Escape {
                json += meaning.utf8
                rest = rest.dropFirst(escape.utf8.count)
            } else {
                json += rest.prefix(2)
                rest = rest.dropFirst(2)
            }
        }
        defer { if let quote = rest.popFirst() { json.append(quote) } }
        return start..<json.count
    }

    /// The escape at the start of the input, if clients write it in Base64. Many encoders break lines, Gson escapes `=`,
    /// and .NET escapes `+`.
    private var base64Escape: (escape: String, meaning: String)? {
        Self.base64Escapes.first { rest.starts(with: $0.escape.utf8) }
    }

    private static let base64Escapes: [(escape: String, meaning: String)] = [
        (#"\n"#, ""), (#"\r"#, ""), (#"\u003d"#, "="), (#"\u003D"#, "="), (#"\u002b"#, "+"), (#"\u002B"#, "+"),
        (#"\u002f"#, "/"), (#"\u002F"#, "/"),
    ]

    /// Whether a request's field of this name has the type `bytes`. Names of users and roles are strings.
    private func holdsBase64(_ fieldName: ArraySlice<UInt8>) -> Bool {
        if fieldName.elementsEqual("name".utf8) { return !type.protoMessageName.hasPrefix("etcdserverpb.Auth") }
        return Self.base64Fields.contains { fieldName.elementsEqual($0.utf8) }
    }

    private static let base64Fields = ["key", "value", "range_end", "rangeEnd"]

    private static func describe(_ error: any Error) -> String {
        switch error as? JSONDecodingError {
        case .malformedNumber, .leadingZero: "expected an integer"
        case .numberRange: "a number is out of range"
        case .malformedBool: "expected true or false"
        case .malformedString, .invalidUTF8: "expected a string, which is Base64 for keys and values"
        case .conflictingOneOf: "two fields exclude each other"
        default: "a syntax error, or a value of the wrong type"
        }
    }
}

/// Rejects a message with an enum number beyond 32 bits, as etcd does. The binary format has no such numbers, so run this
/// before serializing a message that was decoded from JSON.
struct EnumRangeCheck: Visitor {
    func visitSingularEnumField<E: Enum>(value: E, fieldNumber: Int) throws {
        if Int32(exactly: value.rawValue) == nil { throw JSONDecodingError.numberRange }
    }

    mutating func visitSingularMessageField<M: Message>(value: M, fieldNumber: Int) throws {
        try value.traverse(visitor: &self)
    }

    // By default, repeated fields are visited element by element. Other scalars need no check.
    func visitSingularDoubleField(value: Double, fieldNumber: Int) {}
    func visitSingularInt64Field(value: Int64, fieldNumber: Int) {}
    func visitSingularUInt64Field(value: UInt64, fieldNumber: Int) {}
    func visitSingularBoolField(value: Bool, fieldNumber: Int) {}
    func visitSingularStringField(value: String, fieldNumber: Int) {}
    func visitSingularBytesField(value: Data, fieldNumber: Int) {}
    func visitUnknown(bytes: Data) {}

    // No request of the gateway has a map.
    func visitMapField<Key, Value: MapValueType>(
        fieldType: _ProtobufMap<Key, Value>.Type, value: _ProtobufMap<Key, Value>.BaseType, fieldNumber: Int
    ) throws { throw JSONDecodingError.malformedMap }

    func visitMapField<Key, Value>(
        fieldType: _ProtobufEnumMap<Key, Value>.Type, value: _ProtobufEnumMap<Key, Value>.BaseType, fieldNumber: Int
    ) throws { throw JSONDecodingError.malformedMap }

    func visitMapField<Key, Value>(
        fieldType: _ProtobufMessageMap<Key, Value>.Type, value: _ProtobufMessageMap<Key, Value>.BaseType,
        fieldNumber: Int
    ) throws { throw JSONDecodingError.malformedMap }
}

/// Turns a response that arrives in parts into the JSON that the whole message would have.
///
/// It writes the punctuation of the messages that can span parts. SwiftProtobuf converts everything within them.
struct PartialJSON {
    /// How the fields of a message are converted.
    final class Shape: Sendable {
        enum Field {
            /// A message that may continue in the next part. Its shape is a function, because a transaction can contain another.
            case open(@Sendable () -> Shape, isRepeated: Bool)
            /// An element of a repeated field, which is complete.
            case element(any Message.Type)
        }

        let type: any Message.Type
        /// All other fields are complete and not repeated.
        let fields: [UInt32: (name: String, field: Field)]

        init(_ type: any Message.Type, _ fields: [UInt32: (name: String, field: Field)]) {
            self.type = type
            self.fields = fields
        }

        static let range = Shape(Etcdserverpb_RangeResponse.self, [2: ("kvs", .element(Mvccpb_KeyValue.self))])
        private static let operation: Shape = Shape(
            Etcdserverpb_ResponseOp.self,
            [
                1: ("response_range", .open({ .range }, isRepeated: false)),
                4: ("response_txn", .open({ .txn }, isRepeated: false)),
            ])
        static let txn: Shape = Shape(
            Etcdserverpb_TxnResponse.self, [3: ("responses", .open({ .operation }, isRepeated: true))])
        static let watch = Shape(Etcdserverpb_WatchResponse.self, [11: ("events", .element(Mvccpb_Event.self))])
    }

    private struct OpenObject {
        let shape: Shape
        /// The offset in the response at which its message ends.
        let end: Int
        var isEmpty = true
        /// The field whose array is open.
        var array: UInt32?
    }

    private var objects: [OpenObject]
    /// The bytes of all earlier parts.
    private var offset = 0
    private var output = Array("{".utf8)
    private var options = JSONEncodingOptions()

    init(_ shape: Shape) {
        objects = [OpenObject(shape: shape, end: .max)]
        options.preserveProtoFieldNames = true
    }

    /// The JSON of the next part.
    mutating func convert(_ part: UnsafeRawBufferPointer) throws -> [UInt8] {
        var reader = ProtoReader(part)
        var start = 0
        while let tag = try reader.next(), let shape = objects.last?.shape {
            switch shape.fields[tag.field] {
            case (let name, .open(let inner, let isRepeated))?:
                let length = Int(clamping: try reader.varint())
                begin(name, array: isRepeated ? tag.field : nil)
                output += "{".utf8
                objects.append(OpenObject(shape: inner(), end: offset + part.count - reader.remainingCount + length))
            case (let name, .element(let type))?:
                begin(name, array: tag.field)
                output += try json(type, try reader.slice(tag)[...])
            case nil:
                try reader.skip(tag)
                let member = try json(shape.type, part[start..<part.count - reader.remainingCount]).dropFirst()
                    .dropLast()
                if !member.isEmpty { separate() }
                output += member
            }
            start = part.count - reader.remainingCount
            while objects.last?.end == offset + start { close() }
        }
        offset += part.count
        return exchange(&output, with: [])
    }

    /// The JSON after the last part.
    mutating func finish() -> [UInt8] {
        while !objects.isEmpty { close() }
        return output
    }

    private func json(_ type: any Message.Type, _ bytes: Slice<UnsafeRawBufferPointer>) throws -> [UInt8] {
        try type.init(serializedBytes: Array(UnsafeRawBufferPointer(rebasing: bytes))).jsonUTF8Bytes(options: options)
    }

    /// Begins a member of the innermost object, or the next element of its array.
    private mutating func begin(_ name: String, array: UInt32?) {
        if array != nil, objects.last?.array == array { return output += ",".utf8 }
        separate()
        output += "\"\(name)\":\(array == nil ? "" : "[")".utf8
        objects[objects.count - 1].array = array
    }

    private mutating func separate() {
        if objects[objects.count - 1].array.take() != nil { output += "]".utf8 }
        if !exchange(&objects[objects.count - 1].isEmpty, with: false) { output += ",".utf8 }
    }

    private mutating func close() { output += (objects.removeLast().array == nil ? "}" : "]}").utf8 }
}
