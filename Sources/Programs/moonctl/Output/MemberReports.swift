import MoonraftBase
import MoonraftCommandKit
import MoonraftGoText
import MoonraftWire
import SwiftProtobuf

// Responses about members, their changes, and changes of the leader.

/// A member was added. The output says how to start it.
struct MemberAddReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .json, .protobuf] }

    let name: String
    let peerURLs: [String]
    let response: Etcdserverpb_MemberAddResponse

    func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line(
            "Member \(GoText.hex16(response.member.id)) added to cluster "
                + GoText.hex16(response.header.clusterID))
        output.line("")
        for line in Self.environment(
            name: name, id: response.member.id, peerURLs: peerURLs, members: response.members)
        {
            output.line(line)
        }
    }

    /// The environment variables for the new member's process.
    static func environment(
        name: String, id: UInt64, peerURLs: [String], members: [Etcdserverpb_Member]
    ) -> [String] {
        let pairs = members.flatMap { member in
            member.peerUrls.map { "\(member.id == id ? name : member.name)=\($0)" }
        }
        return [
            "ETCD_NAME=\(GoText.quote(name))",
            "ETCD_INITIAL_CLUSTER=\(GoText.quote(pairs.joined(separator: ",")))",
            "ETCD_INITIAL_ADVERTISE_PEER_URLS=\(GoText.quote(peerURLs.joined(separator: ",")))",
            "ETCD_INITIAL_CLUSTER_STATE=\"existing\"",
        ]
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject(header: response.hasHeader ? response.header : nil)
        if response.hasMember { object.set("member", response.member.json) }
        object.unlessEmpty("members", response.members.map(\.json))
        return .object(object)
    }

    func protobuf() throws -> [UInt8] { try response.serializedBytes() }
}

/// A member was removed, updated or promoted.
struct MemberChangeReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .json, .protobuf] }

    let id: UInt64
    /// For example "removed from".
    let what: String
    let header: Etcdserverpb_ResponseHeader
    let members: [Etcdserverpb_Member]
    let response: any SwiftProtobuf.Message

    func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line("Member \(GoText.hex16(id)) \(what) cluster \(GoText.hex16(header.clusterID))")
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject()
        object.set("header", header.json)
        object.unlessEmpty("members", members.map(\.json))
        return .object(object)
    }

    func protobuf() throws -> [UInt8] { try response.serializedBytes() }
}

/// Leadership has moved.
struct MoveLeaderReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .json, .protobuf] }

    let from: UInt64
    let to: UInt64
    let response: Etcdserverpb_MoveLeaderResponse

    func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line(
            "Leadership transferred from \(from.hexadecimal) to \(to.hexadecimal)")
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        .object(JSONObject(header: response.hasHeader ? response.header : nil))
    }

    func protobuf() throws -> [UInt8] { try response.serializedBytes() }
}

extension Etcdserverpb_MemberListResponse: Report {
    package static var formats: Set<OutputFormat> { [.simple, .fields, .json, .protobuf, .table] }

    package func fields(_ output: inout Output) {
        output.fields(header)
        for member in members {
            output.line("\"ID\" : \(member.id)")
            output.line("\"Name\" : \(GoText.quote(member.name))")
            for url in member.peerUrls { output.line("\"PeerURL\" : \(GoText.quote(url))") }
            for url in member.clientUrls { output.line("\"ClientURL\" : \(GoText.quote(url))") }
            output.line("\"IsLearner\" : \(member.isLearner)")
            output.line("")
        }
    }

    package func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject()
        if style.isHex {
            var head = JSONObject()
            head.set("cluster_id", .string(header.clusterID.hexadecimal))
            head.set("member_id", .string(header.memberID.hexadecimal))
            head.set("raft_term", .unsigned(header.raftTerm))
            object.set("header", .object(head))
        } else if hasHeader {
            object.set("header", header.json)
        }
        object.unlessEmpty("members", members.map { style.isHex ? $0.hexJSON : $0.json })
        return .object(object)
    }

    package func table() -> Table {
        var table = Table(
            headings: ["ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"])
        table.rows = members.map { member in
            [
                member.id.hexadecimal, member.name.isEmpty ? "unstarted" : "started",
                member.name, member.peerUrls.joined(separator: ","),
                member.clientUrls.joined(separator: ","), "\(member.isLearner)",
            ]
        }
        return table
    }
}

extension Etcdserverpb_Member {
    var json: JSONOutput {
        var object = JSONObject()
        object.unlessZero("ID", id: id)
        object.unlessEmpty("name", name)
        object.unlessEmpty("peerURLs", peerUrls.map { .string($0) })
        object.unlessEmpty("clientURLs", clientUrls.map { .string($0) })
        object.ifTrue("isLearner", isLearner)
        return .object(object)
    }

    /// With `--hex`, etcdctl spells one name differently.
    fileprivate var hexJSON: JSONOutput {
        var object = JSONObject()
        object.set("ID", .string(id.hexadecimal))
        object.set("name", .string(name))
        object.set("peerURLs", peerUrls.isEmpty ? .null : .array(peerUrls.map { .string($0) }))
        object.set("clientURLS", clientUrls.isEmpty ? .null : .array(clientUrls.map { .string($0) }))
        return .object(object)
    }
}
