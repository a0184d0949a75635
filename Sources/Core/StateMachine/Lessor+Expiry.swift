// The leader's lease timing: renewals, and which leases to revoke now.
//
// A lease is revoked shortly after it has expired. etcd does the same, because it looks for expired leases twice a
// second, and some clients rely on it by renewing at the last moment. A lease can be renewed until its revocation is
// proposed.

import HeapModule

extension Lessor {
    /// The maximum number of queue entries that one call examines. After a change of leader the leases of all clients
    /// have the same position, and nearly all have been renewed by then.
    static let maxVisits = 10_000

    func renew(_ id: Int64, now: LeaseTime) -> LeaseRenewal {
        guard isPrimary else { return .notLeader }
        guard let lease = lease(id) else { return .notFound }
        if lease.revocationWeight > 0 { return .expired }
        // No client may extend the lifetime that a plugin has set.
        if lease.isShared { return .renewed(ttlSeconds: max(1, lease.expiry.milliseconds(since: now) / 1000)) }
        if lease.remainingSeconds > 0 || lease.isCheckpointPending {
            return .checkpointFirst(Command.leaseCheckpoint([(id: id, remainingSeconds: 0)]))
        }
        lease.expiry = now.adding(seconds: lease.ttlSeconds)
        lease.isRenewed = true
        if lease.checkpointQueuedAt == nil { scheduleCheckpoint(lease) }
        return .renewed(ttlSeconds: lease.ttlSeconds)
    }

    func status(_ id: Int64, now: LeaseTime, withKeys: Bool) -> LeaseStatus? {
        guard let lease = lease(id) else { return nil }
        return LeaseStatus(
            grantedTTLSeconds: lease.ttlSeconds,
            remainingSeconds: secondsLeft(lease, now: now),
            keys: withKeys ? lease.listedKeys : [])
    }

    /// At most `limit` leases, in no order. It neither sorts nor copies keys, because the replica waits meanwhile.
    func summaries(atMost limit: Int, now: LeaseTime) -> [LeaseSummary] {
        leases.values.prefix(limit).map { LeaseSummary($0, remainingSeconds: secondsLeft($0, now: now)) }
    }

    /// Nil unless this member is the leader. After a change of leader a lease may last longer than it was granted for. The
    /// reported time is capped at the TTL.
    private func secondsLeft(_ lease: Lease, now: LeaseTime) -> Int64? {
        isPrimary ? max(min(lease.expiry.milliseconds(since: now) / 1000, lease.ttlSeconds), 0) : nil
    }

    /// Expired leases whose revocation must be proposed now. Leases whose earlier revocation was not applied come
    /// first, then the others by expiry. Returns at most `limit` leases and respects the limit of revocations in
    /// progress; call it again when some have been applied.
    func expired(now: LeaseTime, dueBy horizon: LeaseTime, max limit: Int) -> [Int64] {
        guard isPrimary else { return [] }
        var found: [Int64] = []
        var visits = 0
        while found.count < limit, let lease = nextRetry(now: now) ?? nextExpired(now: horizon, &visits) {
            queueRetry(lease, at: now.adding(milliseconds: configuration.leaseRevokeRetryMilliseconds))
            found.append(lease.id)
        }
        return found
    }

    /// When `expired` must be called next; nil when nothing is planned.
    var nextRevocation: LeaseTime? {
        guard pendingWeight < configuration.outstandingLeaseRevokes, let due = expiries.min?.time else {
            return retries.min?.time
        }
        return min(due, retries.min?.time ?? .never)
    }

    func queueExpiry(_ lease: Lease) {
        let time = lease.expiry.adding(milliseconds: configuration.leaseGraceMilliseconds)
        lease.queuedAt = time
        expiries.insert(LeaseDeadline(time: time, id: lease.id))
    }

    /// Replaces an earlier retry of the lease.
    func queueRetry(_ lease: Lease, at time: LeaseTime) {
        lease.queuedAt = time
        retries.insert(LeaseDeadline(time: time, id: lease.id))
    }

    private func nextRetry(now: LeaseTime) -> Lease? {
        while let entry = retries.min, entry.time <= now {
            retries.removeMin()
            if let lease = lease(entry.id), lease.revocationWeight > 0, lease.queuedAt == entry.time {
                return lease
            }
        }
        return nil
    }

    private func nextExpired(now: LeaseTime, _ visits: inout Int) -> Lease? {
        while visits < Self.maxVisits, pendingWeight < configuration.outstandingLeaseRevokes,
            let entry = expiries.min, entry.time <= now
        {
            expiries.removeMin()
            visits += 1
            guard let lease = lease(entry.id), lease.revocationWeight == 0, lease.queuedAt == entry.time
            else { continue }
            if lease.expiry.adding(milliseconds: configuration.leaseGraceMilliseconds) > now {
                // The lease was renewed after it was queued.
                queueExpiry(lease)
                continue
            }
            lease.revocationWeight = 1 + lease.keys.count
            pendingWeight += lease.revocationWeight
            return lease
        }
        return nil
    }
}

/// The result of a lease renewal.
package enum LeaseRenewal: Equatable, Sendable {
    /// Renewed with this TTL.
    case renewed(ttlSeconds: Int64)
    /// Not renewed yet. Propose this command, and renew again once it has been applied.
    case checkpointFirst([UInt8])
    /// The lease does not exist. Respond with TTL 0.
    case notFound
    /// The lease has expired and its revocation has been proposed, so it can no longer be renewed. Respond with TTL 0,
    /// preferably after the revocation has been applied.
    case expired
    /// This member is not the leader, so it cannot renew leases.
    case notLeader
}

/// The state of a lease.
package struct LeaseStatus: Equatable, Sendable {
    package var grantedTTLSeconds: Int64
    /// Remaining time in whole seconds; 0 when expired; nil unless this member is the leader.
    package var remainingSeconds: Int64?
    /// Ascending if there are few; empty unless requested.
    package var keys: [[UInt8]]

    package init(grantedTTLSeconds: Int64, remainingSeconds: Int64?, keys: [[UInt8]]) {
        self.grantedTTLSeconds = grantedTTLSeconds
        self.remainingSeconds = remainingSeconds
        self.keys = keys
    }
}
