// The leader keeps the writes of all members within its quotas for the database and the key index, and within its disk.
//
// The member that receives a write checks the quota, but it does not see the unfinished writes of other members, and it
// may lag behind. Only the leader sees them all. It postpones a write that might not fit: the write returns to its
// member and is proposed again at the next tick. If the database is really full, the leader appends the NOSPACE alarm
// first, and every member rejects the write at apply. So the quota decides what enters the log, never how it is applied.
//
// The leader's limit is a sixteenth above its own quota. It counts the measured size of its database, and twice the
// cost of the writes that it has not measured yet, because pages are not always full. If a write might not fit, it
// commits its database to measure it. Commands that need no space do not wait, and a postponed write reserves none.

import MoonraftBase
import MoonraftRaftCore
import MoonraftStateMachine

extension Replica {
    /// Decides which commands the leader may append now. Appends the alarm if the database or the key index is full.
    func findSpace(for entries: some Sequence<[UInt8]>, now: Instant) -> SpaceDecision {
        var decision = SpaceDecision(isDiskFull: backend.disk.rejectsWrites)
        // A full index leaves no space, whatever the size of the database.
        let quota = machine.store.isIndexFull ? 0 : machine.configuration.effectiveQuotaBytes
        if quota == nil, backend.disk.room.bytes == DiskRoom.maxBytes, !decision.isDiskFull { return decision }
        if leaderState.quotaLedger.term != raft.term { leaderState.quotaLedger = QuotaLedger(raft, machine) }
        leaderState.quotaLedger.release(through: machine.appliedIndex)
        var budget = QuotaBudget(
            quotaBytes: quota, measuredBytes: machine.storageBytes,
            unmeasuredBytes: Int64(pendingBytes) + leaderState.quotaLedger.unappliedCost, isCompacting: isCompacting,
            disk: backend.disk)
        // Behind an alarm, writes need no space: they fail at apply.
        var isBehindAlarm = machine.hasNoSpaceAlarm
        for (position, entry) in entries.enumerated() {
            let cost = QuotaCost.entry(entry, store: machine.store)
            if cost == 0, !backend.disk.claimLog(bytes: entry.count) {
                // A delete is never rejected for a full disk. Puts of this batch get their error at the next attempt.
                decision.isDiskFull = false
                decision.postponed.append(position)
                continue
            }
            let verdict = isBehindAlarm ? .fits : budget.claim(cost)
            if verdict == .full {
                let alarm = Command.alarm(.activate, member: raft.id, type: .noSpace, origin: .core)
                isBehindAlarm = proposeOwn([alarm], now: now)
            }
            if verdict == .fits || isBehindAlarm {
                decision.cost += cost
            } else {
                decision.postponed.append(position)
            }
        }
        // A commit replaces the estimate by a measurement, so do not wait for the batch interval.
        if !decision.postponed.isEmpty { backend.schedule.requestCommit() }
        return decision
    }

    /// Runs at each tick.
    func relieveDisk() {
        announce { [isFull = backend.disk.room.isFull] in $0.isDiskFull = isFull }
        if !awaitsSnapshot, let release = backend.disk.takeRelease() { effects.release = release }
        backend.disk.review(raft, participation, liveness)
    }

    package var expectsCompaction: Bool { isCompacting || backend.canCompactForQuota(machine) }

    var exhaustedStorage: StorageUse? { .exhausted(of: machine, pendingBytes: pendingBytes) }
}

extension StorageUse {
    /// For the log.
    var summary: String {
        isIndex
            ? "the key index uses \(bytes) bytes, and limits writes above \(quota)"
            : "the database uses \(bytes) bytes of its quota of \(quota)"
    }

    /// The use of the database or of the key index, whichever is nearer to rejecting writes.
    static func scarcest(of machine: StateMachine) -> StorageUse {
        let store = machine.store
        let index = StorageUse(
            bytes: Int64(store.indexQuotaUse), quota: Int64(store.configuration.indexSoftQuotaBytes), isIndex: true)
        guard let quota = machine.configuration.effectiveQuotaBytes else { return index }
        let database = StorageUse(bytes: machine.storageBytes, quota: quota)
        return index.fraction > database.fraction ? index : database
    }

    /// What has caused a NOSPACE alarm of this member; nil if it has no quota.
    static func exhausted(of machine: StateMachine, pendingBytes: Int) -> StorageUse? {
        let store = machine.store
        if store.isIndexFull || store.isIndexFullOfTombstones {
            return StorageUse(
                bytes: Int64(store.indexQuotaUse), quota: Int64(store.configuration.indexQuotaBytes), isIndex: true)
        }
        let bytes = machine.storageBytes &+ Int64(pendingBytes)
        return machine.configuration.effectiveQuotaBytes.map { StorageUse(bytes: bytes, quota: $0) }
    }
}
