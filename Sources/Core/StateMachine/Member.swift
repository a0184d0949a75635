import MoonraftKVCodec

/// A member: etcdserverpb.Member {1 ID, 2 name, 3 peerURLs*, 4 clientURLs*, 5 isLearner}.
package struct Member: Hashable, Sendable {
    package var id: UInt64
    package var name: String
    package var peerURLs: [String]
    package var clientURLs: [String]
    package var isLearner: Bool

    package init(
        id: UInt64, name: String, peerURLs: [String], clientURLs: [String], isLearner: Bool = false
    ) {
        self.id = id
        self.name = name
        self.peerURLs = peerURLs
        self.clientURLs = clientURLs
        self.isLearner = isLearner
    }

    /// Reads a Member message.
    ///
    /// - Throws: `malformed` also for id 0 and for text that is not UTF-8.
    package init(_ bytes: UnsafeRawBufferPointer) throws(ApplyError) {
        self.init(id: 0, name: "", peerURLs: [], clientURLs: [])
        try readFields(bytes) { (reader, tag) throws(DecodeError) in
            switch tag.field {
            case 1: id = try reader.uint64(tag)
            case 2: name = try reader.text(tag)
            case 3: peerURLs.append(try reader.text(tag))
            case 4: clientURLs.append(try reader.text(tag))
            case 5: isLearner = try reader.bool(tag)
            default: try reader.skip(tag)
            }
        }
        if id == 0 { throw .malformed }
    }

    /// Writes a Member message. It is also the value in bucket `members`.
    package func encode(into writer: inout ByteWriter) {
        writer.uint64(1, id)
        writer.string(2, name)
        for url in peerURLs { writer.string(3, url) }
        for url in clientURLs { writer.string(4, url) }
        writer.bool(5, isLearner)
    }
}
