// Users and roles in the state machine: who may do what when a command is applied, and the commands that change it.

import MoonraftKVCodec
import MoonraftWire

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
