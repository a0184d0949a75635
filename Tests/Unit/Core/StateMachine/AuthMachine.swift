// Users, roles and their requests, for tests.

@testable import MoonraftStateMachine

extension Machine {
    /// Switches authentication on, with user root.
    func enableAuth() {
        apply(Command.userAdd("root", passwordHash: "h"))
        apply(Command.userGrantRole("root", to: "root"))
        apply(Command.authEnable())
    }

    /// Adds a user with a role of the same name. Works while authentication is on or off.
    func add(user: String, _ permissions: AuthPermission...) {
        apply(Command.userAdd(user, passwordHash: "hash of \(user)", caller: root))
        apply(Command.roleAdd(user, caller: root))
        apply(Command.userGrantRole(user, to: user, caller: root))
        for permission in permissions { grant(permission, to: user) }
    }

    @discardableResult
    func grant(_ permission: AuthPermission, to role: String) -> ApplyResult {
        apply(Command.roleGrantPermission(permission, to: role, caller: root))
    }

    var root: Caller { caller("root") }

    /// A caller whose permissions were checked at the current auth revision.
    func caller(_ user: AuthName) -> Caller { Caller(user: user, revision: state.auth.revision) }

    /// A caller whose permissions must be checked again.
    func staleCaller(_ user: AuthName) -> Caller { Caller(user: user, revision: .max) }

    @discardableResult
    func put(_ put: Put, as caller: Caller?) -> ApplyResult {
        apply(Command.encode(kind: .put, body: put.message, caller: caller))
    }

    func delete(_ delete: Delete, as caller: Caller?) -> ApplyResult {
        apply(Command.encode(kind: .deleteRange, body: delete.message, caller: caller))
    }

    func txn(_ txn: Txn, as caller: Caller?) -> ApplyResult {
        apply(Command.encode(kind: .txn, body: txn.message, caller: caller))
    }
}

extension AuthPermission {
    init(_ kind: Kind, _ key: String, _ end: String = "") {
        self.init(kind, key: bytes(key), rangeEnd: bytes(end))
    }
}

extension UserPermissions {
    func allows(_ access: Access, _ key: [UInt8], _ rangeEnd: [UInt8] = []) -> Bool {
        key.withUnsafeBytes { key in rangeEnd.withUnsafeBytes { allows(access, key: key, rangeEnd: $0) } }
    }

    func allows(_ access: Access, _ key: String, _ rangeEnd: String = "") -> Bool {
        allows(access, bytes(key), bytes(rangeEnd))
    }
}
