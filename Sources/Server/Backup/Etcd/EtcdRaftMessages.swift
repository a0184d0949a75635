import FoundationEssentials
import MoonraftDisk
import MoonraftKVCodec

/// raftpb.ConfChange {2 type, 3 node_id, 4 context}.
struct EtcdConfChange {
    enum Kind: UInt64 { case addVoter, remove, update, addLearner }

    private(set) var kind = Kind.addVoter
    private(set) var id: UInt64 = 0
    /// The member as JSON.
    private(set) var context: [UInt8] = []

    init(_ data: [UInt8]) throws {
        try data.withUnsafeBytes { bytes in
            var reader = ProtoReader(bytes)
            while let tag = try reader.next() {
                switch tag.field {
                case 2: kind = Kind(rawValue: try reader.uint64(tag)) ?? .update
                case 3: id = try reader.uint64(tag)
                case 4: context = [UInt8](try reader.slice(tag))
                default: try reader.skip(tag)
                }
            }
        }
    }
}

/// The metadata of a file `member/snap/TERM-INDEX.snap`.
struct EtcdRaftSnapshot {
    let index: UInt64
    /// Voters and learners.
    private(set) var memberIDs: Set<UInt64> = []

    /// Nil if the directory has no such file, or if the newest cannot be read.
    init?(newestIn directory: String) {
        guard let name = (try? PosixDisk().list(directory))?.filter({ $0.hasSuffix(".snap") }).max(),
            let index = UInt64(name.dropLast(5).suffix(16), radix: 16),
            let data = try? Data(contentsOf: URL(fileURLWithPath: "\(directory)/\(name)"), options: .mappedIfSafe)
        else { return nil }
        self.index = index
        try? data.withUnsafeBytes { bytes in
            // snappb.Snapshot {2 raftpb.Snapshot {2 metadata {1 conf_state {1 voters*, 2 learners*}}}}
            var reader = ProtoReader(try [2, 2, 1].reduce(bytes, Self.field))
            var found: Set<UInt64> = []
            while let tag = try reader.next() {
                if tag.field <= 2 { found.insert(try reader.uint64(tag)) } else { try reader.skip(tag) }
            }
            memberIDs = found
        }
        if memberIDs.isEmpty { return nil }
    }

    private static func field(_ message: UnsafeRawBufferPointer, _ number: UInt32) throws -> UnsafeRawBufferPointer {
        var reader = ProtoReader(message)
        while let tag = try reader.next() {
            if tag.field == number { return try reader.slice(tag) }
            try reader.skip(tag)
        }
        return UnsafeRawBufferPointer(start: nil, count: 0)
    }
}
