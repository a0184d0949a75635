import MoonraftKVCodec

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
        build(.userAdd, .client, caller) { writer in
            writer.string(1, name)
            if passwordHash.isEmpty { writer.nested(3) { $0.bool(1, true) } }
            writer.string(4, passwordHash)
        }
    }

    package static func userDelete(_ name: String, caller: Caller? = nil) -> [UInt8] {
        build(.userDelete, .client, caller) { $0.string(1, name) }
    }

    /// A user without a password stays without one.
    package static func userChangePassword(_ name: String, passwordHash: String, caller: Caller? = nil) -> [UInt8] {
        build(.userChangePassword, .client, caller) { writer in
            writer.string(1, name)
            writer.string(3, passwordHash)
        }
    }

    package static func userGrantRole(_ role: String, to user: String, caller: Caller? = nil) -> [UInt8] {
        build(.userGrantRole, .client, caller) { writer in
            writer.string(1, user)
            writer.string(2, role)
        }
    }

    package static func userRevokeRole(_ role: String, from user: String, caller: Caller? = nil) -> [UInt8] {
        build(.userRevokeRole, .client, caller) { writer in
            writer.string(1, user)
            writer.string(2, role)
        }
    }

    package static func roleAdd(_ name: String, caller: Caller? = nil) -> [UInt8] {
        build(.roleAdd, .client, caller) { $0.string(1, name) }
    }

    package static func roleDelete(_ name: String, caller: Caller? = nil) -> [UInt8] {
        build(.roleDelete, .client, caller) { $0.string(1, name) }
    }

    package static func roleGrantPermission(
        _ permission: AuthPermission, to role: String, caller: Caller? = nil
    ) -> [UInt8] {
        build(.roleGrantPermission, .client, caller) { writer in
            writer.string(1, role)
            writer.nested(2) { permission.encode(into: &$0) }
        }
    }

    package static func roleRevokePermission(
        key: [UInt8], rangeEnd: [UInt8] = [], from role: String, caller: Caller? = nil
    ) -> [UInt8] {
        build(.roleRevokePermission, .client, caller) { writer in
            writer.string(1, role)
            writer.data(2, key)
            writer.data(3, rangeEnd)
        }
    }

    /// Gives a user a token that all members accept. The password must have been checked against the users of auth
    /// revision `revision`. If the sessions of this user have ended since, the command is rejected with `authRevisionOld`, and
    /// the password must be checked again.
    package static func authenticate(_ user: String, token: String, revision: UInt64) -> [UInt8] {
        build(.authenticate, .client) { writer in
            writer.string(1, user)
            writer.string(3, token)
            writer.uint64(4, revision)
        }
    }
}
