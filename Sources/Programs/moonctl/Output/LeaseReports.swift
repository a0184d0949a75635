import MoonraftCommandKit
import MoonraftGoText
import MoonraftWire
import SwiftProtobuf

// Responses of the lease service. As in the Go client, their JSON contains the header's members next to their own.
// Their protobuf output is the server's message.

extension Etcdserverpb_LeaseGrantResponse: Report {
    package func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line("lease \(GoText.leaseID(id)) granted with TTL(\(ttl)s)")
    }

    package func fields(_ output: inout Output) {
        output.fields(header)
        output.line("\"ID\" : \(id)")
        output.line("\"TTL\" : \(ttl)")
    }

    package func json(_ style: OutputStyle) -> JSONOutput {
        var object = header.members
        object.set("ID", .lease(id))
        object.set("TTL", .integer(ttl))
        object.set("Error", .string(error))
        return .object(object)
    }
}

/// The output names the revoked lease, but the server's response does not contain it.
struct LeaseRevokeReport: Report {
    let id: Int64
    let response: Etcdserverpb_LeaseRevokeResponse

    func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line("lease \(GoText.leaseID(id)) revoked")
    }

    func fields(_ output: inout Output) { output.fields(response.header) }

    func json(_ style: OutputStyle) -> JSONOutput {
        .object(JSONObject(header: response.hasHeader ? response.header : nil))
    }

    func protobuf() throws -> [UInt8] { try response.serializedBytes() }
}

extension Etcdserverpb_LeaseKeepAliveResponse: Report {
    package func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line("lease \(GoText.leaseID(id)) keepalived with TTL(\(ttl))")
    }

    package func fields(_ output: inout Output) {
        output.fields(header)
        output.line("\"ID\" : \(id)")
        output.line("\"TTL\" : \(ttl)")
    }

    package func json(_ style: OutputStyle) -> JSONOutput {
        var object = header.members
        object.set("ID", .lease(id))
        object.set("TTL", .integer(ttl))
        return .object(object)
    }
}

/// The remaining time of a lease, and its keys if requested.
struct LeaseTimeReport: Report {
    let response: Etcdserverpb_LeaseTimeToLiveResponse
    let showsKeys: Bool

    func simple(_ output: inout Output, _ style: OutputStyle) {
        let name = "lease \(GoText.leaseID(response.id))"
        if response.grantedTtl == 0, response.ttl == -1 {
            output.line("\(name) already expired")
            return
        }
        output.text("\(name) granted with TTL(\(response.grantedTtl)s), remaining(\(response.ttl)s)")
        if showsKeys {
            output.text(", attached keys([")
            output.raw(response.keys.joined(separator: [0x20]))
            output.text("])")
        }
        output.line("")
    }

    func fields(_ output: inout Output) {
        output.fields(response.header)
        output.line("\"ID\" : \(response.id)")
        output.line("\"TTL\" : \(response.ttl)")
        output.line("\"GrantedTTL\" : \(response.grantedTtl)")
        for key in response.keys { output.line("\"Key\" : \(GoText.quote(key))") }
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        var object = response.header.members
        object.set("id", .lease(response.id))
        object.set("ttl", .integer(response.ttl))
        object.set("granted-ttl", .integer(response.grantedTtl))
        object.set("keys", response.keys.isEmpty ? .null : .array(response.keys.map { .bytes($0) }))
        return .object(object)
    }

    func protobuf() throws -> [UInt8] { try response.serializedBytes() }
}

extension Etcdserverpb_LeaseLeasesResponse: Report {
    package func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line("found \(leases.count) leases")
        for lease in leases { output.line(GoText.leaseID(lease.id)) }
    }

    package func fields(_ output: inout Output) {
        output.fields(header)
        for lease in leases { output.line("\"ID\" : \(lease.id)") }
    }

    package func json(_ style: OutputStyle) -> JSONOutput {
        var object = header.members
        object.set(
            "leases",
            .array(
                leases.map { lease in
                    var item = JSONObject()
                    item.set("id", .lease(lease.id))
                    return .object(item)
                }))
        return .object(object)
    }
}
