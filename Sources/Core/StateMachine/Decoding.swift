// Decodes messages of log entries and of the backend. Every decoding error becomes `malformed`.

import MoonraftKVCodec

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
