import FoundationEssentials
import MoonraftWire
import SwiftProtobuf

// Responses about users and roles.

extension Etcdserverpb_AuthStatusResponse: Report {
    static var formats: Set<OutputFormat> { [.simple, .json, .protobuf] }

    func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line("Authentication Status: \(enabled)")
        output.line("AuthRevision: \(authRevision)")
    }

    func json(_ style: OutputStyle) -> JSONValue {
        var object = JSONObject()
        if hasHeader { object.set("header", header.json) }
        object.ifTrue("enabled", enabled)
        object.unlessZero("authRevision", authRevision)
        return .object(object)
    }
}

/// A response that contains only a header.
protocol AuthChangeReply: SwiftProtobuf.Message, Sendable {
    var header: Etcdserverpb_ResponseHeader { get }
    var hasHeader: Bool { get }
}

extension Etcdserverpb_AuthUserAddResponse: AuthChangeReply {}
extension Etcdserverpb_AuthUserDeleteResponse: AuthChangeReply {}
extension Etcdserverpb_AuthUserChangePasswordResponse: AuthChangeReply {}
extension Etcdserverpb_AuthUserGrantRoleResponse: AuthChangeReply {}
extension Etcdserverpb_AuthUserRevokeRoleResponse: AuthChangeReply {}
extension Etcdserverpb_AuthRoleAddResponse: AuthChangeReply {}
extension Etcdserverpb_AuthRoleDeleteResponse: AuthChangeReply {}
extension Etcdserverpb_AuthRoleGrantPermissionResponse: AuthChangeReply {}
extension Etcdserverpb_AuthRoleRevokePermissionResponse: AuthChangeReply {}

/// A user or a role was changed.
struct AuthChangeReport<Reply: AuthChangeReply>: Report {
    /// For example "User alice created". Keys in it need not be valid UTF-8.
    let done: [UInt8]
    let reply: Reply

    func simple(_ output: inout Output, _ style: OutputStyle) { output.line(done) }

    func fields(_ output: inout Output) { output.fields(reply.header) }

    func json(_ style: OutputStyle) -> JSONValue {
        var object = JSONObject()
        if reply.hasHeader { object.set("header", reply.header.json) }
        return .object(object)
    }

    func protobuf() throws -> [UInt8] { try reply.serializedBytes() }
}

extension Etcdserverpb_AuthUserListResponse: Report {
    static var formats: Set<OutputFormat> { [.simple, .json, .protobuf] }

    func simple(_ output: inout Output, _ style: OutputStyle) { for user in users { output.line(user) } }

    func json(_ style: OutputStyle) -> JSONValue {
        var object = JSONObject()
        if hasHeader { object.set("header", header.json) }
        object.unlessEmpty("users", users.map { .string($0) })
        return .object(object)
    }
}

/// The roles of a user.
struct UserReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .json, .protobuf] }

    let name: String
    let reply: Etcdserverpb_AuthUserGetResponse

    func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line("User: \(name)")
        output.line("Roles:" + reply.roles.map { " " + $0 }.joined())
    }

    func json(_ style: OutputStyle) -> JSONValue {
        var object = JSONObject()
        if reply.hasHeader { object.set("header", reply.header.json) }
        object.unlessEmpty("roles", reply.roles.map { .string($0) })
        return .object(object)
    }

    func protobuf() throws -> [UInt8] { try reply.serializedBytes() }
}

extension Etcdserverpb_AuthRoleListResponse: Report {
    func simple(_ output: inout Output, _ style: OutputStyle) { for role in roles { output.line(role) } }

    func fields(_ output: inout Output) {
        output.fields(header)
        output.line("\"Roles\" :" + roles.map { " " + GoText.quote($0) }.joined())
    }

    func json(_ style: OutputStyle) -> JSONValue {
        var object = JSONObject()
        if hasHeader { object.set("header", header.json) }
        object.unlessEmpty("roles", roles.map { .string($0) })
        return .object(object)
    }
}

/// The permissions of a role.
struct RoleReport: Report {
    let name: String
    let reply: Etcdserverpb_AuthRoleGetResponse

    func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line("Role \(name)")
        for (title, type) in [("KV Read:", Authpb_Permission.TypeEnum.read), ("KV Write:", .write)] {
            output.line(title)
            // The role root may do everything without being granted it.
            if name == "root" && reply.perm.isEmpty { output.line("\t[, <open ended>") }
            for permission in reply.perm where [type, .readwrite].contains(permission.permType) {
                output.line([0x09] + PermissionSpan(permission).text)
            }
        }
    }

    func fields(_ output: inout Output) {
        output.fields(reply.header)
        for permission in reply.perm {
            output.line("\"PermType\" :  \(permission.permType.text)")
            output.line("\"Key\" : \(GoText.quote(permission.key))")
            output.line("\"RangeEnd\" : \(GoText.quote(permission.rangeEnd))")
        }
    }

    func json(_ style: OutputStyle) -> JSONValue {
        var object = JSONObject()
        if reply.hasHeader { object.set("header", reply.header.json) }
        object.unlessEmpty(
            "perm",
            reply.perm.map { permission in
                var item = JSONObject()
                item.unlessZero("permType", permission.permType.rawValue, permission.permType.text)
                item.unlessEmpty("key", permission.key)
                item.unlessEmpty("range_end", permission.rangeEnd)
                return .object(item)
            })
        return .object(object)
    }

    func protobuf() throws -> [UInt8] { try reply.serializedBytes() }
}

extension Authpb_Permission.TypeEnum {
    var text: String {
        switch self {
        case .read: "READ"
        case .write: "WRITE"
        case .readwrite: "READWRITE"
        case .UNRECOGNIZED(let number): "\(number)"
        }
    }
}
