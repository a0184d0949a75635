// Turns JSON into the bytes of a protobuf message, in one pass. As in etcd 3.7, unknown fields and unknown names of
// enumerations are ignored, and Base64 may have either alphabet and no padding.

import KVCodec
import Text

/// Reads the messages in the body of a request. A body may hold several JSON values, one after the other.
package struct MessageReader {
    private let schema: MessageSchema
    private var scanner: JSONScanner
    private var valueStart = 0
    private var isFirst = true
    private var out: ByteWriter

    package init(_ body: UnsafeRawBufferPointer, _ schema: MessageSchema = .etcd) {
        self.schema = schema
        scanner = JSONScanner(body)
        out = ByteWriter(capacity: 0)
    }

    /// Reads the next message.
    ///
    /// - Parameters:
    ///   - type: what it must be.
    ///   - prefix: the number of zeros before it.
    /// - Returns: nil at the end of the body.
    package mutating func next(_ type: MessageSchema.TypeID, prefix: Int = 0) throws(JSONProblem) -> [UInt8]? {
        scanner.skipSpace()
        if scanner.isAtEnd { return nil }
        valueStart = scanner.offset
        // Only the first message gets room for the whole body. Otherwise each of many short ones would.
        out = ByteWriter(capacity: prefix + 32 + (isFirst ? (scanner.bytes.count - valueStart) * 3 / 4 : 0))
        isFirst = false
        for _ in 0..<prefix { out.bytes.append(0) }
        do {
            try message(type, depth: 0)
        } catch {
            // As in Go, a mistake in the syntax comes before any other, wherever it is.
            if case .value = error {
                var again = JSONScanner(scanner.bytes, offset: valueStart)
                try again.skipValue()
            }
            throw error
        }
        defer { out = ByteWriter(capacity: 0) }
        return out.bytes
    }

    // MARK: Messages

    private mutating func message(_ type: MessageSchema.TypeID, depth: Int) throws(JSONProblem) {
        guard depth < JSONScanner.maximumDepth else { throw .syntax("exceeded max depth") }
        guard try scanner.peek() == UInt8(ascii: "{") else {
            let start = scanner.offset
            throw .value("proto: syntax error (line \(position(start))): unexpected token \(try token())")
        }
        guard try scanner.open(until: UInt8(ascii: "}")) else { return }
        let message = schema.messages[type.index]
        var seen: UInt64 = 0
        repeat {
            _ = try scanner.peek()
            let keyStart = scanner.offset
            let key = try scanner.key()
            guard let index = Self.index(key, message) else {
                try scanner.skipValue(depth: depth + 1)
                continue
            }
            let field = message.fields[index]
            if try scanner.peek() == UInt8(ascii: "n") {
                try scanner.literal("null")
                continue
            }
            // Bit 63 stands for the oneof of the message; no message has more than one, or that many fields.
            let bit = UInt64(1) << UInt64(index) | (field.isInOneof ? 1 << 63 : 0)
            if seen & bit != 0 { throw repeated(field, keyStart, isSame: seen & (1 << UInt64(index)) != 0) }
            seen |= bit
            try value(field, depth: depth + 1)
        } while try scanner.another(until: UInt8(ascii: "}"))
    }

    @inline(__always)
    private static func index(_ key: JSONScanner.RawString, _ message: MessageSchema.Message) -> Int? {
        if !key.hasEscapes { return message.index(named: key.bytes) }
        return key.unescaped.withUnsafeBytes { message.index(named: $0) }
    }

    private mutating func value(_ field: MessageSchema.Field, depth: Int) throws(JSONProblem) {
        guard field.isRepeated else { return try single(field, depth: depth) }
        guard try scanner.peek() == UInt8(ascii: "[") else {
            let start = scanner.offset
            throw .value("proto: syntax error (line \(position(start))): unexpected token \(try token())")
        }
        guard try scanner.open(until: UInt8(ascii: "]")) else { return }
        repeat { try single(field, depth: depth + 1) } while try scanner.another(until: UInt8(ascii: "]"))
    }

    private mutating func single(_ field: MessageSchema.Field, depth: Int) throws(JSONProblem) {
        let first = try scanner.peek()
        let start = scanner.offset
        // Zero is not written, except where its presence says something.
        let writesZero = field.isRepeated || field.isInOneof
        switch field.kind {
        case .message(let type):
            out.tag(field.number, 2)
            try nested { reader throws(JSONProblem) in try reader.message(type, depth: depth) }
        case .bytes:
            guard first == UInt8(ascii: "\"") else { throw try wrong(field, start) }
            let text = try scanner.string()
            if text.bytes.isEmpty && !writesZero { return }
            // As in etcd, the text may have line breaks. Many encoders add them, and JSON always escapes them.
            let isSound =
                text.hasEscapes
                ? text.unescaped.filter { $0 != 10 && $0 != 13 }.withUnsafeBytes { base64(field.number, $0) }
                : base64(field.number, text.bytes)
            if !isSound { throw try wrong(field, start) }
        case .string:
            guard first == UInt8(ascii: "\"") else { throw try wrong(field, start) }
            let text = try scanner.string().unescaped
            guard text.isUTF8 else {
                throw .value("proto: syntax error (line \(position(start))): invalid UTF-8 in string")
            }
            if !text.isEmpty || writesZero { out.message(field.number, text) }
        case .bool:
            guard first == UInt8(ascii: "t") || first == UInt8(ascii: "f") else { throw try wrong(field, start) }
            try scanner.literal(first == UInt8(ascii: "t") ? "true" : "false")
            if first == UInt8(ascii: "t") || writesZero { number(field, first == UInt8(ascii: "t") ? 1 : 0) }
        case .int64, .uint64, .uint32:
            let text = first == UInt8(ascii: "\"") ? try scanner.string().bytes : try numberToken(field, first, start)
            guard let integer = DecimalInteger(text), let bits = integer.bits(field.kind) else {
                throw try wrong(field, start)
            }
            if bits != 0 || writesZero { number(field, bits) }
        case .enumeration(let enumeration):
            try self.enumeration(field, enumeration, first, start, writesZero)
        }
    }

    private mutating func enumeration(
        _ field: MessageSchema.Field, _ enumeration: Int, _ first: UInt8, _ start: Int, _ writesZero: Bool
    ) throws(JSONProblem) {
        var value: UInt64
        if first == UInt8(ascii: "\"") {
            let name = try scanner.string().unescaped
            guard let known = schema.enumerations[enumeration].firstIndex(of: name) else { return }
            value = UInt64(known)
        } else {
            guard let integer = DecimalInteger(try numberToken(field, first, start)), let bits = integer.bits(.int64),
                let small = Int32(exactly: Int64(bitPattern: bits))
            else { throw try wrong(field, start) }
            value = UInt64(bitPattern: Int64(small))
        }
        if value != 0 || writesZero { number(field, value) }
    }

    private mutating func numberToken(
        _ field: MessageSchema.Field, _ first: UInt8, _ start: Int
    ) throws(JSONProblem) -> UnsafeRawBufferPointer {
        guard first == UInt8(ascii: "-") || first &- 0x30 < 10 else { throw try wrong(field, start) }
        return try scanner.number()
    }

    // MARK: Output

    @inline(__always)
    private mutating func number(_ field: MessageSchema.Field, _ bits: UInt64) {
        out.tag(field.number, 0)
        out.varint(bits)
    }

    /// Writes a length before what `body` writes.
    private mutating func nested(_ body: (inout Self) throws(JSONProblem) -> Void) throws(JSONProblem) {
        let start = out.count
        out.bytes.append(0)
        try body(&self)
        let length = out.count - start - 1
        if length < 0x80 {
            out.bytes[start] = UInt8(length)
        } else {
            var size = ByteWriter(capacity: 10)
            size.varint(UInt64(length))
            out.bytes.replaceSubrange(start...start, with: size.bytes)
        }
    }

    /// Writes the bytes that a Base64 text stands for. Returns false if it is none.
    private mutating func base64(_ number: UInt32, _ text: UnsafeRawBufferPointer) -> Bool {
        guard let count = Base64.decodedCount(text) else { return false }
        out.tag(number, 2)
        out.varint(UInt64(count))
        return Base64.decode(text, count: count, appendingTo: &out.bytes)
    }

    // MARK: Problems

    private func position(_ offset: Int) -> String { scanner.position(of: offset, from: valueStart) }

    /// The text of the value at the scanner's offset, as an error shows it.
    private mutating func token() throws(JSONProblem) -> String {
        let start = scanner.offset
        let first = try scanner.peek()
        if first == UInt8(ascii: "{") || first == UInt8(ascii: "[") { return String(Character(Unicode.Scalar(first))) }
        try scanner.skipValue()
        return String(decoding: scanner.bytes[start..<scanner.offset], as: UTF8.self).cut(to: 100)
    }

    @inline(never)
    private mutating func wrong(_ field: MessageSchema.Field, _ start: Int) throws(JSONProblem) -> JSONProblem {
        let kind: String
        switch field.kind {
        case .bool: kind = "bool"
        case .int64: kind = "int64"
        case .uint64: kind = "uint64"
        case .uint32: kind = "uint32"
        case .string: kind = "string"
        case .bytes: kind = "bytes"
        case .enumeration: kind = "enum"
        case .message: kind = "message"
        }
        scanner.offset = start
        let name = String(decoding: field.camelName, as: UTF8.self)
        return .value("proto: (line \(position(start))): invalid value for \(kind) field \(name): \(try token())")
    }

    @inline(never)
    private func repeated(_ field: MessageSchema.Field, _ start: Int, isSame: Bool) -> JSONProblem {
        let name = String(decoding: field.name, as: UTF8.self)
        let text =
            isSame ? "duplicate field \"\(name)\"" : "error parsing \"\(name)\", another field of its oneof is set"
        return .value("proto: (line \(position(start))): \(text)")
    }
}
