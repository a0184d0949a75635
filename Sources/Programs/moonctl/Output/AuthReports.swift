import FoundationEssentials
import MoonraftCommandKit
import MoonraftGoText
import MoonraftWire
import SwiftProtobuf

// Responses about users and roles.

extension Etcdserverpb_AuthStatusResponse: Report {
    package static var formats: Set<OutputFormat> { [.simple, .json, .protobuf] }

    package func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line("Authentication Status: \(enabled)")
        output.line("AuthRevision: \(authRevision)")
    }

    package func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject(header: hasHeader ? header : nil)
        object.ifTrue("enabled", enabled)
        object.unlessZero("authRevision", authRevision)
        return .object(object)
    }
}

/// A response that contains only a header.
protocol AuthChangeResponse: SwiftProtobuf.Message, Sendable {
    var header: Etcdserverpb_ResponseHeader { get }
    var hasHeader: Bool { get }
}

extension Etcdserverpb_AuthUserAddResponse: AuthChangeResponse {}
extension Etcdserverpb_AuthUserDeleteResponse: AuthChangeResponse {}
extension Etcdserverpb_AuthUserChangePasswordResponse: AuthChangeResponse {}
extension Etcdserverpb_AuthUserGrantRoleResponse: AuthChangeResponse {}
extension Etcdserverpb_AuthUserRevokeRoleResponse: AuthChangeResponse {}
extension Etcdserverpb_AuthRoleAddResponse: AuthChangeResponse {}
extension Etcdserverpb_AuthRoleDeleteResponse: AuthChangeResponse {}
extension Etcdserverpb_AuthRoleGrantPermissionResponse: AuthChangeResponse {}
extension Etcdserverpb_AuthRoleRevokePermissionResponse: AuthChangeResponse {}

/// A user or a role was changed.
struct AuthChangeReport<Response: AuthChangeResponse>: Report {
    /// For example "User alice created". Keys in it need not be valid UTF-8.
    let done: [UInt8]
    let response: Response

    func simple(_ output: inout Output, _ style: OutputStyle) { output.line(done) }

    func fields(_ output: inout Output) { output.fields(response.header) }

    func json(_ style: OutputStyle) -> JSONOutput {
        .object(JSONObject(header: response.hasHeader ? response.header : nil))
    }

    func protobuf() throws -> [UInt8] { try response.serializedBytes() }
}

extension Etcdserverpb_AuthUserListResponse: Report {
    package static var formats: Set<OutputFormat> { [.simple, .json, .protobuf] }

    package func simple(_ output: inout Output, _ style: OutputStyle) { for user in users { output.line(user) } }

    package func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject(header: hasHeader ? header : nil)
        object.unlessEmpty("users", users.map { .string($0) })
        return .object(object)
    }
}

/// The roles of a user.
struct UserReport: Report {
    static var formats: Set<OutputFormat> { [.simple, .json, .protobuf] }

    let name: String
    let response: Etcdserverpb_AuthUserGetResponse

    func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line("User: \(name)")
        output.line("Roles:" + response.roles.map { " " + $0 }.joined())
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject(header: response.hasHeader ? response.header : nil)
        object.unlessEmpty("roles", response.roles.map { .string($0) })
        return .object(object)
    }

    func protobuf() throws -> [UInt8] { try response.serializedBytes() }
}

extension Etcdserverpb_AuthRoleListResponse: Report {
    package func simple(_ output: inout Output, _ style: OutputStyle) { for role in roles { output.line(role) } }

    package func fields(_ output: inout Output) {
        output.fields(header)
        output.line("\"Roles\" :" + roles.map { " " + GoText.quote($0) }.joined())
    }

    package func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject(header: hasHeader ? header : nil)
        object.unlessEmpty("roles", roles.map { .string($0) })
        return .object(object)
    }
}

/// The permissions of a role.
struct RoleReport: Report {
    let name: String
    let response: Etcdserverpb_AuthRoleGetResponse

    func simple(_ output: inout Output, _ style: OutputStyle) {
        output.line("Role \(name)")
        for (title, type) in [("KV Read:", Authpb_Permission.TypeEnum.read), ("KV Write:", .write)] {
            output.line(title)
            // The role root may do everything without being granted it.
            if name == "root" && response.perm.isEmpty { output.line("\t[, <open ended>") }
            for permission in response.perm where [type, .readwrite].contains(permission.permType) {
                output.line([0x09] + PermissionSpan(permission).text)
            }
        }
    }

    func fields(_ output: inout Output) {
        output.fields(response.header)
        for permission in response.perm {
            output.line("\"PermType\" :  \(permission.permType.text)")
            output.line("\"Key\" : \(GoText.quote(permission.key))")
            output.line("\"RangeEnd\" : \(GoText.quote(permission.rangeEnd))")
        }
    }

    func json(_ style: OutputStyle) -> JSONOutput {
        var object = JSONObject(header: response.hasHeader ? response.header : nil)
        object.unlessEmpty(
            "perm",
            response.perm.map { permission in
                var item = JSONObject()
                item.unlessZero("permType", permission.permType.rawValue, permission.permType.text)
                item.unlessEmpty("key", permission.key)
                item.unlessEmpty("range_end", permission.rangeEnd)
                return .object(item)
            })
        return .object(object)
    }

    func protobuf() throws -> [UInt8] { try response.serializedBytes() }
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
