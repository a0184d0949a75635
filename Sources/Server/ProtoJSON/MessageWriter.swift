// Turns the bytes of a protobuf message into JSON as etcd writes it: names as in the .proto files, 64-bit numbers as
// strings, bytes in Base64, nothing for zero.

import KVCodec
import Text

/// Writes messages as JSON.
package struct MessageWriter {
    private let schema: MessageSchema

    package init(_ schema: MessageSchema = .etcd) { self.schema = schema }

    /// Adds one message as a JSON object. The message comes from the server itself, so its nesting needs no limit beyond
    /// that of requests.
    package func write(
        _ message: UnsafeRawBufferPointer, _ type: MessageSchema.TypeID, to out: TextBuffer
    ) throws(DecodeError) {
        let layout = schema.messages[type.index]
        out.add(byte: UInt8(ascii: "{"))
        var reader = ProtoReader(message)
        /// The field of the list that is open.
        var list: UInt32 = 0
        var index = 0
        var isFirst = true
        while let tag = try reader.next() {
            guard let known = layout.index(numbered: tag.field, from: index) else {
                try reader.skip(tag)
                continue
            }
            index = known
            let field = layout.fields[index]
            if list != 0, list != tag.field {
                out.add(byte: UInt8(ascii: "]"))
                list = 0
            }
            if tag.wireType == 0 {
                let bits = try reader.varint()
                if bits == 0 && !field.isInOneof { continue }
                label(field, &isFirst, out)
                number(field.kind, bits, out)
                continue
            }
            let value = try reader.slice(tag)
            if field.isRepeated {
                if list == tag.field {
                    out.add(byte: UInt8(ascii: ","))
                } else {
                    label(field, &isFirst, out)
                    out.add(byte: UInt8(ascii: "["))
                    list = tag.field
                }
            } else {
                label(field, &isFirst, out)
            }
            switch field.kind {
            case .message(let type): try write(value, type, to: out)
            case .string: out.add(json: value.assumingMemoryBound(to: UInt8.self))
            case .bytes: out.add(base64: value)
            default: throw .wrongWireType(field: tag.field, wireType: tag.wireType)
            }
        }
        if list != 0 { out.add(byte: UInt8(ascii: "]")) }
        out.add(byte: UInt8(ascii: "}"))
    }

    @inline(__always)
    private func label(_ field: MessageSchema.Field, _ isFirst: inout Bool, _ out: TextBuffer) {
        if !isFirst { out.add(byte: UInt8(ascii: ",")) }
        isFirst = false
        out.add(field.label)
    }

    private func number(_ kind: MessageSchema.Kind, _ bits: UInt64, _ out: TextBuffer) {
        switch kind {
        case .bool: if bits == 0 { out.add("false") } else { out.add("true") }
        case .uint32: out.add(decimal: bits & 0xFFFF_FFFF)
        case .enumeration(let enumeration):
            let names = schema.enumerations[enumeration]
            if bits < UInt64(names.count) {
                out.add(byte: UInt8(ascii: "\""))
                out.add(names[Int(bits)])
                out.add(byte: UInt8(ascii: "\""))
            } else {
                out.add(decimal: Int64(bitPattern: bits))
            }
        default:
            out.add(byte: UInt8(ascii: "\""))
            if kind == .uint64 { out.add(decimal: bits) } else { out.add(decimal: Int64(bitPattern: bits)) }
            out.add(byte: UInt8(ascii: "\""))
        }
    }
}
