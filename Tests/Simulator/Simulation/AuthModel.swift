// What users and roles allow at each position in the log, by a model that knows nothing of members. It follows the log
// as it is committed, and says for every command whether its caller may issue it. A member may only apply what the
// model allows.

import MoonraftKVCodec
import MoonraftStateMachine

/// A change of users and roles.
enum UserChange {
    case addUser(AuthName)
    case deleteUser(AuthName)
    case addRole(AuthName)
    case deleteRole(AuthName)
    case give(role: AuthName, to: AuthName)
    case take(role: AuthName, from: AuthName)
    case grant(AuthPermission, to: AuthName)
    case revoke(AuthPermission, from: AuthName)
    case enable
    case disable

    var command: [UInt8] {
        switch self {
        case .addUser(let user): Command.userAdd(user.text, passwordHash: "hash")
        case .deleteUser(let user): Command.userDelete(user.text)
        case .addRole(let role): Command.roleAdd(role.text)
        case .deleteRole(let role): Command.roleDelete(role.text)
        case .give(let role, let user): Command.userGrantRole(role.text, to: user.text)
        case .take(let role, let user): Command.userRevokeRole(role.text, from: user.text)
        case .grant(let permission, let role): Command.roleGrantPermission(permission, to: role.text)
        case .revoke(let permission, let role):
            Command.roleRevokePermission(key: permission.key, rangeEnd: permission.rangeEnd, from: role.text)
        case .enable: Command.authEnable()
        case .disable: Command.authDisable()
        }
    }
}

struct AuthModel {
    /// The expected outcome of a command.
    enum Expectation {
        case allowed
        /// A change of users and roles that meets the rules.
        case valid
        /// Denied because there is no user or no permission.
        case denied
        /// Rejected because the user was removed after it had been checked. A new user of that name is a different
        /// user.
        case ended
        /// Rejected by a rule for users and roles.
        case invalid
        /// It depends on the keys of a lease, which the model does not follow.
        case unknown
    }

    private struct User {
        var roles: Set<AuthName> = []
        /// The auth revision at which the user was created.
        var since: UInt64
    }

    private static let root: AuthName = "root"

    private var isEnabled = false
    private var revision: UInt64 = 1
    private var users: [AuthName: User] = [:]
    private var roles: [AuthName: [AuthPermission]] = [:]

    /// Takes the next command of the log.
    mutating func evaluate(_ kind: Operation.Kind, by caller: Caller?) -> Expectation {
        // These entries have the origin `plugin`, and no user.
        if case .script = kind { return .allowed }
        if isEnabled {
            guard let caller, let user = users[caller.user] else { return .denied }
            if caller.revision < user.since { return .ended }
            let expectation = user.roles.contains(Self.root) ? .allowed : evaluate(kind, of: user)
            if expectation != .allowed { return expectation }
        }
        if case .users(let change) = kind { return make(change) ? .valid : .invalid }
        return .allowed
    }

    private func evaluate(_ kind: Operation.Kind, of user: User) -> Expectation {
        switch kind {
        case .put(let key, _, let lease):
            if !may(.write, key, user) { return .denied }
            return lease == 0 ? .allowed : .unknown
        case .add(let key, _, _), .delete(let key): return may(.write, key, user) ? .allowed : .denied
        case .swap(let key, _, _): return may(.write, key, user) && may(.read, key, user) ? .allowed : .denied
        case .grant: return .allowed
        case .revoke: return .unknown
        case .compact, .users, .plugins: return .denied
        case .keepAlive, .timeToLive, .read, .members, .change, .transfer, .script: return .allowed
        }
    }

    private func may(_ access: Access, _ key: [UInt8], _ user: User) -> Bool {
        user.roles.contains { role in
            (roles[role] ?? []).contains { permission in
                permission.allows(access)
                    && key.withUnsafeBytes { key in
                        permission.key.withUnsafeBytes { from in
                            permission.rangeEnd.withUnsafeBytes { KeyRange.contains(key, from: from, rangeEnd: $0) }
                        }
                    }
            }
        }
    }

    /// Returns false when the change is against the rules, and then does nothing.
    private mutating func make(_ change: UserChange) -> Bool {
        switch change {
        case .addUser(let user):
            if users[user] != nil { return false }
            users[user] = User(since: revision + 1)
        case .deleteUser(let user):
            if isEnabled && user == Self.root || users.removeValue(forKey: user) == nil { return false }
        case .addRole(let role):
            if roles[role] != nil { return false }
            roles[role] = []
        case .deleteRole(let role):
            if roles.removeValue(forKey: role) == nil { return false }
            for user in users.keys { users[user]?.roles.remove(role) }
        case .give(let role, let user):
            if users[user] == nil || (role != Self.root && roles[role] == nil) { return false }
            // A change without effect does not raise the revision.
            if users[user]?.roles.insert(role).inserted != true { return true }
        case .take(let role, let user):
            if isEnabled && user == Self.root && role == Self.root { return false }
            if users[user]?.roles.remove(role) == nil { return false }
        case .grant(let permission, let role):
            if roles[role] == nil { return false }
            roles[role]?.removeAll { $0.key == permission.key && $0.rangeEnd == permission.rangeEnd }
            roles[role]?.append(permission)
        case .revoke(let permission, let role):
            let before = roles[role]?.count
            roles[role]?.removeAll { $0.key == permission.key && $0.rangeEnd == permission.rangeEnd }
            if before == roles[role]?.count { return false }
        case .enable:
            if !isEnabled && users[Self.root]?.roles.contains(Self.root) != true { return false }
            isEnabled = true
            return true
        case .disable:
            if !isEnabled { return true }
            isEnabled = false
        }
        revision += 1
        return true
    }
}
