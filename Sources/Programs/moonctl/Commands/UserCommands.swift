import ArgumentParser
import Moonraft
import MoonraftCommandKit
import MoonraftWire

/// `user add | delete | get | list | passwd | grant-role | revoke-role`.
///
/// Passwords are read before anything else, so that with `--user` a script can pipe the new password first and then
/// its own, as to etcdctl.
struct UserCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "user", abstract: "User related commands.",
        subcommands: [Add.self, Delete.self, Get.self, GrantRole.self, List.self, Passwd.self, RevokeRole.self])

    /// Where a new password comes from.
    struct PasswordInput: ParsableArguments {
        @Flag(
            inversion: .prefixedNo, help: "Ask for the password twice, instead of reading one line of standard input.")
        var interactive = true

        func read(of user: String) throws(CommandError) -> String {
            if interactive { return try Terminal.askNewPassword(of: user) }
            let password = try Terminal.password(in: Terminal.readLine())
            if password.isEmpty { throw .badArguments("empty password") }
            return password
        }
    }

    struct Add: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "add", abstract: "Adds a new user.",
            discussion: """
                EXAMPLES:
                  # Asks for the password
                  moonctl user add alice
                  # A user who logs in with a certificate
                  moonctl user add web --no-password
                """)
        static let argumentCountError: String? = "user add command requires user name as its argument"

        @Argument(help: "The name of the user, or name:password.") var user: RawArgument
        @Option(help: "Supply the password from the command line.") var newUserPassword: String?
        @Flag(help: "Create a user without password (CN based auth only).") var noPassword = false
        @OptionGroup var input: PasswordInput
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let request = try newUser(
                user.text, hasPassword: !noPassword, password: newUserPassword ?? "", ask: input.read)
            try await change(
                .userAdd, request, Etcdserverpb_AuthUserAddResponse.self, "User \(request.name) created".utf8)
        }
    }

    /// The user that `argument` describes. Without a password in a flag, it may be `name:password`.
    static func newUser(
        _ argument: String, hasPassword: Bool, password: String,
        ask: (String) throws(CommandError) -> String
    ) throws(CommandError) -> Etcdserverpb_AuthUserAddRequest {
        var request = Etcdserverpb_AuthUserAddRequest()
        request.options.noPassword = !hasPassword
        request.name = argument
        if !hasPassword { return request }
        if !password.isEmpty {
            request.password = password
            return request
        }
        let parts = argument.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        if parts.count == 2 {
            if parts[0].isEmpty { throw .badArguments("empty user name is not allowed") }
            request.name = String(parts[0])
            request.password = String(parts[1])
        } else {
            request.password = try ask(argument)
        }
        return request
    }

    struct Passwd: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "passwd", abstract: "Changes the password of a user.",
            discussion: """
                EXAMPLES:
                  # Asks for the new password
                  moonctl user passwd alice
                """)
        static let isDangerous = true
        static let argumentCountError: String? = "user passwd command requires user name as its argument"

        @Argument(help: "The name of the user.") var user: RawArgument
        @OptionGroup var input: PasswordInput
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            var request = Etcdserverpb_AuthUserChangePasswordRequest()
            request.name = user.text
            request.password = try input.read(of: user.text)
            try await change(
                .userChangePassword, request, Etcdserverpb_AuthUserChangePasswordResponse.self, "Password updated".utf8)
        }
    }

    struct Delete: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete", abstract: "Deletes a user.",
            discussion: """
                EXAMPLES:
                  # A user
                  moonctl user delete alice
                """)
        static let isDangerous = true
        static let argumentCountError: String? = "user delete command requires user name as its argument"

        @Argument(help: "The name of the user.") var user: RawArgument
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            var request = Etcdserverpb_AuthUserDeleteRequest()
            request.name = user.text
            try await change(
                .userDelete, request, Etcdserverpb_AuthUserDeleteResponse.self, "User \(user.text) deleted".utf8)
        }
    }

    struct List: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Lists all users.",
            discussion: """
                EXAMPLES:
                  # All users
                  moonctl user list
                """)
        static let argumentCountError: String? = "user list command requires no arguments"

        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: Etcdserverpb_AuthUserListResponse.self)
            let response: Etcdserverpb_AuthUserListResponse = try await session.call(
                .userList, Etcdserverpb_AuthUserListRequest())
            try session.print(response)
        }
    }

    struct Get: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "get", abstract: "Gets detailed information of a user.",
            discussion: """
                EXAMPLES:
                  # The roles of a user
                  moonctl user get alice
                """)
        static let argumentCountError: String? = "user get command requires user name as its argument"

        @Argument(help: "The name of the user.") var user: RawArgument
        @Flag(help: "Show permissions of roles granted to the user.") var detail = false
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            var request = Etcdserverpb_AuthUserGetRequest()
            request.name = user.text
            let session = try Session(self, printing: detail ? RoleReport.self : UserReport.self)
            let response: Etcdserverpb_AuthUserGetResponse = try await session.call(.userGet, request)
            if !detail { return try session.print(UserReport(name: user.text, response: response)) }
            var roles: [RoleReport] = []
            for name in response.roles { roles.append(try await RoleCommands.role(name, session)) }
            session.line("User: \(user.text)")
            for role in roles {
                session.line("")
                try session.print(role)
            }
        }
    }

    struct GrantRole: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "grant-role", abstract: "Grants a role to a user.",
            discussion: """
                EXAMPLES:
                  # A role for a user
                  moonctl user grant-role alice config-reader
                """)
        static let argumentCountError: String? = "user grant command requires user name and role name as its argument"

        @Argument(help: "The name of the user.") var user: RawArgument
        @Argument(help: "The name of the role.") var role: RawArgument
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            var request = Etcdserverpb_AuthUserGrantRoleRequest()
            request.user = user.text
            request.role = role.text
            try await change(
                .userGrantRole, request, Etcdserverpb_AuthUserGrantRoleResponse.self,
                "Role \(role.text) is granted to user \(user.text)".utf8)
        }
    }

    struct RevokeRole: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "revoke-role", abstract: "Revokes a role from a user.",
            discussion: """
                EXAMPLES:
                  # Revoke a role
                  moonctl user revoke-role alice config-reader
                """)
        static let isDangerous = true
        static let argumentCountError: String? = "user revoke-role requires user name and role name as its argument"

        @Argument(help: "The name of the user.") var user: RawArgument
        @Argument(help: "The name of the role.") var role: RawArgument
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            var request = Etcdserverpb_AuthUserRevokeRoleRequest()
            request.name = user.text
            request.role = role.text
            try await change(
                .userRevokeRole, request, Etcdserverpb_AuthUserRevokeRoleResponse.self,
                "Role \(role.text) is revoked from user \(user.text)".utf8)
        }
    }
}
