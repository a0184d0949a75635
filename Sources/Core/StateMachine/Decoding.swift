// Decodes messages of log entries and of the backend. Every decoding error becomes `malformed`.

import KVCodec

/// Decodes a request from an entry. Any decoding error becomes `malformed`.
@inline(__always)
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
    /// A `string` field.
    mutating func text(_ tag: ProtoTag) throws(DecodeError) -> String {
        guard let text = String(validating: try slice(tag), as: UTF8.self) else { throw .truncated }
        return text
    }
}
