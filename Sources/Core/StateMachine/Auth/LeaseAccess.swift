// Who may use a lease: attach a key to it, renew it or revoke it.
//
// As in etcd, that is whoever may write all its keys. Two things are added, so that nobody loses a lease through a key
// that somebody else has chosen:
// - The keys that scripts have attached count less (``ScriptKeys``).
// - The user to whom the lease was granted owns it, and may use it whatever others attach. It owns the lease until it
//   loses the permission for one of its keys.

import MoonraftFormats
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
        guard let permissions = auth.permissions(for: requester) else { return false }
        if permissions.isRoot { return true }
        if lease.owner == requester.leaseOwner, featureLevel < .release06 || !permissions.mayWriteNothing {
            return true
        }
        let samples = lease.guardedSamples(for: requester.name, between: permissions.boundsOfWrites)
        return samples.keys.allSatisfy { permissions.allows(.write, $0) }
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
        if put.lease != 0, auth.isEnabled, !isShared(put.lease) { try checkLease(put.lease, requester) }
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

// The keys that scripts have attached to a lease. No role has permissions for them, so they would lock its holders out.
//
// A lease can have an index entry for each of 100,000 keys, and its record is written whole. So the record keeps only a few
// prefixes that cover them.

/// The request of a client for which a script attaches a key to a lease.
package struct AttachmentCause: Equatable, Sendable, ProtobufRepresentable {
    /// Empty for an anonymous caller.
    package var user: String
    /// The key of the client's write, or of the call.
    package var key: [UInt8]
    package var isCall: Bool

    package init(user: String, key: [UInt8], isCall: Bool = false) {
        self.user = user
        self.key = key
        self.isCall = isCall
    }

    package init(proto: Format_Cause) { self.init(user: proto.user, key: Array(proto.key), isCall: proto.isCall) }

    package var proto: Format_Cause {
        .with {
            $0.user = user
            $0.key = .init(key)
            $0.isCall = isCall
        }
    }
}

/// Where the keys are that scripts have attached to one lease.
struct ScriptKeys: Equatable {
    /// The keys of one plugin, for one user.
    struct Group: Equatable, ProtobufRepresentable {
        var author: String
        /// Nil for the keys of timers and jobs, and for those that follow a client's key on the same lease.
        var cause: AttachmentCause?
        /// Ascending.
        var prefixes: [[UInt8]] = []

        func covers(_ key: [UInt8]) -> Bool { prefixes.contains { key.starts(with: $0) } }
    }

    /// Further keys count like those of clients.
    static let maxGroups = 16
    /// Beyond this number, the two most similar prefixes of a group become their common prefix.
    static let maxPrefixes = 4
    static let maxPrefixBytes = 256

    var groups: [Group] = []

    /// - Returns: whether anything has changed.
    mutating func add(_ key: [UInt8], by author: String, for cause: AttachmentCause?) -> Bool {
        let known = groups.firstIndex {
            $0.author == author && $0.cause?.user == cause?.user && $0.cause?.isCall == cause?.isCall
        }
        if known.map({ groups[$0].covers(key) }) ?? (groups.count >= Self.maxGroups) { return false }
        if known == nil { groups.append(Group(author: author, cause: cause)) }
        groups[known ?? groups.count - 1].add(Array(key.prefix(Self.maxPrefixBytes)))
        return true
    }

    /// The keys that a user must be allowed to write in order to use a lease with these keys.
    ///
    /// The keys of hooks, timers and jobs do not count, nor do those of the user's own calls. If that leaves nothing, the lease
    /// must not be open to everybody: the user then needs the keys for which its own requests have attached keys, or else all.
    func guarded(_ keys: Set<HashedKey>, for user: String) -> Set<HashedKey> {
        let exempt = groups.filter { $0.cause?.isCall != true || $0.cause?.user == user }
        if exempt.isEmpty { return keys }
        let rest = keys.filter { key in !exempt.contains { $0.covers(key.bytes) } }
        let causes = exempt.compactMap(\.cause).filter { $0.user == user && ($0.isCall || rest.isEmpty) }
        return rest.isEmpty && causes.isEmpty ? keys : rest.union(causes.map { HashedKey(bytes: $0.key) })
    }
}

extension ScriptKeys.Group {
    fileprivate mutating func add(_ prefix: [UInt8]) {
        prefixes = (prefixes.filter { !$0.starts(with: prefix) } + [prefix]).sorted { $0.lexicographicallyPrecedes($1) }
        guard prefixes.count > ScriptKeys.maxPrefixes else { return }
        let common = zip(prefixes, prefixes.dropFirst()).map { zip($0, $1).prefix { $0 == $1 }.map(\.0) }
        if let longest = common.max(by: { $0.count < $1.count }) { add(longest) }
    }

    init(proto: Format_Lease.ScriptKeys) {
        self.init(
            author: proto.author, cause: proto.hasCause ? AttachmentCause(proto: proto.cause) : nil,
            prefixes: proto.prefixes.map(Array.init))
    }

    var proto: Format_Lease.ScriptKeys {
        .with {
            $0.author = author
            if let cause { $0.cause = cause.proto }
            $0.prefixes = prefixes.map { .init($0) }
        }
    }
}
