// The header of every response: {1 cluster_id, 2 member_id, 3 revision, 4 raft_term}.

import MoonraftKVCodec

/// Writes response headers.
struct ResponseHeader {
    let clusterID: UInt64
    let memberID: UInt64

    /// The maximum size of a header: tag, length, two ids, revision, term.
    static let maximumSize = 2 + 4 * 11

    /// Appends field 1 of a response.
    func append(to writer: inout ByteWriter, revision: Int64, term: UInt64) {
        writer.nested(1) { header in
            header.uint64(1, clusterID)
            header.uint64(2, memberID)
            header.int64(3, revision)
            header.uint64(4, term)
        }
    }

    /// A whole response: the header, then the fields in `body`.
    func response(revision: Int64, term: UInt64, body: [UInt8]) -> [UInt8] {
        var writer = ByteWriter(capacity: Self.maximumSize + body.count)
        append(to: &writer, revision: revision, term: term)
        writer.raw(body)
        return writer.bytes
    }
}
