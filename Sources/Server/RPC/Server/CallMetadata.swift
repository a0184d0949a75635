import CNGHTTP2
import Text

/// The request headers of a call, without those that belong to HTTP/2 and gRPC.
///
/// Headers are decoded only when somebody reads them. Until then, the entries refer to nghttp2's memory. Read them on
/// the call's loop and before the call closes, because then they are removed. Names are lower case. Values are
/// arbitrary bytes.
package struct CallMetadata {
    fileprivate struct Field {
        let name: OpaquePointer
        let value: OpaquePointer
    }

    private var fields: [Field] = []
    /// The headers of a call that came another way than through nghttp2.
    private var carried: [(name: [UInt8], value: [UInt8])] = []

    init() {}

    /// - Parameter carried: names in lower case, and their values.
    init(carried: [(name: [UInt8], value: [UInt8])]) { self.carried = carried }

    package var isEmpty: Bool { fields.isEmpty && carried.isEmpty }
    package var count: Int { fields.count + carried.count }

    /// Calls `body` with the first value of `name`. The bytes are valid only inside.
    @inlinable @inline(__always) package func withValue<R>(
        _ name: StaticString, _ body: (UnsafeRawBufferPointer) throws -> R
    ) rethrows -> R? {
        if let value = receivedValue(name) { return try body(value) }
        return try carriedValue(name)?.withUnsafeBytes(body)
    }

    @usableFromInline func receivedValue(_ name: StaticString) -> UnsafeRawBufferPointer? {
        fields.first { rcbufBytes($0.name).equals(name) }.map { rcbufBytes($0.value) }
    }

    @usableFromInline func carriedValue(_ name: StaticString) -> [UInt8]? {
        carried.first { $0.name.withUnsafeBytes { $0.equals(name) } }?.value
    }

    /// Whether a header of that name was sent.
    package func contains(_ name: StaticString) -> Bool {
        withValue(name) { _ in true } ?? false
    }

    /// The first value of `name`.
    package func bytes(_ name: StaticString) -> [UInt8]? {
        withValue(name) { Array($0) }
    }

    /// The first value of `name` as text. Nil if there is none, or if it is not valid UTF-8.
    package func string(_ name: StaticString) -> String? {
        withValue(name) { String(validating: $0, as: UTF8.self) } ?? nil
    }

    /// The first value of a `-bin` header, decoded from Base64 with or without padding. Nil if there is none, or if it
    /// is malformed.
    package func binary(_ name: StaticString) -> [UInt8]? {
        withValue(name) { Base64.decode($0) } ?? nil
    }

    /// All values in the order they arrived.
    package func forEach(
        _ body: (_ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Void
    ) {
        for field in fields { body(rcbufBytes(field.name), rcbufBytes(field.value)) }
        for field in carried {
            field.name.withUnsafeBytes { name in field.value.withUnsafeBytes { body(name, $0) } }
        }
    }

    /// All names and values. Binary values stay encoded, and invalid UTF-8 is repaired.
    package var strings: [(name: String, value: String)] {
        var all: [(name: String, value: String)] = []
        all.reserveCapacity(count)
        forEach { all.append((String(decoding: $0, as: UTF8.self), String(decoding: $1, as: UTF8.self))) }
        return all
    }

    mutating func append(name: OpaquePointer, value: OpaquePointer) {
        nghttp2_rcbuf_incref(name)
        nghttp2_rcbuf_incref(value)
        fields.append(Field(name: name, value: value))
    }

    /// Releases the references. It must run on the loop, because their counts are not atomic.
    mutating func removeAll() {
        for field in fields {
            nghttp2_rcbuf_decref(field.name)
            nghttp2_rcbuf_decref(field.value)
        }
        fields.removeAll(keepingCapacity: fields.count <= 32)
        if !carried.isEmpty { carried = [] }
    }
}
