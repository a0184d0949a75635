// The rules for changing users and roles, with etcd's errors (server/auth/store.go).

import MoonraftFormats
import MoonraftWire

extension AuthState {
    /// The longest name of a user or role in bytes. The backend does not accept longer keys.
    package static let maxNameBytes = 511

    /// Carries out a command that changes users and roles. An error changes nothing.
    ///
    /// - Returns: nil when the command changes nothing.
    mutating func apply(
        _ kind: Command.Kind, _ body: UnsafeRawBufferPointer, at level: FeatureLevel = .oldest
    ) throws(ApplyError) -> AuthChange? {
        let request = try AuthRequest(kind, body)
        if try !change(kind, request, at: level) { return nil }
        if kind != .authEnable { revision += 1 }
        return AuthChange(kind: kind, name: request.name, role: request.role)
    }

    /// - Returns: whether anything has changed.
    private mutating func change(
        _ kind: Command.Kind, _ request: AuthRequest, at level: FeatureLevel
    ) throws(ApplyError) -> Bool {
        switch kind {
        case .authEnable: return try enable()
        case .authDisable:
            if !isEnabled { return false }
            isEnabled = false
        case .userAdd: try addUser(request)
        case .userDelete:
            if isEnabled && request.name == Self.root { throw .invalidAuthManagement }
            removeUser(try user(request.name).name)
        case .userChangePassword:
            var user = try user(request.name)
            // A user without a password never gets one.
            if user.hasPassword {
                if request.passwordHash.isEmpty { throw .malformed }
                // Each new hash has a new salt, so only a repeated `moonctl auth apply` sends the same one.
                if request.passwordHash == user.passwordHash, level >= .oldest { return false }
                user.passwordHash = request.passwordHash
            }
            user.sessionsSince = revision + 1
            set(user)
        case .userGrantRole:
            var user = try user(request.name)
            // The role `root` needs no record.
            if request.role != Self.root { _ = try role(request.role) }
            if user.roles.contains(request.role) { return false }
            user.roles.append(request.role)
            user.roles.sort()
            set(user)
        case .userRevokeRole:
            if isEnabled && request.name == Self.root && request.role == Self.root { throw .invalidAuthManagement }
            var user = try user(request.name)
            guard let index = user.roles.firstIndex(of: request.role) else { throw .roleNotGranted }
            user.roles.remove(at: index)
            set(user)
        case .roleAdd:
            if request.name.isEmpty { throw .roleNameEmpty }
            if request.name.text.utf8.count > Self.maxNameBytes { throw .nameTooLong }
            if roles[request.name] != nil { throw .roleExists }
            set(AuthRole(name: request.name))
        case .roleDelete:
            if isEnabled && request.name == Self.root { throw .invalidAuthManagement }
            removeRole(try role(request.name).name)
        case .roleGrantPermission: try grant(request)
        case .roleRevokePermission:
            var role = try role(request.name)
            let positions = role.positions(of: AuthPermission(.read, key: request.key, rangeEnd: request.rangeEnd))
            if positions.isEmpty { throw .permissionNotGranted }
            role.permissions.remove(at: positions.lowerBound)
            set(role)
        default: throw .unknownCommand
        }
        return true
    }

    private mutating func enable() throws(ApplyError) -> Bool {
        if isEnabled { return false }
        guard let user = users[Self.root] else { throw .rootUserMissing }
        if !user.isRoot { throw .rootRoleMissing }
        isEnabled = true
        return true
    }

    private mutating func addUser(_ request: AuthRequest) throws(ApplyError) {
        if request.name.isEmpty { throw .userNameEmpty }
        if request.name.text.utf8.count > Self.maxNameBytes { throw .nameTooLong }
        if users[request.name] != nil { throw .userExists }
        if request.passwordHash.isEmpty != request.hasNoPassword { throw .malformed }
        var user = AuthUser(name: request.name, passwordHash: request.passwordHash)
        user.createdAt = revision + 1
        user.sessionsSince = revision + 1
        set(user)
    }

    /// A permission for the same range is replaced.
    private mutating func grant(_ request: AuthRequest) throws(ApplyError) {
        guard let permission = request.permission else { throw .permissionNotGiven }
        if !permission.isValid { throw .invalidAuthManagement }
        var role = try role(request.name)
        role.permissions.replaceSubrange(role.positions(of: permission), with: [permission])
        set(role)
    }

    private func user(_ name: AuthName) throws(ApplyError) -> AuthUser {
        guard let user = users[name] else { throw .userNotFound }
        return user
    }

    private func role(_ name: AuthName) throws(ApplyError) -> AuthRole {
        guard let role = roles[name] else { throw .roleNotFound }
        return role
    }

    /// Checks that a user may get a token. The member that proposes it has checked the password at auth revision
    /// `checkedAt`.
    ///
    /// - Returns: the user and the token.
    func authenticate(_ body: UnsafeRawBufferPointer) throws(ApplyError) -> (user: AuthName, token: String) {
        let request: Format_Authenticate = try decodeProto(body)
        if !isEnabled { throw .authNotEnabled }
        guard let user = users[AuthName(request.name)], user.hasPassword else { throw .authenticationFailed }
        if request.checkedAt < user.sessionsSince { throw .authRevisionOld }
        if request.token.isEmpty { throw .malformed }
        return (user.name, request.token)
    }
}

/// The fields of all commands about users and roles.
private struct AuthRequest {
    /// The user, or the role if the command is about a role.
    var name: AuthName = ""
    /// The role to grant or revoke.
    var role: AuthName = ""
    var passwordHash = ""
    var hasNoPassword = false
    var permission: AuthPermission?
    var key: [UInt8] = []
    var rangeEnd: [UInt8] = []

    init(_ kind: Command.Kind, _ body: UnsafeRawBufferPointer) throws(ApplyError) {
        switch kind {
        case .userAdd:
            let request: Etcdserverpb_AuthUserAddRequest = try decodeProto(body)
            name = AuthName(request.name)
            passwordHash = request.hashedPassword
            hasNoPassword = request.options.noPassword
        case .userDelete: name = AuthName((try decodeProto(body) as Etcdserverpb_AuthUserDeleteRequest).name)
        case .userChangePassword:
            let request: Etcdserverpb_AuthUserChangePasswordRequest = try decodeProto(body)
            name = AuthName(request.name)
            passwordHash = request.hashedPassword
        case .userGrantRole:
            let request: Etcdserverpb_AuthUserGrantRoleRequest = try decodeProto(body)
            name = AuthName(request.user)
            role = AuthName(request.role)
        case .userRevokeRole:
            let request: Etcdserverpb_AuthUserRevokeRoleRequest = try decodeProto(body)
            name = AuthName(request.name)
            role = AuthName(request.role)
        case .roleAdd: name = AuthName((try decodeProto(body) as Etcdserverpb_AuthRoleAddRequest).name)
        case .roleDelete: name = AuthName((try decodeProto(body) as Etcdserverpb_AuthRoleDeleteRequest).role)
        case .roleGrantPermission:
            let request: Etcdserverpb_AuthRoleGrantPermissionRequest = try decodeProto(body)
            name = AuthName(request.name)
            if request.hasPerm { permission = try AuthPermission(proto: request.perm) }
        case .roleRevokePermission:
            let request: Etcdserverpb_AuthRoleRevokePermissionRequest = try decodeProto(body)
            name = AuthName(request.role)
            key = Array(request.key)
            rangeEnd = Array(request.rangeEnd)
        default: break
        }
    }
}
