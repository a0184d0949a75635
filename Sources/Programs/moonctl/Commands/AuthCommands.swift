import ArgumentParser
import Moonraft
import MoonraftCommandKit
import MoonraftWire
import SwiftProtobuf

/// `auth enable | disable | status | apply | whoami | can-i`.
struct AuthCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "auth", abstract: "Enables or disables authentication, and says who you are.",
        subcommands: [AuthApplyCommand.self, Disable.self, Enable.self, Status.self].merged(with: \.auth))

    struct Enable: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "enable", abstract: "Enables authentication.",
            discussion: """
                EXAMPLES:
                  # After `moonctl user add root`
                  moonctl auth enable
                """)
        static let isDangerous = true
        static let argumentCountError: String? = "auth enable command does not accept any arguments"

        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: nil)
            try await session.authenticate()
            do throws(CallError) {
                try await enable(session.channel)
            } catch {
                throw CommandError(.error, error.clientText)
            }
            session.line("Authentication Enabled")
        }
    }

    /// Enables authentication. If the user root does not have the role root yet, grants it first.
    private static func enable(_ client: ClusterChannel) async throws(CallError) {
        let request = Etcdserverpb_AuthEnableRequest()
        do throws(CallError) {
            let _: Etcdserverpb_AuthEnableResponse = try await client.call(.authEnable, request)
            return
        } catch {
            if error.reason != .rootRoleMissing { throw error }
        }
        do throws(CallError) {
            var role = Etcdserverpb_AuthRoleAddRequest()
            role.name = "root"
            let _: Etcdserverpb_AuthRoleAddResponse = try await client.call(.roleAdd, role)
        } catch {
            if error.reason != .alreadyExists { throw error }
        }
        var grant = Etcdserverpb_AuthUserGrantRoleRequest()
        grant.user = "root"
        grant.role = "root"
        let _: Etcdserverpb_AuthUserGrantRoleResponse = try await client.call(.userGrantRole, grant)
        let _: Etcdserverpb_AuthEnableResponse = try await client.call(.authEnable, request)
    }

    struct Disable: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "disable", abstract: "Disables authentication.",
            discussion: """
                EXAMPLES:
                  # Allow requests without a user again
                  moonctl --user=root auth disable
                """)
        static let isDangerous = true
        static let argumentCountError: String? = "auth disable command does not accept any arguments"

        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: nil)
            let _: Etcdserverpb_AuthDisableResponse = try await session.call(
                .authDisable, Etcdserverpb_AuthDisableRequest())
            session.line("Authentication Disabled")
        }
    }

    struct Status: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "status", abstract: "Returns authentication status.",
            discussion: """
                EXAMPLES:
                  # Whether calls need a user
                  moonctl auth status
                """)
        static let argumentCountError: String? = "auth status command does not accept any arguments"

        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: Etcdserverpb_AuthStatusResponse.self)
            let response: Etcdserverpb_AuthStatusResponse = try await session.call(
                .authStatus, Etcdserverpb_AuthStatusRequest())
            try session.print(response)
        }
    }
}

extension ClientCommand {
    /// Changes a user or a role, and prints what was done.
    func change<Response: AuthChangeResponse>(
        _ method: Method, _ request: some SwiftProtobuf.Message, _: Response.Type, _ done: some Sequence<UInt8>
    ) async throws(CommandError) {
        let session = try Session(self, printing: AuthChangeReport<Response>.self)
        let response: Response = try await session.call(method, request)
        try session.print(AuthChangeReport(done: Array(done), response: response))
    }
}
