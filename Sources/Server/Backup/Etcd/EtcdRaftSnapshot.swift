// A file `member/snap/TERM-INDEX.snap` of etcd:
//
//   snappb.Snapshot {1 CRC32C of field 2, 2 raftpb.Snapshot}
//   raftpb.Snapshot {1 store, 2 metadata {1 conf_state {1 voters*, 2 learners*}, 2 index}}
//
// The store is that of API version 2, as JSON. It is a tree of nodes with "Children" or a "Value". Below "Root" it has
// /0/members/ID/raftAttributes, /0/members/ID/attributes and /0/removed_members/ID. The values are JSON again.

import CMoonraftSupport
import FoundationEssentials
import MoonraftDisk
import MoonraftKVCodec
import MoonraftStateMachine
import MoonraftText

/// The members of an etcd cluster after one entry of its log. The default is the state before the first entry.
struct EtcdRaftSnapshot {
    var index: UInt64 = 0
    /// Raft's configuration.
    var voters: [UInt64] = []
    var learners: [UInt64] = []
    /// As the store describes them.
    var members: [Member] = []
    var removedIDs: [UInt64] = []

    /// Like etcd, it skips damaged files, and files that a crash has left before their database arrived.
    ///
    /// - Parameter applied: the last entry that is in the database.
    static func newest(in directory: String, upTo applied: UInt64) throws(DiskError) -> EtcdRaftSnapshot {
        for name in try PosixDisk().list(directory).sorted(by: >) where name.hasSuffix(".snap") {
            let data = try? Data(contentsOf: URL(fileURLWithPath: "\(directory)/\(name)"), options: .mappedIfSafe)
            if let found = try? data?.withUnsafeBytes(parse), found.index <= applied { return found }
        }
        return EtcdRaftSnapshot()
    }

    /// Nil if the checksum is wrong, or the store has no members.
    private static func parse(_ file: UnsafeRawBufferPointer) throws -> EtcdRaftSnapshot? {
        let body = try file.field(2)
        guard try EtcdLog.numbers(file)[1] == UInt64(moonraft_crc32c(0, body.baseAddress, body.count)) else {
            return nil
        }
        let metadata = try body.field(2)
        var snapshot = EtcdRaftSnapshot(index: try EtcdLog.numbers(metadata)[2] ?? 0)
        var reader = ProtoReader(try metadata.field(1))
        while let tag = try reader.next() {
            switch tag.field {
            case 1: snapshot.voters.append(try reader.uint64(tag))
            case 2: snapshot.learners.append(try reader.uint64(tag))
            default: try reader.skip(tag)
            }
        }
        let cluster = try JSONValue.parse([UInt8](body.field(1)), .lenient)["Root"]?["Children"]?["0"]?["Children"]
        snapshot.members = try children(of: cluster?["members"]).map { try member($0.id, $0.node) }
        snapshot.removedIDs = children(of: cluster?["removed_members"]).map(\.id)
        return snapshot.members.isEmpty ? nil : snapshot
    }

    private static func children(of directory: JSONValue?) -> [(id: UInt64, node: JSONValue)] {
        guard case .object(let pairs)? = directory?["Children"] else { return [] }
        return pairs.compactMap { pair in UInt64(pair.key, radix: 16).map { ($0, pair.value) } }
    }

    private static func member(_ id: UInt64, _ node: JSONValue) throws -> Member {
        func part(_ name: String) throws -> Member {
            let text = node["Children"]?[name]?["Value"]?.string ?? "{}"
            return Member(id, etcd: try JSONValue.parse(Array(text.utf8), .lenient))
        }
        var member = try part("raftAttributes")
        let published = try part("attributes")
        member.name = published.name
        member.clientURLs = published.clientURLs
        return member
    }
}
