// Users and roles in the state machine: who may do what when a command is applied, and the commands that change it.

import MoonraftKVCodec
import MoonraftWire

/// A user whose command is applied, or who asks about a lease.
struct AuthorizedUser {
    let name: AuthName
    let permissions: UserPermissions
}

extension StateMachine {
    /// Rejects a client's command while authentication is on if its caller lacks permission. Commands of members and
    /// plugins always pass.
    ///
    /// The permissions are only checked again if users or roles have changed since the caller was checked. Leases are
    /// always checked here, because their keys change with every entry.
    ///
    /// - Returns: the caller, for the lease checks; nil when nothing needs to be checked.
    /// - Throws: `userNameEmpty` without a caller, `sessionEnded`, `permissionDenied`.
    func admit(_ command: Command.Parts) throws(ApplyError) -> AuthorizedUser? {
        guard auth.isEnabled, command.origin == .client, command.kind.requiredPermission != .none else { return nil }
        if command.caller.isEmpty { throw .userNameEmpty }
        let caller = try Caller(command.caller)
        if caller.user.isEmpty { throw .userNameEmpty }
        guard let user = auth.users[caller.user], let permissions = auth.permissions(of: caller.user) else {
            throw .permissionDenied
        }
        // The member that proposed it did not know yet that the session had ended.
        if caller.revision < user.sessionsSince { throw .sessionEnded }
        if caller.revision != auth.revision { try permissions.check(command.kind, command.body) }
        return AuthorizedUser(name: caller.user, permissions: permissions)
    }

    // MARK: Leases

    /// Whether a user may add keys to a lease, revoke it, renew it, and list its keys: root, the user to whom it was
    /// granted, and everyone who may write all its keys. A lease that does not exist is allowed for everyone, because
    /// the request itself then returns the correct error.
    package func mayUse(lease id: Int64, by user: AuthName) -> Bool {
        guard auth.isEnabled else { return true }
        guard let permissions = auth.permissions(of: user) else { return false }
        return isShared(id) || mayUse(id, AuthorizedUser(name: user, permissions: permissions))
    }

    /// Neither a renewal nor a further key affects the other keys of a shared lease, and the user has not chosen them.
    private func isShared(_ id: Int64) -> Bool { sharedLease(id) != nil || lessor.lease(id)?.isShared == true }

    private func mayUse(_ id: Int64, _ requester: AuthorizedUser) -> Bool {
        if id == 0 || requester.permissions.isRoot { return true }
        guard let lease = lessor.lease(id), lease.owner != requester.name else { return true }
        if let writer = lease.writer, writer.authRevision == auth.revision, writer.user == requester.name {
            return true
        }
        let mayWriteAll = lease.keys.allSatisfy { key in
            key.bytes.withUnsafeBytes { requester.permissions.allows(.write, key: $0) }
        }
        if mayWriteAll { lease.writer = (requester.name, auth.revision) }
        return mayWriteAll
    }

    /// Checks the lease of a revocation.
    ///
    /// - Throws: `permissionDenied`.
    func checkLease(_ id: Int64, _ requester: AuthorizedUser?) throws(ApplyError) {
        if let requester, !mayUse(id, requester) { throw .permissionDenied }
    }

    /// Checks the lease to which a put adds its key.
    ///
    /// - Throws: `permissionDenied`.
    func checkLease(of put: PutRequestView, _ requester: AuthorizedUser?) throws(ApplyError) {
        if put.lease == 0 || !auth.isEnabled { return }
        if !isShared(put.lease) { try checkLease(put.lease, requester) }
        // The new key may be one that the other user may not write.
        if let lease = lessor.lease(put.lease), lease.writer?.user != requester?.name { lease.writer = nil }
    }

    /// Checks the leases of all puts, whichever branch will run.
    ///
    /// - Throws: `permissionDenied`.
    func checkLeases(_ txn: TxnRequestView, _ requester: AuthorizedUser?) throws(ApplyError) {
        if !auth.isEnabled { return }
        for operations in [txn.success, txn.failure] {
            for operation in operations {
                switch operation {
                case .put(let put): try checkLease(of: put, requester)
                case .txn(let nested): try checkLeases(nested, requester)
                case .range, .deleteRange, .none: break
                }
            }
        }
    }

    // MARK: Commands

    func applyAuth(_ kind: Command.Kind, _ body: UnsafeRawBufferPointer) throws(ApplyError) -> ApplyResult {
        let change = try auth.apply(kind, body)
        // A new user of the same name is a different user.
        if let change, kind == .userDelete { lessor.disown(change.name) }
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
