// Decodes messages of log entries and of the backend. Every decoding error becomes `malformed`.

import MoonraftKVCodec
import MoonraftWire
import SwiftProtobuf

/// Decodes a request from an entry. Any decoding error becomes `malformed`.
func decode<Request>(
    _ bytes: UnsafeRawBufferPointer,
    as initializer: (UnsafeRawBufferPointer) throws(DecodeError) -> Request
) throws(ApplyError) -> Request {
    do throws(DecodeError) {
        return try initializer(bytes)
    } catch {
        throw .malformed
    }
}

/// Calls `body` for every field of a message.
///
/// - Throws: `malformed` when the message or a field does not decode.
func readFields(
    _ bytes: UnsafeRawBufferPointer, _ body: (inout ProtoReader, ProtoTag) throws(DecodeError) -> Void
) throws(ApplyError) {
    do throws(DecodeError) {
        var reader = ProtoReader(bytes)
        while let tag = try reader.next() { try body(&reader, tag) }
    } catch {
        throw .malformed
    }
}

extension ProtoReader {
    /// Skips to the next occurrence of a `bytes` or message field; nil if there is none.
    mutating func nextSlice(ofField field: UInt32) throws(DecodeError) -> UnsafeRawBufferPointer? {
        while let tag = try next() {
            if tag.field == field { return try slice(tag) }
            try skip(tag)
        }
        return nil
    }

    /// A `string` field.
    mutating func text(_ tag: ProtoTag) throws(DecodeError) -> String {
        let bytes = try slice(tag)
        // Each write of a user carries a name, and `String(validating:)` looks up generic metadata.
        if bytes.allSatisfy({ $0 < 0x80 }) { return String(decoding: bytes, as: UTF8.self) }
        guard let text = String(validating: bytes, as: UTF8.self) else { throw .truncated }
        return text
    }
}

extension ByteWriter {
    /// The message that `write` produces.
    package static func encode(_ write: (inout ByteWriter) -> Void) -> [UInt8] {
        var writer = ByteWriter()
        write(&writer)
        return writer.bytes
    }
}

/// Reads integer fields 1 to 3 of a message. Missing fields are 0.
struct NumberFields {
    private var values: (Int64, Int64, Int64) = (0, 0, 0)

    /// - Throws: `malformed`.
    init(_ bytes: UnsafeRawBufferPointer) throws(ApplyError) {
        try readFields(bytes) { (reader, tag) throws(DecodeError) in
            switch tag.field {
            case 1: values.0 = try reader.int64(tag)
            case 2: values.1 = try reader.int64(tag)
            case 3: values.2 = try reader.int64(tag)
            default: try reader.skip(tag)
            }
        }
    }

    subscript(field: Int) -> Int64 {
        switch field {
        case 1: values.0
        case 2: values.1
        default: values.2
        }
    }
}

/// A value that is stored or sent as a generated message of `proto/`.
package protocol ProtobufRepresentable {
    associatedtype Proto: SwiftProtobuf.Message

    /// - Throws: `malformed` if the message describes no valid value.
    init(proto: Proto) throws(ApplyError)

    var proto: Proto { get }
}

extension ProtobufRepresentable {
    /// - Throws: `malformed`, also for text that is not UTF-8.
    package init(_ bytes: UnsafeRawBufferPointer) throws(ApplyError) {
        try self.init(proto: decodeProto(bytes))
    }

    package var encoded: [UInt8] { proto.encoded }
}

/// Decodes a generated message from a log entry or from the backend.
///
/// - Throws: `malformed`.
func decodeProto<Proto: SwiftProtobuf.Message>(_ bytes: UnsafeRawBufferPointer) throws(ApplyError) -> Proto {
    guard let message = try? Proto(decoding: bytes) else { throw .malformed }
    return message
}
