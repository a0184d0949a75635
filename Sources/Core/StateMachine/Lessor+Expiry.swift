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

// Records the remaining time of leases for new leaders and restarted members.
//
// Renewals are not replicated. Without further information a new leader must give every lease its full TTL, and a
// lease that nobody renews would be extended by every restart. When a lease has not been renewed for a while, the
// leader therefore writes one checkpoint with its remaining seconds. After that only `clock` advances. It is a
// single number for all leases, and each checkpoint command advances it, whether or not it lists further leases.
//
// A renewal voids the checkpoint, and a new leader must know this before the client gets its response. The renewal
// therefore proposes a checkpoint of 0 first and completes after that has been applied. A client that renews within two
// thirds of the TTL gets no checkpoint, so its renewals do not wait for the log. Only the first renewal can: until then
// the lease looks like one that nobody will renew.
//
//   t =  0 s   grant of 60 s          checkpoint: none
//   t =  1 s   silent for a second    checkpoint: 59 s at clock 0
//   t =  9 s   the clock moves on     clock 8 s
//   t = 10 s   another leader         59 s − 8 s = 51 s left

extension Lessor {
    /// Time without a renewal after which a newly granted lease gets a checkpoint. Clients that keep a lease alive
    /// start at once.
    private static let silenceAfterGrantMilliseconds: Int64 = 1000
    /// A lease with less time than this gets no checkpoint.
    private static let leastRecordedMilliseconds: Int64 = 2000
    private static let leastClockPauseMilliseconds: Int64 = 1000

    /// The remaining time that a new leader gives the lease: the time left since its last checkpoint, or the full TTL.
    func millisecondsLeft(_ lease: Lease) -> Int64 {
        if lease.remainingSeconds == 0 { return 1000 * lease.ttlSeconds }
        return max(0, 1000 * lease.remainingSeconds - (clock - lease.checkpointedAt))
    }

    /// Proposes all checkpoints that are due, in one command.
    ///
    /// - Parameter propose: returns whether the command is in the log now.
    func checkpoint(now: LeaseTime, propose: ([UInt8]) -> Bool) {
        guard isPrimary else { return }
        let silent = takeSilent(now: now)
        if silent.isEmpty {
            guard let due = nextClock, due <= now else { return }
        }
        var checkpoints: [(id: Int64, remainingSeconds: Int64)] = []
        checkpoints.reserveCapacity(silent.count)
        for lease in silent {
            // Rounded up, because a lease must not end early.
            let seconds = (lease.expiry.milliseconds(since: now) + 999) / 1000
            checkpoints.append((id: lease.id, remainingSeconds: seconds))
        }
        let passed = now.milliseconds(since: clockReadAt)
        let isProposed = propose(Command.leaseCheckpoint(checkpoints, clockMilliseconds: passed))
        if isProposed { clockReadAt = now }
        for lease in silent {
            lease.isCheckpointPending = isProposed
            if !isProposed {
                queueCheckpoint(lease, at: now.adding(milliseconds: Self.silenceAfterGrantMilliseconds))
            }
        }
    }

    /// When `checkpoint(now:propose:)` must be called next; nil when nothing is planned.
    var nextCheckpoint: LeaseTime? {
        guard let unrecorded = unrecorded.min?.time else { return nextClock }
        return min(unrecorded, nextClock ?? .never)
    }

    /// Handles an applied checkpoint on the leader.
    func checkpointed(_ lease: Lease, now: LeaseTime) {
        if lease.remainingSeconds > 0 {
            lease.isCheckpointPending = false
            recorded.insert(LeaseDeadline(time: lease.expiry, id: lease.id))
            dropStaleEntries()
        } else if lease.checkpointQueuedAt == nil {
            // The renewal that caused this checkpoint follows soon. Give it time to arrive.
            queueCheckpoint(lease, at: now.adding(milliseconds: Self.silenceAfterGrantMilliseconds))
        }
    }

    func isRecorded(_ entry: LeaseDeadline) -> Bool {
        guard let lease = lease(entry.id) else { return false }
        return lease.remainingSeconds > 0 && lease.expiry == entry.time
    }

    func scheduleCheckpoint(_ lease: Lease) {
        if lease.remainingSeconds > 0 {
            recorded.insert(LeaseDeadline(time: lease.expiry, id: lease.id))
        } else if let due = checkpointTime(lease) {
            queueCheckpoint(lease, at: due)
        }
    }

    /// When the lease is due for a checkpoint if it is not renewed; nil when too little time would be left. Clients
    /// renew after a third of the TTL, some after half of it. Two thirds leave room for their jitter and for delays.
    private func checkpointTime(_ lease: Lease) -> LeaseTime? {
        let ttl = 1000 * lease.ttlSeconds
        let silence =
            lease.isRenewed
            ? max(ttl / 3 * 2, Self.silenceAfterGrantMilliseconds) : Self.silenceAfterGrantMilliseconds
        if ttl - silence < Self.leastRecordedMilliseconds { return nil }
        return lease.expiry.adding(milliseconds: silence - ttl)
    }

    private func queueCheckpoint(_ lease: Lease, at time: LeaseTime) {
        lease.checkpointQueuedAt = time
        unrecorded.insert(LeaseDeadline(time: time, id: lease.id))
    }

    /// Leases that have not been renewed for long enough, at most as many as fit into one command.
    private func takeSilent(now: LeaseTime) -> [Lease] {
        var silent: [Lease] = []
        var visits = 0
        while silent.count < configuration.leaseCheckpointsPerCommand, visits < Self.maxVisits,
            let entry = unrecorded.min, entry.time <= now
        {
            unrecorded.removeMin()
            visits += 1
            guard let lease = lease(entry.id), lease.checkpointQueuedAt == entry.time else { continue }
            lease.checkpointQueuedAt = nil
            if lease.remainingSeconds > 0 || lease.isCheckpointPending || lease.revocationWeight > 0 { continue }
            guard let due = checkpointTime(lease) else { continue }
            if due > now {
                // The lease was renewed after it was queued.
                queueCheckpoint(lease, at: due)
            } else if lease.expiry > now {
                silent.append(lease)
            }
        }
        return silent
    }

    /// When the clock must be advanced next; nil while no checkpoint depends on it. The interval shrinks as the
    /// first expiry approaches. A new leader starts with short intervals; otherwise a lease could live forever when
    /// the leader changes every few seconds.
    private var nextClock: LeaseTime? {
        while let first = recorded.min, !isRecorded(first) { recorded.removeMin() }
        guard let first = recorded.min else { return nil }
        let longest = min(
            first.time.milliseconds(since: clockReadAt) / 8, clockReadAt.milliseconds(since: promotedAt),
            configuration.leaseCheckpointIntervalMilliseconds)
        return clockReadAt.adding(milliseconds: max(longest, Self.leastClockPauseMilliseconds))
    }
}
