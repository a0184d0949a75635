// The entries of etcd's log that concern its members, and the JSON in which etcd describes a member.

import MoonraftKVCodec
import MoonraftStateMachine
import MoonraftText

/// raftpb.ConfChange {2 type, 3 node_id, 4 context}. The context is the member as JSON.
struct EtcdConfChange {
    enum Action: Equatable {
        case add(Member)
        case promote
        case update(peerURLs: [String])
        case remove
    }

    let id: UInt64
    let action: Action

    init(_ data: [UInt8]) throws {
        let fields = try data.withUnsafeBytes { try EtcdLog.numbers($0) }
        let context = try? JSONValue.parse(data.withUnsafeBytes { [UInt8](try $0.field(4)) }, .lenient)
        let id = fields[3] ?? 0
        let type = fields[2] ?? 0
        self.id = id
        switch (type, context.map { Member(id, etcd: $0) }) {
        case (0, _) where context?["isPromote"]?.boolean == true: action = .promote
        case (0, var member?), (3, var member?):
            member.isLearner = type == 3
            member.clientURLs = []
            action = .add(member)
        case (1, _): action = .remove
        case (2, let member?): action = .update(peerURLs: member.peerURLs)
        default:
            throw SnapshotError("the log of etcd has a change of member \(String(id, radix: 16)) that is malformed")
        }
    }
}

extension Member {
    /// Reads etcd's `membership.Member`, or a part of it. The id in the JSON is not used, because it is too long for a
    /// double.
    init(_ id: UInt64, etcd json: JSONValue) {
        self.init(
            id: id, name: json["name"]?.string ?? "", peerURLs: json["peerURLs"]?.items?.compactMap(\.string) ?? [],
            clientURLs: json["clientURLs"]?.items?.compactMap(\.string) ?? [],
            isLearner: json["isLearner"]?.boolean == true)
    }

    /// Reads the entry with which a member publishes its name and client URLs at each start. Nil for other entries.
    ///
    /// Up to etcd 3.5 it is a request of API version 2: {2 "PUT", 3 "/0/members/ID/attributes", 4 JSON}. Later it is field
    /// 1301 of an InternalRaftRequest: {1 member_ID, 2 {1 name, 2 client_urls*}}.
    static func published(inEtcd entry: [UInt8]) -> Member? {
        try? entry.withUnsafeBytes { bytes -> Member? in
            if try bytes.field(2).elementsEqual("PUT".utf8) {
                let path = String(decoding: try bytes.field(3), as: UTF8.self).split(separator: "/")
                guard path.count == 4, path[0] == "0", path[1] == "members", path[3] == "attributes",
                    let id = UInt64(path[2], radix: 16), id != 0
                else { return nil }
                return Member(id, etcd: try JSONValue.parse([UInt8](bytes.field(4)), .lenient))
            }
            let request = try bytes.field(1301)
            guard let id = try EtcdLog.numbers(request)[1], id != 0 else { return nil }
            var member = Member(id: id, name: "", peerURLs: [], clientURLs: [])
            var reader = ProtoReader(try request.field(2))
            while let tag = try reader.next() {
                switch tag.field {
                case 1: member.name = String(decoding: try reader.slice(tag), as: UTF8.self)
                case 2: member.clientURLs.append(String(decoding: try reader.slice(tag), as: UTF8.self))
                default: try reader.skip(tag)
                }
            }
            return member
        }
    }
}

extension UnsafeRawBufferPointer {
    /// The bytes of a field of this protobuf message; empty if it has none.
    func field(_ number: UInt32) throws(DecodeError) -> UnsafeRawBufferPointer {
        var reader = ProtoReader(self)
        while let tag = try reader.next() {
            if tag.field == number { return try reader.slice(tag) }
            try reader.skip(tag)
        }
        return UnsafeRawBufferPointer(start: nil, count: 0)
    }
}
