// A record of bucket `key` with its author:
//
//   2 · length of the author, a varint · author · a plain or compressed record
//
// No protobuf message begins with 2. Readers get the record alone, so hashes and responses stay equal to etcd's.

import MoonraftKVCodec

/// A stored record, taken apart.
struct AuthoredRecord {
    private static let tag: UInt8 = 2
    static var noAuthor: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: nil, count: 0) }

    /// Empty if it has none.
    let author: UnsafeRawBufferPointer
    let record: UnsafeRawBufferPointer

    init(author: UnsafeRawBufferPointer = noAuthor, record: UnsafeRawBufferPointer) {
        self.author = author
        self.record = record
    }

    /// A malformed one is taken as it is, so it fails as a message.
    @inline(__always) init(_ stored: UnsafeRawBufferPointer) {
        self.init(record: stored)
        guard stored.first == Self.tag else { return }
        var reader = ProtoReader(UnsafeRawBufferPointer(rebasing: stored[1...]))
        guard let author = try? reader.block() else { return }
        self.init(author: author, record: UnsafeRawBufferPointer(rebasing: stored.suffix(reader.remainingCount)))
    }

    var storedBytes: Int {
        author.isEmpty ? record.count : 1 &+ varintSize(UInt64(author.count)) &+ author.count &+ record.count
    }

    func write(to stored: UnsafeMutableRawBufferPointer) {
        guard let start = stored.baseAddress else { return }
        var cursor = RawCursor(start)
        if !author.isEmpty {
            cursor.byte(Self.tag)
            cursor.varint(UInt64(author.count))
            cursor.raw(author)
        }
        cursor.raw(record)
    }
}
