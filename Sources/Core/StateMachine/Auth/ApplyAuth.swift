// Users and roles in the state machine: who may do what when a command is applied, and the commands that change it.

import MoonraftKVCodec
import MoonraftWire
import Synchronization

extension StateMachine {
    /// Rejects a client's command while authentication is on if its caller lacks permission. Commands of members and
    /// plugins always pass.
    ///
    /// The permissions are only checked again if users or roles have changed since the caller was checked. Leases are
    /// always checked here, because their keys change with every entry.
    ///
    /// - Returns: the caller, for the lease checks; nil when nothing needs to be checked.
    /// - Throws: `userNameEmpty` without a caller, `sessionEnded`, `permissionDenied`.
    func admit(_ command: Command.Parts) throws(ApplyError) -> Principal? {
        guard auth.isEnabled, command.origin == .client, command.kind.requiredPermission != .none else { return nil }
        if command.caller.isEmpty { throw .userNameEmpty }
        let caller = try Caller(command.caller)
        if caller.user.isEmpty { throw .userNameEmpty }
        if caller.externalRoles == nil {
            guard let user = auth.users[caller.user] else { throw .permissionDenied }
            // The member that proposed it did not know yet that the session had ended.
            if caller.revision < user.sessionsSince { throw .sessionEnded }
        }
        if caller.revision != auth.revision {
            guard let permissions = auth.permissions(for: caller.principal) else { throw .permissionDenied }
            try permissions.check(command.kind, command.body)
        }
        return caller.principal
    }

    func applyAuth(_ kind: Command.Kind, _ body: UnsafeRawBufferPointer) throws(ApplyError) -> ApplyResult {
        let mayTakePermissions = [.userRevokeRole, .roleDelete, .roleGrantPermission, .roleRevokePermission].contains(
            kind)
        let before = mayTakePermissions ? auth : nil
        let change = try auth.apply(kind, body, at: featureLevel)
        if let before, change?.onlyAdds(to: before, giving: auth) == false { disownLeases(lostSince: before) }
        // A new user of the same name is a different user.
        if let change, kind == .userDelete { lessor.disown { $0.owner == change.name } }
        return ApplyResult(
            revision: store.currentRevision,
            effect: change.map(ApplyEffect.authChanged) ?? .none)
    }

    func applyAuthenticate(_ body: UnsafeRawBufferPointer) throws(ApplyError) -> ApplyResult {
        let (user, token) = try auth.authenticate(body)
        let response = Etcdserverpb_AuthenticateResponse.with { $0.token = token }
        return ApplyResult(
            revision: store.currentRevision, body: response.encoded, effect: .authenticated(user: user, token: token))
    }
}

/// The users and roles that belong to the data in the store. Any thread may read them.
///
/// The state machine updates them before readers of the store can see a later write. So a reader that looks here after
/// its read finds every revocation that precedes its data in the log. The node's own copy does not guarantee this: it
/// is published together with the tokens, after the entries of a turn have been applied.
package final class AppliedAuth: Sendable {
    private let revision = Atomic<UInt64>(0)
    private let state = Mutex(AuthState())

    /// The users and roles if authentication is on and they have changed; otherwise nil, which costs one atomic load.
    ///
    /// - Parameter checked: the `AuthState.activeRevision` at which a request was authorized.
    package func changed(since checked: UInt64) -> AuthState? {
        if revision.load(ordering: .acquiring) == checked { return nil }
        return state.withLock { $0.isEnabled ? $0 : nil }
    }

    package func update(_ auth: AuthState) {
        if revision.load(ordering: .relaxed) == auth.activeRevision { return }
        state.withLock { $0 = auth }
        revision.store(auth.activeRevision, ordering: .releasing)
    }
}

/// What a command has done to users and roles.
package struct AuthChange: Equatable, Sendable {
    package var kind: Command.Kind
    /// The user, or the role if the command is about a role; empty when authentication was switched on or off.
    package var name: AuthName = ""
    /// The role that a user got or lost.
    package var role: AuthName = ""

    /// Whether it has granted a permission that replaces no other.
    func onlyAdds(to before: AuthState, giving after: AuthState) -> Bool {
        kind == .roleGrantPermission
            && after.roles[name]?.permissions.count ?? 0 > before.roles[name]?.permissions.count ?? 0
    }

    /// Whether the tokens of the user are no longer valid.
    package var endsSessions: Bool { kind == .userDelete || kind == .userChangePassword }
}
