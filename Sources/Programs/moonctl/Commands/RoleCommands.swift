import ArgumentParser
import FoundationEssentials
import Moonraft
import MoonraftCommandKit
import MoonraftWire

/// `role add | delete | get | list | grant-permission | revoke-permission`.
struct RoleCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "role", abstract: "Role related commands.",
        subcommands: [Add.self, Delete.self, Get.self, GrantPermission.self, List.self, RevokePermission.self])

    struct Add: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "add", abstract: "Adds a new role.",
            discussion: """
                EXAMPLES:
                  # A role without permissions
                  moonctl role add config-reader
                """)
        static let argumentCountError: String? = "role add command requires role name as its argument"

        @Argument(help: "The name of the role.") var role: RawArgument
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            var request = Etcdserverpb_AuthRoleAddRequest()
            request.name = role.text
            try await change(.roleAdd, request, Etcdserverpb_AuthRoleAddResponse.self, "Role \(role.text) created".utf8)
        }
    }

    struct Delete: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete", abstract: "Deletes a role.",
            discussion: """
                EXAMPLES:
                  # A role
                  moonctl role delete config-reader
                """)
        static let isDangerous = true
        static let argumentCountError: String? = "role delete command requires role name as its argument"

        @Argument(help: "The name of the role.") var role: RawArgument
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            var request = Etcdserverpb_AuthRoleDeleteRequest()
            request.role = role.text
            try await change(
                .roleDelete, request, Etcdserverpb_AuthRoleDeleteResponse.self, "Role \(role.text) deleted".utf8)
        }
    }

    struct List: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Lists all roles.",
            discussion: """
                EXAMPLES:
                  # All roles
                  moonctl role list
                """)
        static let argumentCountError: String? = "role list command requires no arguments"

        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: Etcdserverpb_AuthRoleListResponse.self)
            let response: Etcdserverpb_AuthRoleListResponse = try await session.call(
                .roleList, Etcdserverpb_AuthRoleListRequest())
            try session.print(response)
        }
    }

    struct Get: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "get", abstract: "Gets detailed information of a role.",
            discussion: """
                EXAMPLES:
                  # The permissions of a role
                  moonctl role get config-reader
                """)
        static let argumentCountError: String? = "role get command requires role name as its argument"

        @Argument(help: "The name of the role.") var role: RawArgument
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let session = try Session(self, printing: RoleReport.self)
            try session.print(try await RoleCommands.role(role.text, session))
        }
    }

    static func role(_ name: String, _ session: Session) async throws(CommandError) -> RoleReport {
        var request = Etcdserverpb_AuthRoleGetRequest()
        request.role = name
        let response: Etcdserverpb_AuthRoleGetResponse = try await session.call(.roleGet, request)
        return RoleReport(name: name, response: response)
    }

    // MARK: Permissions

    /// The keys of a permission.
    struct Keys: ParsableArguments {
        @Argument(help: "The key, the prefix, or the first key of the range.") var key: RawArgument
        @Argument(help: "The first key after the range.") var endKey: RawArgument?
        @Flag(help: "All keys with this prefix.") var prefix = false
        @Flag(help: "All keys that are greater than or equal to the given key using byte compare.") var fromKey = false

        func span() throws(CommandError) -> PermissionSpan {
            try PermissionSpan([key, endKey].compactMap { $0?.bytes }, prefix: prefix, fromKey: fromKey)
        }
    }

    struct GrantPermission: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "grant-permission", abstract: "Grants a key to a role.",
            discussion: """
                EXAMPLES:
                  # May read all keys below config/
                  moonctl role grant-permission config-reader read --prefix config/
                """)
        static let argumentCountError: String? =
            "role grant command requires role name, permission type, and key [endkey] as its argument"

        @Argument(help: "The name of the role.") var role: RawArgument
        @Argument(help: "read, write or readwrite.", completion: .list(["read", "write", "readwrite"]))
        var permission: String
        @OptionGroup var keys: Keys
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            var request = Etcdserverpb_AuthRoleGrantPermissionRequest()
            request.name = role.text
            request.perm.permType = try permissionType(permission)
            let span = try keys.span()
            request.perm.key = span.key
            request.perm.rangeEnd = span.end
            try await change(
                .roleGrantPermission, request, Etcdserverpb_AuthRoleGrantPermissionResponse.self,
                "Role \(role.text) updated".utf8)
        }
    }

    struct RevokePermission: ClientCommand {
        static let configuration = CommandConfiguration(
            commandName: "revoke-permission", abstract: "Revokes a key from a role.",
            discussion: """
                EXAMPLES:
                  # The permission for a prefix
                  moonctl role revoke-permission config-reader --prefix config/
                """)
        static let isDangerous = true
        static let argumentCountError: String? =
            "role revoke-permission command requires role name and key [endkey] as its argument"

        @Argument(help: "The name of the role.") var role: RawArgument
        @OptionGroup var keys: Keys
        @OptionGroup(title: "Global options") var global: GlobalFlags

        func run() async throws(CommandError) {
            let span = try keys.span()
            var request = Etcdserverpb_AuthRoleRevokePermissionRequest()
            request.role = role.text
            request.key = span.key
            request.rangeEnd = span.end
            try await change(
                .roleRevokePermission, request, Etcdserverpb_AuthRoleRevokePermissionResponse.self,
                span.revocation(of: keys.key.bytes, from: role.bytes))
        }
    }

    static func permissionType(_ text: String) throws(CommandError) -> Authpb_Permission.TypeEnum {
        let types: [Authpb_Permission.TypeEnum] = [.read, .write, .readwrite]
        guard let type = types.first(where: { $0.text == text.uppercased() }) else {
            throw .badArguments("invalid permission type: \(text)")
        }
        return type
    }
}

/// The keys of a permission: one key, or `[key, end)`. An end of one zero byte means that there is no end.
struct PermissionSpan: Equatable {
    let key: Data
    let end: Data

    private static let zero = Data([0])

    init(_ permission: Authpb_Permission) {
        key = permission.key
        end = permission.rangeEnd
    }

    /// - Parameter words: the key and optionally the end of the range.
    init(_ words: [[UInt8]], prefix: Bool, fromKey: Bool) throws(CommandError) {
        let start = Data(words[0])
        // Permissions have no empty key, so the first possible key stands for it.
        key = start.isEmpty ? Self.zero : start
        if words.count > 1 {
            if prefix { throw .badArguments("unexpected endkey argument with --prefix flag") }
            if fromKey { throw .badArguments("unexpected endkey argument with --from-key flag") }
            end = Data(words[1])
        } else if prefix && fromKey {
            throw .badArguments("--from-key and --prefix flags are mutually exclusive")
        } else if prefix {
            end = KeySpan.prefixEnd(start)
        } else {
            end = fromKey ? Self.zero : Data()
        }
    }

    /// As in etcdctl: `key`, `[key, end)` or `[key, <open ended>`, and the prefix if the range is one.
    var text: [UInt8] {
        if end.isEmpty { return Array(key) }
        let isPrefix = !key.isEmpty && KeySpan.prefixEnd(key) == end
        return range(from: key) + (isPrefix ? Array(" (prefix ".utf8) + key + Array(")".utf8) : [])
    }

    private func range(from start: some Sequence<UInt8>) -> [UInt8] {
        let bound = end == Self.zero ? Array("<open ended>".utf8) : Array(end) + Array(")".utf8)
        return Array("[".utf8) + start + Array(", ".utf8) + bound
    }

    /// The message of `role revoke-permission`.
    func revocation(of typed: [UInt8], from role: [UInt8]) -> [UInt8] {
        let what = end.isEmpty ? Array("key ".utf8) + typed : Array("range ".utf8) + range(from: typed)
        return Array("Permission of ".utf8) + what + Array(" is revoked from role ".utf8) + role
    }
}
