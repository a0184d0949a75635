import Wire

/// `user add | delete | get | list | passwd | grant-role | revoke-role`.
///
/// Passwords are read before anything else, so that with `--user` a script can pipe the new password first and then
/// its own, as to etcdctl.
enum UserCommands {
    static let group = Command(
        name: "user", usage: "user <subcommand>", summary: "User related commands",
        subcommands: [addition, removal, get, grantRole, list, password, revokeRole])

    private static let interactiveFlag = Flag(
        "interactive", .bool(true), "Read password from stdin instead of interactive terminal")

    private static let addition = Command(
        name: "add", usage: "add <user name or user:password> [options]", summary: "Adds a new user",
        flags: [
            interactiveFlag, .text("new-user-password", "", "Supply password from the command line flag"),
            .bool("no-password", "Create a user without password (CN based auth only)"),
        ]
    ) { invocation throws(CommandError) in
        let name = try invocation.names(1, orFail: "user add command requires user name as its argument")[0]
        let request = try newUser(
            name, hasPassword: !invocation.bool("no-password"), password: invocation.text("new-user-password")
        ) { user throws(CommandError) in try readPassword(invocation, of: user) }
        try await invocation.change(
            .userAdd, request, Etcdserverpb_AuthUserAddResponse.self,
            "User \(request.name) created".utf8)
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

    /// Asks for a new password twice, or with `--interactive=false` takes one line of standard input.
    private static func readPassword(
        _ invocation: Invocation, of user: String
    ) throws(CommandError) -> String {
        if invocation.bool("interactive") { return try Terminal.askNewPassword(of: user) }
        let password = GoText.trimmed(Terminal.readLine())
        if password.isEmpty { throw .badArguments("empty password") }
        return password
    }

    private static let password = Command(
        name: "passwd", usage: "passwd <user name> [options]", summary: "Changes password of user",
        flags: [interactiveFlag], isDangerous: true
    ) { invocation throws(CommandError) in
        var request = Etcdserverpb_AuthUserChangePasswordRequest()
        request.name = try invocation.names(
            1, orFail: "user passwd command requires user name as its argument")[0]
        request.password = try readPassword(invocation, of: request.name)
        try await invocation.change(
            .userChangePassword, request, Etcdserverpb_AuthUserChangePasswordResponse.self,
            "Password updated".utf8)
    }

    private static let removal = Command(
        name: "delete", usage: "delete <user name>", summary: "Deletes a user", isDangerous: true
    ) { invocation throws(CommandError) in
        var request = Etcdserverpb_AuthUserDeleteRequest()
        request.name = try invocation.names(
            1, orFail: "user delete command requires user name as its argument")[0]
        try await invocation.change(
            .userDelete, request, Etcdserverpb_AuthUserDeleteResponse.self,
            "User \(request.name) deleted".utf8)
    }

    private static let list = Command(
        name: "list", usage: "list", summary: "Lists all users"
    ) { invocation throws(CommandError) in
        _ = try invocation.names(0, orFail: "user list command requires no arguments")
        let session = try Session(invocation, printing: Etcdserverpb_AuthUserListResponse.self)
        let reply: Etcdserverpb_AuthUserListResponse = try await session.call(
            .userList, Etcdserverpb_AuthUserListRequest())
        try session.print(reply)
    }

    private static let get = Command(
        name: "get", usage: "get <user name> [options]", summary: "Gets detailed information of a user",
        flags: [.bool("detail", "Show permissions of roles granted to the user")]
    ) { invocation throws(CommandError) in
        var request = Etcdserverpb_AuthUserGetRequest()
        request.name = try invocation.names(
            1, orFail: "user get command requires user name as its argument")[0]
        let isDetailed = invocation.bool("detail")
        let session = try Session(invocation, printing: isDetailed ? RoleReport.self : UserReport.self)
        let user: Etcdserverpb_AuthUserGetResponse = try await session.call(.userGet, request)
        if !isDetailed { return try session.print(UserReport(name: request.name, reply: user)) }
        var roles: [RoleReport] = []
        for name in user.roles { roles.append(try await RoleCommands.role(name, session)) }
        session.line("User: \(request.name)")
        for role in roles {
            session.line("")
            try session.print(role)
        }
    }

    private static let grantRole = Command(
        name: "grant-role", usage: "grant-role <user name> <role name>", summary: "Grants a role to a user"
    ) { invocation throws(CommandError) in
        let names = try invocation.names(
            2, orFail: "user grant command requires user name and role name as its argument")
        var request = Etcdserverpb_AuthUserGrantRoleRequest()
        request.user = names[0]
        request.role = names[1]
        try await invocation.change(
            .userGrantRole, request, Etcdserverpb_AuthUserGrantRoleResponse.self,
            "Role \(names[1]) is granted to user \(names[0])".utf8)
    }

    private static let revokeRole = Command(
        name: "revoke-role", usage: "revoke-role <user name> <role name>",
        summary: "Revokes a role from a user", isDangerous: true
    ) { invocation throws(CommandError) in
        let names = try invocation.names(
            2, orFail: "user revoke-role requires user name and role name as its argument")
        var request = Etcdserverpb_AuthUserRevokeRoleRequest()
        request.name = names[0]
        request.role = names[1]
        try await invocation.change(
            .userRevokeRole, request, Etcdserverpb_AuthUserRevokeRoleResponse.self,
            "Role \(names[1]) is revoked from user \(names[0])".utf8)
    }
}
