// Encodes and decodes generated messages, which only rare calls use.

import MoonraftRPC
import SwiftProtobuf

/// Decodes a request of a generated type. Throws the same status as grpc-go.
func decodeMessage<Message: SwiftProtobuf.Message>(_ message: UnsafeRawBufferPointer) throws(RPCStatus) -> Message {
    do {
        return try Message(serializedBytes: [UInt8](message))
    } catch {
        throw RPCStatus(.internal, "grpc: error unmarshalling request: \(error)")
    }
}

/// Encodes a response. Generated messages without required fields cannot fail to encode.
func encodeMessage(_ message: some SwiftProtobuf.Message) -> [UInt8] {
    guard let bytes: [UInt8] = try? message.serializedBytes() else {
        preconditionFailure("\(type(of: message)) cannot be encoded")
    }
    return bytes
}
