import FoundationEssentials
import Wire

/// `role add | delete | get | list | grant-permission | revoke-permission`.
enum RoleCommands {
    static let group = Command(
        name: "role", usage: "role <subcommand>", summary: "Role related commands",
        subcommands: [addition, removal, get, grantPermission, list, revokePermission])

    private static let addition = Command(
        name: "add", usage: "add <role name>", summary: "Adds a new role"
    ) { invocation throws(CommandError) in
        var request = Etcdserverpb_AuthRoleAddRequest()
        request.name = try invocation.names(
            1, orFail: "role add command requires role name as its argument")[0]
        try await invocation.change(
            .roleAdd, request, Etcdserverpb_AuthRoleAddResponse.self,
            "Role \(request.name) created".utf8)
    }

    private static let removal = Command(
        name: "delete", usage: "delete <role name>", summary: "Deletes a role", isDangerous: true
    ) { invocation throws(CommandError) in
        var request = Etcdserverpb_AuthRoleDeleteRequest()
        request.role = try invocation.names(
            1, orFail: "role delete command requires role name as its argument")[0]
        try await invocation.change(
            .roleDelete, request, Etcdserverpb_AuthRoleDeleteResponse.self,
            "Role \(request.role) deleted".utf8)
    }

    private static let list = Command(
        name: "list", usage: "list", summary: "Lists all roles"
    ) { invocation throws(CommandError) in
        _ = try invocation.names(0, orFail: "role list command requires no arguments")
        let session = try Session(invocation, printing: Etcdserverpb_AuthRoleListResponse.self)
        let reply: Etcdserverpb_AuthRoleListResponse = try await session.call(
            .roleList, Etcdserverpb_AuthRoleListRequest())
        try session.print(reply)
    }

    private static let get = Command(
        name: "get", usage: "get <role name>", summary: "Gets detailed information of a role"
    ) { invocation throws(CommandError) in
        let name = try invocation.names(1, orFail: "role get command requires role name as its argument")[0]
        let session = try Session(invocation, printing: RoleReport.self)
        try session.print(try await role(name, session))
    }

    static func role(_ name: String, _ session: Session) async throws(CommandError) -> RoleReport {
        var request = Etcdserverpb_AuthRoleGetRequest()
        request.role = name
        let reply: Etcdserverpb_AuthRoleGetResponse = try await session.call(.roleGet, request)
        return RoleReport(name: name, reply: reply)
    }

    // MARK: Permissions

    private static let grantPermission = Command(
        name: "grant-permission",
        usage: "grant-permission [options] <role name> <permission type> <key> [endkey]",
        summary: "Grants a key to a role", flags: spanFlags("grant")
    ) { invocation throws(CommandError) in
        let words = invocation.arguments
        guard (3...4).contains(words.count) else {
            throw .badArguments(
                "role grant command requires role name, permission type, and key [endkey] as its argument")
        }
        var request = Etcdserverpb_AuthRoleGrantPermissionRequest()
        request.name = String(decoding: words[0], as: UTF8.self)
        request.perm.permType = try permissionType(String(decoding: words[1], as: UTF8.self))
        let span = try span(invocation, Array(words[2...]))
        request.perm.key = span.key
        request.perm.rangeEnd = span.end
        try await invocation.change(
            .roleGrantPermission, request, Etcdserverpb_AuthRoleGrantPermissionResponse.self,
            "Role \(request.name) updated".utf8)
    }

    private static let revokePermission = Command(
        name: "revoke-permission", usage: "revoke-permission <role name> <key> [endkey]",
        summary: "Revokes a key from a role", flags: spanFlags("revoke"), isDangerous: true
    ) { invocation throws(CommandError) in
        let words = invocation.arguments
        guard (2...3).contains(words.count) else {
            throw .badArguments(
                "role revoke-permission command requires role name and key [endkey] as its argument")
        }
        let span = try span(invocation, Array(words[1...]))
        var request = Etcdserverpb_AuthRoleRevokePermissionRequest()
        request.role = String(decoding: words[0], as: UTF8.self)
        request.key = span.key
        request.rangeEnd = span.end
        try await invocation.change(
            .roleRevokePermission, request, Etcdserverpb_AuthRoleRevokePermissionResponse.self,
            span.revocation(of: words[1], from: words[0]))
    }

    private static func spanFlags(_ verb: String) -> [Flag] {
        [
            .bool("prefix", "\(verb) a prefix permission"),
            .bool(
                "from-key",
                "\(verb) a permission of keys that are greater than or equal to the given key using byte compare"),
        ]
    }

    private static func span(
        _ invocation: Invocation, _ words: [[UInt8]]
    ) throws(CommandError) -> PermissionSpan {
        try PermissionSpan(words, prefix: invocation.bool("prefix"), fromKey: invocation.bool("from-key"))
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
