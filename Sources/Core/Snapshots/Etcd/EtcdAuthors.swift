// etcd's records have no room for authors, so a snapshot in its format has them in a bucket that etcd ignores. A record never
// changes, so they stay valid even if etcd has run on the file.
//
// The keys count the values. A value has many entries, in the order of the records:
//
//   main revision · sub-revision · length of the author · author        all numbers are varints

import MoonraftBolt
import MoonraftDisk
import MoonraftKVCodec
import MoonraftStorage

/// The authors in a file. They take about as much memory as the index of their records.
struct EtcdAuthors {
    static let bucket = "\(EtcdBuckets.ownMeta).authors"
    static let valueBytes = 32 << 10

    private let entries: [UInt8]
    private var position = 0

    static func append(_ author: UnsafeRawBufferPointer, of revision: RevisionKey, to value: inout ByteWriter) {
        for number in [revision.main, revision.sub, Int64(author.count)] { value.varint(UInt64(bitPattern: number)) }
        value.raw(author)
    }

    init(_ file: BoltFile) throws(BackendFileError) {
        var entries: [UInt8] = []
        try file.walk({ $0.elementsEqual(Self.bucket.utf8) }, begin: { _ in }, pair: { _, value in entries += value })
        self.entries = entries
    }

    /// The author of a record; empty if it has none. Ask in the order of the records.
    mutating func author(of revision: RevisionKey) -> [UInt8] {
        entries.withUnsafeBytes { entries in
            var reader = ProtoReader(UnsafeRawBufferPointer(rebasing: entries[position...]))
            while let main = try? reader.varint(), let sub = try? reader.varint(), let author = try? reader.block() {
                let place = (Int64(bitPattern: main), Int64(bitPattern: sub))
                if place > (revision.main, revision.sub) { break }
                position = entries.count - reader.remainingCount
                if place == (revision.main, revision.sub) { return Array(author) }
            }
            return []
        }
    }
}
