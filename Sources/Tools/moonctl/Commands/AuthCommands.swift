import RPC
import SwiftProtobuf
import Wire

/// `auth enable | disable | status`.
enum AuthCommands {
    static let group = Command(
        name: "auth", usage: "auth <enable or disable>", summary: "Enable or disable authentication",
        subcommands: [disable, enable, status])

    private static let enable = Command(
        name: "enable", usage: "enable", summary: "Enables authentication", isDangerous: true
    ) { invocation throws(CommandError) in
        let session = try begin(invocation, printing: nil)
        try await session.authenticate()
        do throws(RPCStatus) {
            try await Self.enable(session.client)
        } catch {
            session.explain(session.client)
            throw CommandError(.error, error.clientText)
        }
        session.line("Authentication Enabled")
    }

    /// Enables authentication. If the user root does not have the role root yet, grants it first.
    private static func enable(_ client: ClusterClient) async throws(RPCStatus) {
        let request = Etcdserverpb_AuthEnableRequest()
        do throws(RPCStatus) {
            let _: Etcdserverpb_AuthEnableResponse = try await client.call(.authEnable, request)
            return
        } catch {
            if error.message != "etcdserver: root user does not have root role" { throw error }
        }
        do throws(RPCStatus) {
            var role = Etcdserverpb_AuthRoleAddRequest()
            role.name = "root"
            let _: Etcdserverpb_AuthRoleAddResponse = try await client.call(.roleAdd, role)
        } catch {
            if error.message != "etcdserver: role name already exists" { throw error }
        }
        var grant = Etcdserverpb_AuthUserGrantRoleRequest()
        grant.user = "root"
        grant.role = "root"
        let _: Etcdserverpb_AuthUserGrantRoleResponse = try await client.call(.userGrantRole, grant)
        let _: Etcdserverpb_AuthEnableResponse = try await client.call(.authEnable, request)
    }

    private static let disable = Command(
        name: "disable", usage: "disable", summary: "Disables authentication", isDangerous: true
    ) { invocation throws(CommandError) in
        let session = try begin(invocation, printing: nil)
        let _: Etcdserverpb_AuthDisableResponse = try await session.call(
            .authDisable, Etcdserverpb_AuthDisableRequest())
        session.line("Authentication Disabled")
    }

    private static let status = Command(
        name: "status", usage: "status", summary: "Returns authentication status"
    ) { invocation throws(CommandError) in
        let session = try begin(invocation, printing: Etcdserverpb_AuthStatusResponse.self)
        let reply: Etcdserverpb_AuthStatusResponse = try await session.call(
            .authStatus, Etcdserverpb_AuthStatusRequest())
        try session.print(reply)
    }

    private static func begin(
        _ invocation: Invocation, printing report: (any Report.Type)?
    ) throws(CommandError) -> Session {
        if !invocation.arguments.isEmpty {
            throw .badArguments("auth \(invocation.command.name) command does not accept any arguments")
        }
        return try Session(invocation, printing: report)
    }
}

extension Invocation {
    /// The arguments as names of users and roles, which are texts. `message` says how many there must be.
    func names(_ count: Int, orFail message: String) throws(CommandError) -> [String] {
        guard arguments.count == count else { throw .badArguments(message) }
        return arguments.map { String(decoding: $0, as: UTF8.self) }
    }

    /// Changes a user or a role, and prints what was done.
    func change<Reply: AuthChangeReply>(
        _ method: Method, _ request: some SwiftProtobuf.Message, _: Reply.Type, _ done: some Sequence<UInt8>
    ) async throws(CommandError) {
        let session = try Session(self, printing: AuthChangeReport<Reply>.self)
        let reply: Reply = try await session.call(method, request)
        try session.print(AuthChangeReport(done: Array(done), reply: reply))
    }
}
