import MoonraftWire

/// One call that brings the users and roles of a cluster closer to those of a file.
package enum AccountChange: Equatable {
    case enable, disable
    case addRole(String), deleteRole(String)
    case grant(Authpb_Permission, to: String), revoke(Authpb_Permission, from: String)
    case addUser(String, password: Accounts.Password?), deleteUser(String)
    case setPassword(Accounts.Password, of: String)
    case giveRole(String, to: String), takeRole(String, from: String)

    /// The changes from `present` to `wanted`. Permissions are granted before any are revoked, so a client that may do
    /// something before and after may do it all the time.
    ///
    /// - Parameters:
    ///   - present: has the password of a user only if it is known to be the wanted one.
    ///   - caller: a new password or a deletion ends the sessions of a user, so the caller's comes last.
    package static func plan(from present: Accounts, to wanted: Accounts, caller: String? = nil) -> [AccountChange] {
        var roles = wanted.roles
        if wanted.users.values.contains(where: { $0.roles.contains("root") }) {
            roles["root"] = roles["root"] ?? present.roles["root"] ?? []
        }
        var granting: [AccountChange] = wanted.isEnabled == false && present.isEnabled == true ? [.disable] : []
        var revoking: [AccountChange] = []
        var passwords: [AccountChange] = []
        for (name, permissions) in roles.sorted(by: { $0.key < $1.key }) {
            let old = present.roles[name] ?? []
            if present.roles[name] == nil { granting.append(.addRole(name)) }
            if old == permissions { continue }
            // A grant replaces the permission for the same keys.
            granting += permissions.filter { !old.contains($0) }.map { .grant($0, to: name) }
            revoking += old.filter { !permissions.contains(where: $0.hasSameKeys) }.map { .revoke($0, from: name) }
        }
        for (name, user) in wanted.users.sorted(by: { $0.key < $1.key }) {
            let old = present.users[name]
            if old == nil {
                granting.append(.addUser(name, password: user.password))
            } else if let password = user.password, password != old?.password {
                passwords.insert(.setPassword(password, of: name), at: name == caller ? passwords.endIndex : 0)
            }
            granting += user.roles.subtracting(old?.roles ?? []).sorted().map { .giveRole($0, to: name) }
            revoking += (old?.roles ?? []).subtracting(user.roles).sorted().map { .takeRole($0, from: name) }
        }
        let unlisted = present.users.keys.filter { $0 != "root" && wanted.users[$0] == nil }
        revoking += unlisted.filter { wanted.prunes || wanted.leavers.contains($0) }.sorted().map(deleteUser)
        if wanted.prunes {
            revoking += present.roles.keys.filter { $0 != "root" && roles[$0] == nil }.sorted().map(deleteRole)
        }
        let leaving = revoking.filter { $0 == caller.map(deleteUser) }
        return granting + revoking.filter { !leaving.contains($0) } + passwords + leaving
            + (wanted.isEnabled == true && present.isEnabled != true ? [.enable] : [])
    }
}

extension AccountChange: CustomStringConvertible {
    package var description: String {
        switch self {
        case .enable: "enable authentication"
        case .disable: "disable authentication"
        case .addRole(let name): "add role \(name)"
        case .deleteRole(let name): "delete role \(name)"
        case .grant(let permission, let role): "grant \(Self.text(permission)) to role \(role)"
        case .revoke(let permission, let role): "revoke \(Self.text(permission)) from role \(role)"
        case .addUser(let name, _): "add user \(name)"
        case .deleteUser(let name): "delete user \(name)"
        case .setPassword(_, let name): "set the password of user \(name)"
        case .giveRole(let role, let user): "grant role \(role) to user \(user)"
        case .takeRole(let role, let user): "revoke role \(role) from user \(user)"
        }
    }

    private static func text(_ permission: Authpb_Permission) -> String {
        let key = permission.key
        let end = permission.rangeEnd
        let quoted = [key, end].map { String(decoding: $0, as: UTF8.self).debugDescription }
        let keys = end.isEmpty ? quoted[0] : "[\(quoted[0]), \(quoted[1]))"
        return "\(permission.permType) on \(keys)"
    }
}
