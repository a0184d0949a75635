// Lease commands (etcd server/lease/lessor.go, server/etcdserver/apply/backend.go).

import MoonraftKVCodec
import MoonraftMVCC
import MoonraftWire

extension StateMachine {
    /// - Parameter owner: the user who requests the lease; empty while authentication is off.
    func applyLeaseGrant(_ body: UnsafeRawBufferPointer, owner: AuthName, now: LeaseTime) throws(ApplyError)
        -> ApplyResult
    {
        let fields = try NumberFields(body)
        try rejectGrowth(cost: QuotaCost.lease)
        let fits = fitsQuota(cost: QuotaCost.lease)
        let id = fields[2]
        let ttl = try lessor.grant(id: id, ttlSeconds: fields[1], owner: owner, now: now)
        var response = ByteWriter(capacity: 0)
        if fits {
            response.int64(2, id)
            response.int64(3, ttl)
        }
        return ApplyResult(
            error: fits ? nil : .noSpace, revision: store.currentRevision, body: response.bytes,
            effect: .leaseGranted(id: id, ttlSeconds: ttl))
    }

    /// Deletes a lease and its keys. The keys are deleted in key order and in one revision.
    func applyLeaseRevoke(
        _ body: UnsafeRawBufferPointer, _ origin: Command.Origin, _ requester: Principal?
    ) throws(ApplyError) -> ApplyResult {
        let id = try NumberFields(body)[1]
        try checkLease(id, requester)
        try rejectWhenCorrupt()
        guard let lease = lessor.lease(id) else { throw .leaseNotFound }
        let expired = origin == .core
        // Its keys belong to many clients, and none of them has asked for it.
        if lease.isShared && !expired { throw .leaseIsShared }
        let keys = lease.sortedKeys(noting: store.noteProgress)
        var events: EventBatch?
        if !keys.isEmpty || openWriteSet != nil {
            store.begin(reader: reader)
            for key in keys {
                key.withUnsafeBytes { bytes in
                    _ = store.deleteRange(
                        key: bytes, rangeEnd: UnsafeRawBufferPointer(start: nil, count: 0)
                    ) { _, _ in }
                }
            }
            events = commitWrites()
            operations.deletes &+= UInt64(keys.count)
        }
        lessor.remove(id)
        return ApplyResult(
            revision: store.currentRevision, events: events,
            effect: .leaseRevoked(id: id, expired: expired, keys: keys.count))
    }

    /// If one checkpoint is malformed, the whole command changes nothing.
    func applyLeaseCheckpoint(_ body: UnsafeRawBufferPointer, now: LeaseTime) throws(ApplyError)
        -> ApplyResult
    {
        let request: Etcdserverpb_LeaseCheckpointRequest = try decodeProto(body)
        var count = 0
        for checkpoint in request.checkpoints {
            if checkpoint.id == 0 {
                lessor.advanceClock(milliseconds: checkpoint.remainingTtl)
                continue
            }
            let known = lessor.checkpoint(
                id: checkpoint.id, remainingSeconds: checkpoint.remainingTtl, now: now)
            if known { count += 1 }
        }
        return ApplyResult(
            revision: store.currentRevision,
            effect: count > 0 ? .leasesCheckpointed(count: count) : .none)
    }
}

// Calls that the leader makes between entries. None of them changes replicated state.
extension StateMachine {
    package var leaseCount: Int { lessor.count }

    /// Renews a lease on the leader. The caller must have confirmed that this member is still the leader; otherwise a
    /// deposed leader would acknowledge a keepalive (etcd issues 14758 and 20590).
    package func leaseRenew(_ id: Int64, now: LeaseTime) -> LeaseRenewal {
        // Another cluster has the leases during an import. A follower may not know that yet.
        importing == nil ? lessor.renew(id, now: now) : .notLeader
    }

    package func isGranted(lease id: Int64) -> Bool { lessor.contains(id) }

    /// Nil when the lease does not exist.
    package func leaseTimeToLive(_ id: Int64, now: LeaseTime, withKeys: Bool) -> LeaseStatus? {
        lessor.status(id, now: now, withKeys: withKeys)
    }

    /// At most `limit` leases, in no order. Nothing replicated may depend on them.
    package func leaseSummaries(_ limit: Int, now: LeaseTime) -> [LeaseSummary] {
        lessor.summaries(atMost: limit, now: now)
    }

    /// - Parameter ids: nil for all leases, of which it lists at most `limit`.
    package func grantedLeases(_ ids: [Int64]?, limit: Int) -> GrantedLeases {
        let leases = ids?.compactMap { lessor.leases[$0] } ?? Array(lessor.leases.values.prefix(limit))
        return GrantedLeases(revision: store.currentRevision, leases: leases.map { ($0.id, $0.ttlSeconds) })
    }

    /// The ids of all leases, by expiry, then in the order of their grants.
    package func leaseIDs() -> [Int64] { lessor.idsByExpiry }

    /// The same for a user. As in etcd, the user must have permission to read every key of every lease.
    ///
    /// - Parameter user: nil while authentication is off.
    /// - Returns: nil without that permission.
    package func leaseIDs(for user: Principal?) -> [Int64]? {
        guard auth.isEnabled, let user else { return leaseIDs() }
        guard let permissions = auth.permissions(for: user) else { return nil }
        let mayRead =
            permissions.isRoot
            || lessor.leases.values.allSatisfy { lease in
                lease.keys.allSatisfy { permissions.allows(.read, $0) }
            }
        return mayRead ? leaseIDs() : nil
    }

    /// Expired leases for which the caller must propose `Command.leaseRevoke(id:origin: .core)` now; empty unless this
    /// member is the leader. The number of revocations in progress is limited, so call this again when some have been
    /// applied. A lease is returned again if its revocation is not applied within the retry interval.
    ///
    /// - Parameter horizon: leases that have become due after this time are left for a later call; nil for `now`.
    package func expiredLeases(now: LeaseTime, dueBy horizon: LeaseTime? = nil, max limit: Int) -> [Int64] {
        importing == nil ? lessor.expired(now: now, dueBy: horizon ?? now, max: limit) : []
    }

    /// Proposes a checkpoint of the leases' remaining time if one is due.
    ///
    /// - Parameter propose: returns whether the command is in the log now. Called at most once.
    package func checkpointLeases(now: LeaseTime, propose: ([UInt8]) -> Bool) {
        if importing == nil { lessor.checkpoint(now: now, propose: propose) }
    }

    /// When `expiredLeases` or `checkpointLeases` must be called next.
    package var nextLeaseDeadline: LeaseTime? {
        if importing != nil { return nil }
        guard let revocation = lessor.nextRevocation else { return lessor.nextCheckpoint }
        return min(revocation, lessor.nextCheckpoint ?? .never)
    }

    /// Makes this member the primary lessor. Call it when this member is the leader and has applied everything that
    /// earlier leaders proposed. Each lease restarts with the remaining time of its last checkpoint, or else with its
    /// full TTL, plus `extendMilliseconds` (etcd: the election timeout).
    package func promote(now: LeaseTime, extendMilliseconds: Int64) {
        lessor.promote(now: now, extendMilliseconds: extendMilliseconds)
    }

    /// Call it when this member is no longer the leader.
    package func demote() { lessor.demote() }
}
