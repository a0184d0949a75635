import MoonraftWire

/// What a role may do with a range of keys.
public struct Permission: Sendable, Hashable {
    /// Watching needs `read`. A lock needs `readWrite` for its prefix.
    public enum Access: Sendable {
        case read, write, readWrite
    }

    /// What the role may do.
    public var access: Access
    /// The keys to which it applies.
    public var range: KeyRange

    /// Describes a permission. ``MoonraftClient/Auth/setPermission(_:ofRole:)`` grants it.
    public init(_ access: Access, _ range: KeyRange) {
        self.access = access
        // As the server reports it, so that a permission equals the one that is read back.
        self.range = KeyRange(encodedKey: range.encoded.key, end: range.encoded.end)
    }
}

extension MoonraftClient {
    /// Users, roles and permissions.
    public var auth: Auth { Auth(client: self) }

    /// The calls of the auth service. While authentication is on, they need the role `root`.
    public struct Auth: Sendable {
        let client: MoonraftClient

        /// Turns authentication on. The user `root` must exist and have the role `root`.
        public func enable() async throws { try await client.perform(.authEnable, Etcdserverpb_AuthEnableRequest()) }

        /// Turns authentication off. Users and roles stay.
        public func disable() async throws { try await client.perform(.authDisable, Etcdserverpb_AuthDisableRequest()) }

        /// Whether authentication is on.
        public func isEnabled() async throws -> Bool {
            let response: Etcdserverpb_AuthStatusResponse = try await client.call(
                .authStatus, Etcdserverpb_AuthStatusRequest())
            return response.enabled
        }

        // MARK: Users

        /// The names of all users, sorted.
        public func users() async throws -> [String] {
            let response: Etcdserverpb_AuthUserListResponse = try await client.call(
                .userList, Etcdserverpb_AuthUserListRequest())
            return response.users
        }

        /// - Parameter password: nil for a user who logs in only with a certificate.
        public func addUser(_ name: String, password: String?) async throws {
            let request = Etcdserverpb_AuthUserAddRequest.with {
                $0.name = name
                $0.password = password ?? ""
                $0.options.noPassword = password == nil
            }
            try await client.perform(.userAdd, request)
        }

        /// Deletes a user, and ends its tokens.
        public func deleteUser(_ name: String) async throws {
            try await client.perform(.userDelete, Etcdserverpb_AuthUserDeleteRequest.with { $0.name = name })
        }

        /// Sets a new password, and ends the user's tokens.
        public func changePassword(ofUser name: String, to password: String) async throws {
            let request = Etcdserverpb_AuthUserChangePasswordRequest.with {
                $0.name = name
                $0.password = password
            }
            try await client.perform(.userChangePassword, request)
        }

        /// The names of a user's roles, sorted.
        public func roles(ofUser name: String) async throws -> [String] {
            let response: Etcdserverpb_AuthUserGetResponse = try await client.call(
                .userGet, Etcdserverpb_AuthUserGetRequest.with { $0.name = name })
            return response.roles
        }

        /// Gives a user a role that exists.
        public func grant(role: String, toUser name: String) async throws {
            let request = Etcdserverpb_AuthUserGrantRoleRequest.with {
                $0.user = name
                $0.role = role
            }
            try await client.perform(.userGrantRole, request)
        }

        /// Takes a role from a user.
        public func revoke(role: String, fromUser name: String) async throws {
            let request = Etcdserverpb_AuthUserRevokeRoleRequest.with {
                $0.name = name
                $0.role = role
            }
            try await client.perform(.userRevokeRole, request)
        }

        // MARK: Roles

        /// The names of all roles, sorted.
        public func roles() async throws -> [String] {
            let response: Etcdserverpb_AuthRoleListResponse = try await client.call(
                .roleList, Etcdserverpb_AuthRoleListRequest())
            return response.roles
        }

        /// Creates a role without permissions.
        public func addRole(_ name: String) async throws {
            try await client.perform(.roleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = name })
        }

        /// Deletes a role, and takes it from all users.
        public func deleteRole(_ name: String) async throws {
            try await client.perform(.roleDelete, Etcdserverpb_AuthRoleDeleteRequest.with { $0.role = name })
        }

        /// The permissions of a role, sorted by their first keys.
        public func permissions(ofRole name: String) async throws -> [Permission] {
            let response: Etcdserverpb_AuthRoleGetResponse = try await client.call(
                .roleGet, Etcdserverpb_AuthRoleGetRequest.with { $0.role = name })
            return response.perm.map {
                let access: Permission.Access =
                    $0.permType == .read ? .read : $0.permType == .write ? .write : .readWrite
                return Permission(access, KeyRange(encodedKey: $0.key, end: $0.rangeEnd))
            }
        }

        /// Sets the access of a role to a range. It **replaces** an earlier permission for exactly that range.
        public func setPermission(_ permission: Permission, ofRole name: String) async throws {
            let request = Etcdserverpb_AuthRoleGrantPermissionRequest.with {
                $0.name = name
                ($0.perm.key, $0.perm.rangeEnd) = permission.range.encoded
                $0.perm.permType =
                    permission.access == .read ? .read : permission.access == .write ? .write : .readwrite
            }
            try await client.perform(.roleGrantPermission, request)
        }

        /// Removes the permission for exactly this range.
        public func removePermission(for range: KeyRange, ofRole name: String) async throws {
            let request = Etcdserverpb_AuthRoleRevokePermissionRequest.with {
                $0.role = name
                ($0.key, $0.rangeEnd) = range.encoded
            }
            try await client.perform(.roleRevokePermission, request)
        }
    }
}
