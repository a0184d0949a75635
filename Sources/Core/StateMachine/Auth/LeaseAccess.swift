// Who may use a lease: attach a key to it, renew it or revoke it.
//
// As in etcd, that is whoever may write all its keys. Two things are added, so that nobody loses a lease through a key
// that somebody else has chosen:
// - The keys that scripts have attached count less (ScriptKeys.swift).
// - The user to whom the lease was granted owns it, and may use it whatever others attach. It owns the lease until it
//   loses the permission for one of its keys.

import MoonraftKVCodec

extension StateMachine {
    /// A lease that does not exist is allowed for everyone, because the request itself then returns the correct error.
    package func mayUse(lease id: Int64, by user: Principal) -> Bool {
        guard auth.isEnabled else { return true }
        guard user.externalRoles != nil || auth.users[user.name] != nil else { return false }
        return isShared(id) || mayUse(id, user)
    }

    /// Neither a renewal nor a further key affects the other keys of a shared lease, and the user has not chosen them.
    private func isShared(_ id: Int64) -> Bool { sharedLease(id) != nil || lessor.lease(id)?.isShared == true }

    private func mayUse(_ id: Int64, _ requester: Principal) -> Bool {
        guard id != 0, let lease = lessor.lease(id) else { return true }
        if let writer = lease.writer, writer.authRevision == auth.revision, writer.user == requester { return true }
        guard let permissions = auth.permissions(for: requester) else { return false }
        if permissions.isRoot { return true }
        if lease.owner == requester.leaseOwner, featureLevel < .release06 || !permissions.mayWriteNothing {
            return true
        }
        let mayWriteAll = lease.guardedKeys(for: requester.name).allSatisfy { permissions.allows(.write, $0) }
        if mayWriteAll { lease.writer = (requester, auth.revision) }
        return mayWriteAll
    }

    /// Checks the lease of a revocation.
    ///
    /// - Throws: `permissionDenied`.
    func checkLease(_ id: Int64, _ requester: Principal?) throws(ApplyError) {
        if let requester, !mayUse(id, requester) { throw .permissionDenied }
    }

    /// Checks the lease to which a put adds its key.
    ///
    /// - Throws: `permissionDenied`.
    func checkLease(of put: PutRequestView, _ requester: Principal?) throws(ApplyError) {
        if put.lease == 0 || !auth.isEnabled { return }
        if !isShared(put.lease) { try checkLease(put.lease, requester) }
        // The new key may be one that the other user may not write.
        if let lease = lessor.lease(put.lease), lease.writer?.user != requester { lease.writer = nil }
    }

    /// Checks the leases of all puts, whichever branch will run.
    ///
    /// - Throws: `permissionDenied`.
    func checkLeases(_ txn: TxnRequestView, _ requester: Principal?) throws(ApplyError) {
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

    /// Checks the leases to which scripts attach keys for a caller. Call it before the first write.
    ///
    /// - Throws: `permissionDenied`.
    func checkLeases(of writes: [AddedWriteView], _ requester: Principal?) throws(ApplyError) {
        guard requester != nil, featureLevel >= .release06 else { return }
        for write in writes where write.lease != 0 && !isShared(write.lease) {
            // If the key or its cause is on the lease already, the write changes nobody's access.
            let isThere = [write.key.array, write.cause?.key ?? []].contains {
                lessor.lease(write.lease)?.keys.contains(HashedKey(bytes: $0)) == true
            }
            if !isThere { try checkLease(write.lease, requester) }
        }
    }

    /// Takes their leases from the owners who could write one of the keys before a change of permissions, and no longer can.
    func disownLeases(lostSince before: AuthState) {
        guard featureLevel >= .release06 else { return }
        lessor.disown { lease in
            guard let old = before.permissions(of: lease.owner), let new = auth.permissions(of: lease.owner), old != new
            else { return false }
            return lease.guardedKeys(for: lease.owner).contains { old.allows(.write, $0) && !new.allows(.write, $0) }
        }
    }
}
