// Leases: their keys and their remaining time.
//
// Commands grant and revoke leases and write checkpoints; puts and deletes attach and detach keys. All of that is
// replicated. Expiry is not: only the leader ("primary") measures time, and it proposes to revoke expired leases
// (Lessor+Expiry.swift). On the other members a lease exists until that entry is applied. A new leader restarts
// each lease from its last checkpoint or from the full TTL (Lessor+Expiry.swift), so no lease ends early,
// whatever the clocks did.

import MoonraftKVCodec
import HeapModule

/// All leases of a member.
final class Lessor {
    private(set) var leases: [Int64: Lease] = [:]
    /// The serial of the newest lease.
    private var newestSerial: UInt64 = 0
    let configuration: StateMachineConfiguration

    /// Milliseconds that leaders have measured, up to the last checkpoint. Replicated: a new leader needs it to
    /// know how long ago a lease was checkpointed.
    private(set) var clock: Int64

    // Used only by the leader.
    private(set) var isPrimary = false
    /// Leases whose revocation has not been proposed, by the time at which it is due.
    var expiries = Heap<LeaseDeadline>()
    /// Leases whose revocation has been proposed, by the time at which to propose it again. Kept apart from `expiries`,
    /// because retries must continue even when the limit of revocations in progress is reached.
    var retries = Heap<LeaseDeadline>()
    /// Number of leases and keys whose revocation is in progress.
    var pendingWeight = 0
    /// Leases without a checkpoint, by the time at which to check whether they need one.
    var unrecorded = Heap<LeaseDeadline>()
    /// Leases with a checkpoint, by expiry.
    var recorded = Heap<LeaseDeadline>()
    private(set) var promotedAt = LeaseTime(milliseconds: 0)
    /// The time up to which `clock` counts once the last proposal has been applied.
    var clockReadAt = LeaseTime(milliseconds: 0)

    /// Leases that the next commit must write or delete.
    private(set) var changed: Set<Int64> = []

    init(configuration: StateMachineConfiguration, clock: Int64 = 0) {
        self.configuration = configuration
        self.clock = clock
    }

    var count: Int { leases.count }

    func contains(_ id: Int64) -> Bool { leases[id] != nil }

    func lease(_ id: Int64) -> Lease? { leases[id] }

    /// All leases in the order of their ids.
    var sortedByID: [Lease] { leases.values.sorted { $0.id < $1.id } }

    /// The ids by expiry, as in etcd's listing, then in the order of their grants. etcd's clock is fine enough that
    /// two leases granted one after the other have different expiry times.
    ///
    /// A follower knows no expiry, so etcd's list has no order there. Sorting the ids alone is much cheaper.
    var idsByExpiry: [Int64] {
        guard isPrimary else { return leases.keys.sorted() }
        // Sorting the objects themselves would follow two pointers for each comparison.
        return leases.values.map { (expiry: $0.expiry, serial: $0.serial, id: $0.id) }
            .sorted { $0.expiry != $1.expiry ? $0.expiry < $1.expiry : $0.serial < $1.serial }
            .map(\.id)
    }

    // MARK: Commands

    /// - Returns: the granted TTL.
    /// - Throws: `leaseNotFound` for id 0, as in etcd; `leaseTTLTooLarge`; `leaseExists`.
    func grant(id: Int64, ttlSeconds: Int64, owner: AuthName = "", isShared: Bool = false, now: LeaseTime)
        throws(ApplyError) -> Int64
    {
        if id == 0 { throw .leaseNotFound }
        if ttlSeconds > configuration.maxLeaseTTLSeconds { throw .leaseTTLTooLarge }
        if leases[id] != nil { throw .leaseExists }
        let ttl = max(ttlSeconds, configuration.minimumLeaseTTLSeconds)
        let lease = Lease(id: id, ttlSeconds: ttl, owner: owner, isShared: isShared, serial: nextSerial())
        leases[id] = lease
        changed.insert(id)
        if isPrimary { start(lease, now: now, extendMilliseconds: 0) }
        return ttl
    }

    /// Leaves these leases without an owner.
    func disown(where isLost: (Lease) -> Bool) {
        for lease in leases.values where !lease.owner.isEmpty && isLost(lease) {
            lease.disown()
            changed.insert(lease.id)
        }
    }

    /// Removes a lease whose keys the caller has deleted.
    func remove(_ id: Int64) {
        guard let lease = leases.removeValue(forKey: id) else { return }
        pendingWeight -= lease.revocationWeight
        changed.insert(id)
        dropStaleEntries()
    }

    /// Records the remaining time of a lease; 0 removes the record. Ignores a lease that no longer exists, because
    /// its revocation may have been applied first.
    ///
    /// - Returns: whether the lease exists.
    func checkpoint(id: Int64, remainingSeconds: Int64, now: LeaseTime) -> Bool {
        guard let lease = leases[id] else { return false }
        lease.remainingSeconds = min(max(remainingSeconds, 0), lease.ttlSeconds)
        lease.checkpointedAt = lease.remainingSeconds > 0 ? clock : 0
        changed.insert(id)
        if isPrimary { checkpointed(lease, now: now) }
        return true
    }

    /// Advances the clock by a value from the log.
    func advanceClock(milliseconds: Int64) {
        let (sum, overflow) = clock.addingReportingOverflow(max(milliseconds, 0))
        clock = overflow ? .max : sum
    }

    /// The highest ``Lease/deleteBytes`` that any lease has had. Until that is large, no write needs a look at its leases.
    private(set) var largestDeleteBytes = 0

    func attach(_ key: UnsafeRawBufferPointer, to id: Int64) {
        guard let lease = leases[id], case (true, let added) = lease.keys.insert(HashedKey(key)) else { return }
        lease.noteAttached(added.bytes)
        lease.deleteBytes += RequestCost.deleteBytes(keys: 1, keyBytes: key.count)
        largestDeleteBytes = max(largestDeleteBytes, lease.deleteBytes)
    }

    func detach(_ key: UnsafeRawBufferPointer, from id: Int64) {
        guard let lease = leases[id], let removed = lease.keys.remove(HashedKey(key)) else { return }
        lease.noteDetached(removed.bytes)
        lease.deleteBytes -= RequestCost.deleteBytes(keys: 1, keyBytes: key.count)
    }

    func detachAll() {
        for lease in leases.values {
            lease.keys = []
            lease.ends = []
            lease.censuses = []
            lease.deleteBytes = 0
        }
    }

    /// Gives every lease its full TTL at the next `promote`.
    func forgetCheckpoints() {
        for lease in leases.values where lease.remainingSeconds > 0 {
            lease.remainingSeconds = 0
            lease.checkpointedAt = 0
            changed.insert(lease.id)
        }
    }

    /// Records that a script attaches a key. A key that is on the lease already stays what it is.
    func noteCause(of write: AddedWriteView) {
        guard let lease = leases[write.lease], !lease.isShared, !lease.keys.contains(HashedKey(write.key)) else {
            return
        }
        // Such a caller was not asked for its access to the lease, and gets none.
        let cause = write.cause
        let followsKey = cause.map { lease.keys.contains(HashedKey(bytes: $0.key)) } ?? false
        if lease.scriptKeys.add(write.key.array, by: write.plugin, for: followsKey ? nil : cause) {
            lease.censuses = []
            changed.insert(lease.id)
        }
    }

    /// Adds a lease read from the backend. `attach` adds its keys afterwards.
    ///
    /// A record from etcd does not say when its checkpoint was written. Then no time has passed since, so the
    /// lease cannot end early. The next commit writes that time, so that later restarts read the same.
    func restore(_ record: LeaseRecord) {
        let ttl = min(
            max(record.ttlSeconds, configuration.minimumLeaseTTLSeconds),
            configuration.maxLeaseTTLSeconds)
        leases[record.id] = Lease(
            id: record.id, ttlSeconds: ttl, owner: record.owner, isShared: record.isShared, serial: nextSerial(),
            remainingSeconds: min(max(record.remainingSeconds, 0), ttl),
            checkpointedAt: min(max(record.checkpointedAt ?? clock, 0), clock))
        leases[record.id]?.scriptKeys = record.scriptKeys
        if record.remainingSeconds > 0, record.checkpointedAt == nil { changed.insert(record.id) }
    }

    /// Adds or replaces a lease of another cluster. Its time begins with `promote`.
    func adopt(_ record: LeaseRecord) {
        remove(record.id)
        var record = record
        record.checkpointedAt = clock
        restore(record)
        changed.insert(record.id)
    }

    private func nextSerial() -> UInt64 {
        newestSerial += 1
        return newestSerial
    }

    /// Called when the leases in `changed` are on their way to the backend.
    func clearChanged() { changed.removeAll(keepingCapacity: true) }

    // MARK: Leadership

    /// Makes this member the primary lessor after it has applied everything that earlier leaders proposed.
    func promote(now: LeaseTime, extendMilliseconds: Int64) {
        resetSchedules()
        isPrimary = true
        promotedAt = now
        clockReadAt = now
        for lease in sortedByID {
            lease.isRenewed = true
            start(lease, now: now, extendMilliseconds: extendMilliseconds)
        }
    }

    /// Ends this member's role as primary lessor. No lease expires here any more.
    func demote() {
        if !isPrimary { return }
        resetSchedules()
        isPrimary = false
        for lease in leases.values { lease.expiry = .never }
    }

    private func resetSchedules() {
        expiries = []
        retries = []
        unrecorded = []
        recorded = []
        pendingWeight = 0
        for lease in leases.values {
            lease.queuedAt = nil
            lease.revocationWeight = 0
            lease.checkpointQueuedAt = nil
            lease.isCheckpointPending = false
        }
    }

    private func start(_ lease: Lease, now: LeaseTime, extendMilliseconds: Int64) {
        lease.expiry = now.adding(milliseconds: millisecondsLeft(lease))
            .adding(milliseconds: extendMilliseconds)
        queueExpiry(lease)
        scheduleCheckpoint(lease)
    }

    // MARK: Queues

    /// Removes entries of leases that no longer exist; otherwise they would stay until their time comes, which may
    /// be never. A queue therefore holds at most about twice as many entries as there are leases.
    func dropStaleEntries() {
        let limit = 2 * leases.count + Self.spareQueueEntries
        if expiries.count > limit { expiries.removeAll { leases[$0.id]?.queuedAt != $0.time } }
        if retries.count > limit { retries.removeAll { leases[$0.id]?.queuedAt != $0.time } }
        if unrecorded.count > limit { unrecorded.removeAll { leases[$0.id]?.checkpointQueuedAt != $0.time } }
        if recorded.count > limit { recorded.removeAll { !isRecorded($0) } }
    }

    private static let spareQueueEntries = 64

    /// Entries in all queues, including stale ones.
    var queuedCount: Int { expiries.count + retries.count + unrecorded.count + recorded.count }
}
