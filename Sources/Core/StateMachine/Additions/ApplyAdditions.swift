// Applies a command to which plugins have added something. Every check comes before the first write, because nothing
// can be rolled back afterwards.

import MoonraftKVCodec
import MoonraftMVCC

extension StateMachine {
    func applyWithAdditions(_ command: Command.Parts, _ requester: AuthorizedUser?, _ now: LeaseTime)
        throws(ApplyError) -> ApplyResult
    {
        let additions = try Additions(command.additions)
        guard command.kind.writesKeys else { throw .malformed }
        if let step = additions.timer, !timers.admits(step) { throw .timerStepTaken }
        let stale = firstStale(additions.reads)
        let plan = try WritePlan(self, command.kind, command.body, additions)
        if hasReadDamage { throw .dataLoss }
        if let stale {
            return ApplyResult(
                error: .conflict, unmet: [stale], revision: store.currentRevision,
                effect: .contention(contention(additions, lostAt: stale)))
        }

        openAdditions = OpenAdditions(writes: plan.added.withoutOverwritten, leases: additions.leases, now: now)
        defer { openAdditions = nil }
        try check(additions.leases, plan.added, command)
        var result = try applyIfRequirementsHold(command, plan, requester, now)
        guard result.error == nil, case .none = result.effect else { return result }
        if let step = additions.timer {
            timers.take(step)
            result.effect = .timerAdvanced
        } else if additions.isRetry {
            result.effect = .contention(contention(additions, lostAt: nil))
        }
        return result
    }

    private func contention(_ additions: Additions, lostAt stale: Int?) -> Contention {
        let reads = (stale.map { [additions.reads[$0]] } ?? []) + additions.reads.prefix(Contention.maxRanges - 1)
        return Contention(
            proposer: additions.proposer, isLost: stale != nil, ranges: reads.map(\.interval),
            reservationMilliseconds: additions.reservationMilliseconds)
    }

    // MARK: Checks

    private func firstStale(_ reads: [TrackedRead]) -> Int? {
        store.begin(reader: reader)
        defer { store.commit(reason: .client) }
        return reads.firstIndex { read in
            read.key.withUnsafeBytes { key in read.rangeEnd.withUnsafeBytes { !holds(read.expectation, key, $0) } }
        }
    }

    private func holds(
        _ expectation: TrackedRead.Expectation, _ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer
    ) -> Bool {
        var total: LiveTotal { store.total(inTransaction: key, rangeEnd: rangeEnd) }
        switch expectation {
        case .keys(let keys): return total.keys == keys
        case .keysAtLeast(let keys): return total.keys >= keys
        case .size(let keys, let bytes): return total == LiveTotal(keys: keys, bytes: bytes)
        case .value(let value):
            return store.metadata(inTransaction: key).flatMap(keyValue)?.value.elementsEqual(value) ?? false
        case .unchanged(let keys, let revision):
            var isUnchanged = total.keys == keys
            guard isUnchanged, keys > 0 else { return isUnchanged }
            store.metadataInRange(key: key, rangeEnd: rangeEnd) { _, metadata in
                isUnchanged = metadata.modRevision <= revision
                return isUnchanged
            }
            return isUnchanged
        }
    }

    /// - Throws: `leaseTTLTooLarge`, `leaseNotFound`, `corrupt`, `noSpace`.
    func check(_ leases: [SharedLease], _ writes: [AddedWrite], _ command: Command.Parts) throws(ApplyError) {
        for lease in leases where lease.ttlSeconds > configuration.maxLeaseTTLSeconds { throw .leaseTTLTooLarge }
        let revoked = command.kind == .leaseRevoke ? try NumberFields(command.body)[1] : 0
        for write in writes where write.lease != 0 {
            guard hasLease(write.lease), write.lease != revoked else { throw .leaseNotFound }
        }
        try rejectGrowth(cost: writes.reduce(0) { $0 &+ $1.cost })
    }

    // MARK: Inside the open transaction

    /// The lease that the running command may grant under this id.
    func sharedLease(_ id: Int64) -> SharedLease? { openAdditions?.leases.first { $0.id == id } }

    /// Whether a put of the running command can use this lease.
    func hasLease(_ id: Int64) -> Bool { lessor.contains(id) || sharedLease(id) != nil }

    /// Grants a shared lease when the first key needs it.
    func grantIfShared(_ id: Int64) {
        guard let now = openAdditions?.now, !lessor.contains(id), let lease = sharedLease(id) else { return }
        do throws(ApplyError) {
            _ = try lessor.grant(id: id, ttlSeconds: lease.ttlSeconds, isShared: true, now: now)
        } catch {
            preconditionFailure("the checked lease \(id) with a TTL of \(lease.ttlSeconds) s is not granted: \(error)")
        }
    }

    /// Ends the transaction of a command that has succeeded, after the writes that plugins have added to it.
    @inline(__always) func commitWrites(reason: EventReason) -> EventBatch? {
        guard let writes = openAdditions?.writes else { return store.commit(reason: reason) }
        return commit(adding: writes, reason: reason)
    }

    private func commit(adding writes: [AddedWrite], reason: EventReason) -> EventBatch? {
        var authors: [EventAuthor] = []
        for write in writes {
            if authors.last?.name != write.author {
                authors.append(EventAuthor(name: write.author, firstEvent: store.transactionChanges))
            }
            write.key.withUnsafeBytes { key in
                guard let value = write.value else {
                    return write.rangeEnd.withUnsafeBytes { _ = delete(key, $0) }
                }
                // The client that last used the lease may have no permission for this key.
                lessor.lease(write.lease)?.writer = nil
                value.withUnsafeBytes { put(key, $0, lease: write.lease) }
            }
        }
        return store.commit(reason: reason, authors: authors)
    }
}

extension Command.Kind {
    /// Whether plugins can add writes to such a command.
    fileprivate var writesKeys: Bool { self == .put || self == .deleteRange || self == .txn || self == .leaseRevoke }
}
