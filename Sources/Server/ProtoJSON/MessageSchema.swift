// What must be known of a protobuf message to write it as JSON and to read it from there.

/// The messages of etcd's API. Built once and never freed, so that fields are plain values without reference counts.
package final class MessageSchema: @unchecked Sendable {
    // Unchecked: nothing is changed after `init`.

    /// A message by its place in ``messages``.
    package struct TypeID: Equatable, Sendable {
        let index: Int
    }

    enum Kind: Equatable {
        case bool, int64, uint64, uint32, string, bytes
        case enumeration(Int)
        case message(TypeID)
    }

    struct Field {
        let number: UInt32
        let kind: Kind
        let isRepeated: Bool
        let isInOneof: Bool
        /// `range_end`
        let name: UnsafeRawBufferPointer
        /// `rangeEnd`
        let camelName: UnsafeRawBufferPointer
        /// `"range_end":`
        let label: UnsafeRawBufferPointer
    }

    struct Message {
        let fields: UnsafeBufferPointer<Field>

        @inline(__always)
        func index(named name: UnsafeRawBufferPointer) -> Int? {
            fields.firstIndex { $0.name.hasSameBytes(name) || $0.camelName.hasSameBytes(name) }
        }

        /// - Parameter start: where to look first. Fields come in the order of their numbers.
        @inline(__always)
        func index(numbered number: UInt32, from start: Int) -> Int? {
            var index = start
            while index < fields.count {
                if fields[index].number == number { return index }
                index &+= 1
            }
            return start == 0 ? nil : fields.firstIndex { $0.number == number }
        }
    }

    let messages: [Message]
    /// The names of each enumeration's values, by number.
    let enumerations: [[[UInt8]]]
    private let ids: [String: Int]

    package static let etcd = MessageSchema(text)

    /// The message of that name, without its package.
    package subscript(_ name: String) -> TypeID? { ids[name].map { TypeID(index: $0) } }

    init(_ text: String) {
        var lines: [String] = []
        for line in text.split(separator: "\n") {
            if line.hasPrefix(" "), let last = lines.popLast() {
                lines.append(last + line.drop { $0 == " " }.withSpace)
            } else {
                lines.append(String(line))
            }
        }
        let words = lines.map { $0.split(separator: " ").map(String.init) }
        let enumerations = words.filter { $0[0] == "enum" }
        let messages = words.filter { $0[0] != "enum" }
        let enumerationIDs = Dictionary(
            uniqueKeysWithValues: enumerations.enumerated().map { ($0.element[1], $0.offset) })
        let ids = Dictionary(uniqueKeysWithValues: messages.enumerated().map { ($0.element[0], $0.offset) })
        self.ids = ids
        self.enumerations = enumerations.map { $0.dropFirst(2).map { Array($0.utf8) } }
        self.messages = messages.map { words in
            let fields = words.dropFirst().map { Self.field($0, enumerationIDs, ids) }
            let stored = UnsafeMutableBufferPointer<Field>.allocate(capacity: fields.count)
            _ = stored.initialize(from: fields)
            return Message(fields: UnsafeBufferPointer(stored))
        }
    }

    private static func field(_ text: String, _ enumerations: [String: Int], _ messages: [String: Int]) -> Field {
        let parts = text.split { $0 == ":" || $0 == "=" }
        guard parts.count == 3, let number = UInt32(parts[2]) else { preconditionFailure("schema: \(text)") }
        let type = String(parts[1].prefix { $0 != "*" && $0 != "?" })
        let kind: Kind
        switch type {
        case "bool": kind = .bool
        case "int64": kind = .int64
        case "uint64": kind = .uint64
        case "uint32": kind = .uint32
        case "string": kind = .string
        case "bytes": kind = .bytes
        default:
            if let enumeration = enumerations[type] {
                kind = .enumeration(enumeration)
            } else if let message = messages[type] {
                kind = .message(TypeID(index: message))
            } else {
                preconditionFailure("schema: \(text)")
            }
        }
        let name = String(parts[0])
        return Field(
            number: number, kind: kind, isRepeated: parts[1].hasSuffix("*"), isInOneof: parts[1].hasSuffix("?"),
            name: keep(name), camelName: keep(camelCase(name)), label: keep("\"\(name)\":"))
    }

    /// The name in JSON that protobuf gives a field: `range_end` is `rangeEnd`.
    static func camelCase(_ name: String) -> String {
        let words = name.split(separator: "_", omittingEmptySubsequences: false)
        return words.dropFirst().reduce(String(words[0])) { $0 + $1.prefix(1).uppercased() + $1.dropFirst() }
    }

    private static func keep(_ text: String) -> UnsafeRawBufferPointer {
        let bytes = UnsafeMutableBufferPointer<UInt8>.allocate(capacity: text.utf8.count)
        _ = bytes.initialize(from: text.utf8)
        return UnsafeRawBufferPointer(bytes)
    }
}

extension Substring {
    fileprivate var withSpace: String { " " + self }
}
