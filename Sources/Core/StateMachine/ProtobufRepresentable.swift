import MoonraftWire
import SwiftProtobuf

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
