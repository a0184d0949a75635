import MoonraftFormats
import MoonraftKVCodec
import MoonraftWire

// Builds the commands for users and roles. `caller` is nil while authentication is off.
extension Command {
    package static func authEnable(caller: Caller? = nil) -> [UInt8] {
        encode(kind: .authEnable, body: [], caller: caller)
    }

    package static func authDisable(caller: Caller? = nil) -> [UInt8] {
        encode(kind: .authDisable, body: [], caller: caller)
    }

    /// - Parameter passwordHash: a bcrypt hash; empty for a user without a password.
    package static func userAdd(_ name: String, passwordHash: String, caller: Caller? = nil) -> [UInt8] {
        let request = Etcdserverpb_AuthUserAddRequest.with {
            $0.name = name
            $0.hashedPassword = passwordHash
            if passwordHash.isEmpty { $0.options.noPassword = true }
        }
        return encode(kind: .userAdd, body: request.encoded, caller: caller)
    }

    package static func userDelete(_ name: String, caller: Caller? = nil) -> [UInt8] {
        encode(
            kind: .userDelete, body: Etcdserverpb_AuthUserDeleteRequest.with { $0.name = name }.encoded, caller: caller)
    }

    /// A user without a password stays without one.
    package static func userChangePassword(_ name: String, passwordHash: String, caller: Caller? = nil) -> [UInt8] {
        let request = Etcdserverpb_AuthUserChangePasswordRequest.with {
            $0.name = name
            $0.hashedPassword = passwordHash
        }
        return encode(kind: .userChangePassword, body: request.encoded, caller: caller)
    }

    package static func userGrantRole(_ role: String, to user: String, caller: Caller? = nil) -> [UInt8] {
        let request = Etcdserverpb_AuthUserGrantRoleRequest.with {
            $0.user = user
            $0.role = role
        }
        return encode(kind: .userGrantRole, body: request.encoded, caller: caller)
    }

    package static func userRevokeRole(_ role: String, from user: String, caller: Caller? = nil) -> [UInt8] {
        let request = Etcdserverpb_AuthUserRevokeRoleRequest.with {
            $0.name = user
            $0.role = role
        }
        return encode(kind: .userRevokeRole, body: request.encoded, caller: caller)
    }

    package static func roleAdd(_ name: String, caller: Caller? = nil) -> [UInt8] {
        encode(kind: .roleAdd, body: Etcdserverpb_AuthRoleAddRequest.with { $0.name = name }.encoded, caller: caller)
    }

    package static func roleDelete(_ name: String, caller: Caller? = nil) -> [UInt8] {
        encode(
            kind: .roleDelete, body: Etcdserverpb_AuthRoleDeleteRequest.with { $0.role = name }.encoded, caller: caller)
    }

    package static func roleGrantPermission(
        _ permission: AuthPermission, to role: String, caller: Caller? = nil
    ) -> [UInt8] {
        let request = Etcdserverpb_AuthRoleGrantPermissionRequest.with {
            $0.name = role
            $0.perm = permission.proto
        }
        return encode(kind: .roleGrantPermission, body: request.encoded, caller: caller)
    }

    package static func roleRevokePermission(
        key: [UInt8], rangeEnd: [UInt8] = [], from role: String, caller: Caller? = nil
    ) -> [UInt8] {
        let request = Etcdserverpb_AuthRoleRevokePermissionRequest.with {
            $0.role = role
            $0.key = .init(key)
            $0.rangeEnd = .init(rangeEnd)
        }
        return encode(kind: .roleRevokePermission, body: request.encoded, caller: caller)
    }

    /// Gives a user a token that all members accept. The password must have been checked against the users of auth
    /// revision `revision`. If the sessions of this user have ended since, the command is rejected with `authRevisionOld`, and
    /// the password must be checked again.
    package static func authenticate(_ user: String, token: String, revision: UInt64) -> [UInt8] {
        let request = Format_Authenticate.with {
            $0.name = user
            $0.token = token
            $0.checkedAt = revision
        }
        return encode(kind: .authenticate, body: request.encoded)
    }
}

// The first users and roles of a cluster. They are one entry, so no crash leaves half of them. Only a cluster that has never had
// any takes it, so every member may propose its own file, however old that file is and however late the entry arrives.

extension AuthState {
    /// Whether the cluster has never had a user or a role. Deleting all of them does not make this true again.
    package var isUnused: Bool { revision <= 1 && users.isEmpty && roles.isEmpty }

    /// Carries out the body of `Command.initialUsers`. An error changes nothing.
    package mutating func initialize(_ body: UnsafeRawBufferPointer) throws(ApplyError) -> [AuthChange] {
        guard isUnused else { throw .userExists }
        let request: Format_InitialUsers = try decodeProto(body)
        var next = self
        var changes: [AuthChange] = []
        for step in request.steps {
            guard let kind = UInt8(exactly: step.kind).flatMap(Command.Kind.init) else { throw .unknownCommand }
            let result = step.body.withUnsafeBytes { (bytes: UnsafeRawBufferPointer) in
                Result { () throws(ApplyError) in try next.apply(kind, bytes) }
            }
            if let change = try result.get() { changes.append(change) }
        }
        self = next
        return changes
    }
}

extension Command {
    /// - Parameter commands: commands about users and roles.
    package static func initialUsers(_ commands: [[UInt8]]) -> [UInt8] {
        var request = Format_InitialUsers()
        request.steps = commands.map { command in
            .with {
                $0.kind = UInt32(kind(of: command)?.rawValue ?? 0)
                $0.body = .init(body(of: command))
            }
        }
        return encode(kind: .initialUsers, origin: .core, body: request.encoded)
    }
}
