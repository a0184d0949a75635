import NIOCore
import SwiftProtobuf

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

extension SwiftProtobuf.Message {
    package func encoded() throws(CallError) -> ByteBuffer {
        do {
            return ByteBuffer(bytes: try serializedBytes() as [UInt8])
        } catch {
            throw CallError(.invalidArgument, "the request cannot be encoded: \(error)", origin: .unsent)
        }
    }

    package init(decoding buffer: ByteBuffer) throws(CallError) {
        do {
            try self.init(serializedBytes: buffer.readableBytesSpan)
        } catch {
            throw CallError(.internal, "the response cannot be decoded: \(error)")
        }
    }
}

/// Warnings of plugins are encoded like the messages of gRPC.
func percentDecoded(_ text: String) -> String {
    var components = URLComponents(string: "#" + text.replacing(" ", with: "%20").replacing("#", with: "%23"))
    return components.take()?.fragment ?? text
}

func readFile(_ path: String) throws -> [UInt8] {
    do {
        return Array(try Data(contentsOf: URL(filePath: path)))
    } catch let error as CocoaError {
        throw ConnectError(
            error.code == .fileReadNoSuchFile
                ? "No such file or directory" : error.code == .fileReadNoPermission ? "Permission denied" : "\(error)")
    }
}
