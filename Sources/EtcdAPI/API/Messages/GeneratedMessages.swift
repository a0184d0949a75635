import MoonraftBase
import MoonraftKVCodec
import MoonraftWire
import SwiftProtobuf

/// Decodes a request of a generated type. Throws the same status as grpc-go.
package func decodeMessage<Message: SwiftProtobuf.Message>(_ message: UnsafeRawBufferPointer) throws(RPCStatus)
    -> Message
{
    do {
        return try Message(decoding: message)
    } catch {
        throw RPCStatus(.internal, "grpc: error unmarshalling request: \(error)")
    }
}

// The header of every response: {1 cluster_id, 2 member_id, 3 revision, 4 raft_term}.

/// Writes response headers.
struct ResponseHeader {
    let clusterID: UInt64
    let memberID: MemberID

    /// The maximum size of a header: tag, length, two ids, revision, term.
    static let maxSize = 2 + 4 * 11

    /// Appends field 1 of a response.
    func append(to writer: inout ByteWriter, revision: Int64, term: UInt64) {
        withEncoded(revision: revision, term: term) { writer.raw($0) }
    }

    /// Calls `body` with field 1 of a response.
    func withEncoded(revision: Int64, term: UInt64, _ body: (UnsafeRawBufferPointer) -> Void) {
        withUnsafeTemporaryAllocation(byteCount: Self.maxSize, alignment: 1) { buffer in
            guard let start = buffer.baseAddress else { return }
            var fields = RawCursor(start + 2)
            fields.int64(1, Int64(bitPattern: clusterID))
            fields.int64(2, Int64(bitPattern: memberID.rawValue))
            fields.int64(3, revision)
            fields.int64(4, Int64(bitPattern: term))
            let count = fields.pointer - start
            buffer[0] = 1 << 3 | 2
            buffer[1] = UInt8(count - 2)
            body(UnsafeRawBufferPointer(start: start, count: count))
        }
    }
}

// Decodes the messages of etcdserverpb.Lease, which contain only numbers.

/// Lease messages: fields 1 and 2, both numbers.
enum LeaseNumbers {
    static func decode(
        _ message: UnsafeRawBufferPointer
    ) throws(DecodeError) -> (Int64, Int64) {
        var result: (Int64, Int64) = (0, 0)
        var reader = ProtoReader(message)
        while let tag = try reader.next() {
            switch tag.field {
            case 1: result.0 = try reader.int64(tag)
            case 2: result.1 = try reader.int64(tag)
            default: try reader.skip(tag)
            }
        }
        return result
    }
}
