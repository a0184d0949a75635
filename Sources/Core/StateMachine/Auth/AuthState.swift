// Users and roles. The rules and their errors are etcd's (server/auth/store.go). The state only changes when commands
// are applied, so all members have the same.

import HashTreeCollections
import MoonraftKVCodec
import Synchronization

/// All users and roles, and whether requests are checked against them. An immutable copy can be read on any thread.
package struct AuthState: Sendable, Equatable {
    /// The name of the user and the role that administrate the cluster.
    package static let root = AuthRole.root

    /// Whether requests need a user with permission to make them.
    package internal(set) var isEnabled = false
    /// etcd's auth revision. Grows with every change of users and roles and when authentication is switched off, not
    /// when it is switched on.
    package internal(set) var revision: UInt64 = 1
    /// Other threads hold earlier states, and a change copies only a small part of a tree.
    package private(set) var users: TreeDictionary<AuthName, AuthUser> = [:]
    package private(set) var roles: TreeDictionary<AuthName, AuthRole> = [:]
    /// What follows from `roles`. Each change of them replaces it.
    private var unions = RoleUnions()

    package init() {}

    /// The revision while authentication is on, else 0. It differs between any two states that requests are checked
    /// against.
    package var activeRevision: UInt64 { isEnabled ? revision : 0 }

    /// Nil when there is no such user.
    package func permissions(of user: AuthName) -> UserPermissions? { users[user].map { union(of: $0.roles) } }

    /// Nil if the cluster has no such user, or if an external user has the name of one of its users.
    package func permissions(for principal: Principal) -> UserPermissions? {
        guard let names = principal.externalRoles?.names else { return permissions(of: principal.name) }
        return users[principal.name] == nil ? union(of: names) : nil
    }

    private func union(of names: [AuthName]) -> UserPermissions {
        if let known = unions.known.withLock({ $0[names] }) { return known }
        let union = UserPermissions(
            isRoot: names.contains(Self.root), permissions: names.flatMap { roles[$0]?.permissions ?? [] })
        unions.known.withLock { known in
            if known.count >= users.count + RoleUnions.maxExternal { known.removeAll() }
            known[names] = union
        }
        return union
    }

    package var sortedUsers: [AuthUser] { users.values.sorted { $0.name < $1.name } }
    package var sortedRoles: [AuthRole] { roles.values.sorted { $0.name < $1.name } }

    /// The permissions that a role shows. The role `root` always shows all keys.
    package func permissions(ofRole name: AuthName) -> [AuthPermission]? {
        guard let role = roles[name] else { return nil }
        return name == Self.root ? [AuthPermission(.readWrite, key: [], rangeEnd: [0])] : role.permissions
    }

    // MARK: Records

    /// Adds or replaces a user.
    mutating func set(_ user: AuthUser) { users[user.name] = user }

    /// Release 0.4 did not know when a user was created. Only open streams need that, and none outlasts a migration.
    mutating func forgetCreations() {
        for (name, user) in users { users[name]?.createdAt = user.sessionsSince }
    }

    mutating func removeUser(_ name: AuthName) { users[name] = nil }

    /// Adds or replaces a role.
    mutating func set(_ role: AuthRole) {
        roles[role.name] = role
        unions = RoleUnions()
    }

    /// Removes a role, also from all users.
    mutating func removeRole(_ name: AuthName) {
        roles[name] = nil
        unions = RoleUnions()
        for var user in users.values where user.roles.contains(name) {
            user.roles.removeAll { $0 == name }
            set(user)
        }
    }
}

/// The permissions of sets of roles. They are computed when a request needs them, so that a change of a role costs neither a
/// sort of its permissions nor a step for each user.
private final class RoleUnions: Sendable, Equatable {
    /// How many sets of roles it holds beyond one for each user.
    static let maxExternal = 1024

    let known = Mutex<[[AuthName]: UserPermissions]>([:])

    /// It is no part of the state.
    static func == (_: RoleUnions, _: RoleUnions) -> Bool { true }
}

// Users and roles in the backend. Names and values of the buckets are etcd's (server/storage/schema/auth*.go).

extension AuthState {
    /// The changes of the backend that lead from `old` to this state, in order.
    func changes(since old: AuthState) -> [BucketChange] {
        if old == self { return [] }
        var changes = [
            BucketChange(bucket: .auth, key: [UInt8](StateKey.authEnabled.utf8), value: [isEnabled ? 1 : 0]),
            BucketChange(
                bucket: .auth, key: [UInt8](StateKey.authRevision.utf8), value: StateBytes.bigEndian(revision)),
        ]
        let roleNames = Set(old.roles.keys).union(roles.keys).filter { old.roles[$0] != roles[$0] }
        for name in roleNames.sorted() {
            let role = roles[name].map { ByteWriter.encode($0.encode) }
            changes.append(BucketChange(bucket: .authRoles, key: [UInt8](name.text.utf8), value: role))
        }
        let userNames = Set(old.users.keys).union(users.keys).filter { old.users[$0] != users[$0] }
        for name in userNames.sorted() {
            let user = users[name].map { ByteWriter.encode($0.encode) }
            changes.append(BucketChange(bucket: .authUsers, key: [UInt8](name.text.utf8), value: user))
        }
        return changes
    }

    /// Takes one pair of bucket `auth`. Ignores unknown keys.
    ///
    /// - Returns: false when the value is malformed.
    mutating func read(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Bool {
        switch String(decoding: key, as: UTF8.self) {
        case StateKey.authEnabled:
            guard value.count == 1, value[0] <= 1 else { return false }
            isEnabled = value[0] == 1
        case StateKey.authRevision:
            guard let number = StateBytes.number(value), number > 0 else { return false }
            revision = number
        default: break
        }
        return true
    }

    /// Everything, for the hash of the state.
    func encode(into writer: inout ByteWriter) {
        writer.bool(1, isEnabled)
        writer.uint64(2, revision)
        for user in sortedUsers { writer.nested(3) { user.encode(into: &$0) } }
        for role in sortedRoles { writer.nested(4) { role.encode(into: &$0) } }
    }
}
