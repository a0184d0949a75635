// Encodes and decodes generated messages, which only rare calls use.

import KVCodec
import RPC
import SwiftProtobuf
import Wire

/// The most bytes of a request of a generated type. The generated decoder is slow, it runs on an event loop, and some of
/// these calls need no user. Such requests hold only names, passwords, URLs and the keys of permissions.
let maxGeneratedRequestBytes = 64 << 10

/// Decodes a request of a generated type. Throws the same status as grpc-go, or `requestTooLarge` above `limit` bytes.
func decodeMessage<Message: SwiftProtobuf.Message>(
    _ message: UnsafeRawBufferPointer, limit: Int = maxGeneratedRequestBytes
) throws(RPCStatus) -> Message {
    guard message.count <= limit else { throw .requestTooLarge }
    do {
        return try Message(serializedBytes: [UInt8](message))
    } catch {
        throw RPCStatus(.internal, "grpc: error unmarshalling request: \(error)")
    }
}

/// Encodes a reply. Generated messages without required fields cannot fail to encode.
func encodeMessage(_ message: some SwiftProtobuf.Message) -> [UInt8] {
    guard let bytes: [UInt8] = try? message.serializedBytes() else {
        preconditionFailure("\(type(of: message)) cannot be encoded")
    }
    return bytes
}
