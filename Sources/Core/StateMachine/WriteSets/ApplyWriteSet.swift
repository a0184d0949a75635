// Applies a command to which plugins have added something. Every check comes before the first write, because nothing
// can be rolled back afterwards.

import MoonraftKVCodec
import MoonraftMVCC

extension StateMachine {
    func applyWithWriteSet(_ command: Command.Parts, _ requester: Principal?, _ now: LeaseTime)
        throws(ApplyError) -> ApplyResult
    {
        let writeSet = try WriteSetView(
            command.writeSet, endsLease: command.kind == .leaseRevoke && featureLevel >= .release06)
        guard command.kind.writesKeys else { throw .malformed }
        if let step = writeSet.timer, !timers.admits(step) { throw .timerStepTaken }
        let stale = firstStale(writeSet.reads)
        // Most added writes run whatever the command does.
        let needsPlan = !command.preconditions.isEmpty || writeSet.writes.contains { !$0.path.isEmpty }
        let plan = needsPlan ? try WritePlan(self, command.kind, command.body, writeSet.writes) : nil
        if hasReadDamage { throw .dataLoss }
        if let stale {
            var result = ApplyResult(error: .conflict, unmet: [stale.position], revision: store.currentRevision)
            result.scriptEffects = [.contention(contention(writeSet, lostAt: stale))]
            return result
        }

        let added = plan?.added ?? writeSet.writes
        openWriteSet = OpenWriteSet(
            writes: added.withoutOverwritten, leases: writeSet.leases, now: now, signature: command.signature)
        defer { openWriteSet = nil }
        try check(writeSet.leases, added, command, requester)
        var result = try applyIfPreconditionsHold(command, plan, requester, now)
        // The other errors of a result depend on the member, and concern only the response.
        guard result.error != .preconditionNotMet else { return result }
        if let step = writeSet.timer {
            timers.take(step)
            result.scriptEffects.append(.timerAdvanced)
        }
        if writeSet.isRetry { result.scriptEffects.append(.contention(contention(writeSet, lostAt: nil))) }
        if !writeSet.missedBy.isEmpty, let end = endedKeys(result) {
            for plugin in writeSet.missedBy { timers.note(end, missedBy: plugin) }
            result.scriptEffects.append(.missed(end, plugins: writeSet.missedBy))
        }
        return result
    }

    /// Nil if the command has found no key to delete.
    private func endedKeys(_ result: ApplyResult) -> MissedEnds.End? {
        if case .leaseRevoked(let id, _, let keys) = result.effect {
            return keys == 0 ? nil : MissedEnds.End(revision: result.revision, lease: id, keys: keys)
        }
        // The only other command of this kind deletes the key of a lock call.
        return result.events == nil ? nil : MissedEnds.End(revision: result.revision, lease: 0, keys: 1)
    }

    private typealias StaleRead = (position: Int, key: [UInt8])

    private func contention(_ writeSet: WriteSetView, lostAt stale: StaleRead?) -> Contention {
        let first = stale.map { [writeSet.reads[$0.position].interval] } ?? []
        var contention = Contention(
            proposer: writeSet.proposer, isLost: stale != nil,
            ranges: first + Contention.cover(writeSet.reads.map(\.interval), limit: Contention.maxRanges - 1),
            reservationMilliseconds: writeSet.reservationMilliseconds)
        contention.isRepeated = writeSet.isRetry
        contention.changedKey = stale?.key ?? []
        return contention
    }

    // MARK: Checks

    private func firstStale(_ reads: [TrackedReadView]) -> StaleRead? {
        if reads.isEmpty { return nil }
        store.begin(reader: reader)
        defer { store.commit() }
        for (position, read) in reads.enumerated() {
            var changed: [UInt8]?
            if !holds(read.expectation, read.key, read.rangeEnd, &changed) {
                return (position, changed ?? read.key.array)
            }
        }
        return nil
    }

    /// - Parameter changed: gets a key that was written since the read, if one is found.
    private func holds(
        _ expectation: TrackedRead.Expectation, _ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer,
        _ changed: inout [UInt8]?
    ) -> Bool {
        var total: LiveTotal { store.total(inTransaction: key, rangeEnd: rangeEnd) }
        switch expectation {
        case .keys(let keys): return total.keys == keys
        case .keysAtLeast(let keys): return total.keys >= keys
        case .size(let keys, let bytes): return total == LiveTotal(keys: keys, bytes: bytes)
        case .value(let value):
            return store.metadata(inTransaction: key).flatMap(keyValue)?.value.elementsEqual(value) ?? false
        case .unchanged(let keys, let revision):
            if rangeEnd.isEmpty {
                let written = store.metadata(inTransaction: key)?.modRevision
                return written.map { keys == 1 && $0 <= revision } ?? (keys == 0)
            }
            // The range may have grown a lot, so the search for the changed key ends after as many as the script has seen.
            var visited = 0
            store.metadataInRange(key: key, rangeEnd: rangeEnd) { key, metadata in
                if metadata.modRevision > revision { changed = key.array }
                visited += 1
                return changed == nil && visited <= keys
            }
            return changed == nil && visited == keys
        case .leased(let id, let keys, let revision):
            // Without the lease, the command itself fails.
            guard let lease = lessor.lease(id) else { return true }
            let interval = KeyInterval(key.array, rangeEnd.array)
            let found = lease.keys.lazy.map(\.bytes).filter(interval.contains)
            changed = found.filter { [store] key in
                key.withUnsafeBytes { store.metadata(inTransaction: $0)?.modRevision ?? .max } > revision
            }.min { $0.lexicographicallyPrecedes($1) }
            return changed == nil && found.count == keys
        }
    }

    /// - Throws: `leaseTTLTooLarge`, `leaseNotFound`, `permissionDenied`, `corrupt`, `noSpace`.
    func check(_ leases: [SharedLease], _ writes: [AddedWriteView], _ command: Command.Parts, _ requester: Principal?)
        throws(ApplyError)
    {
        for lease in leases where lease.ttlSeconds > configuration.maxLeaseTTLSeconds { throw .leaseTTLTooLarge }
        let revoked = command.kind == .leaseRevoke ? try NumberFields(command.body)[1] : 0
        for write in writes where write.lease != 0 {
            guard hasLease(write.lease), write.lease != revoked else { throw .leaseNotFound }
        }
        try checkLeases(of: writes, requester)
        try rejectGrowth(cost: writes.reduce(0) { $0 &+ $1.cost })
    }

    // MARK: Inside the open transaction

    /// The lease that the running command may grant under this id.
    func sharedLease(_ id: Int64) -> SharedLease? { openWriteSet?.leases.first { $0.id == id } }

    /// Whether a put of the running command can use this lease.
    func hasLease(_ id: Int64) -> Bool { lessor.contains(id) || sharedLease(id) != nil }

    /// Grants a shared lease when the first key needs it.
    func grantIfShared(_ id: Int64) {
        guard let now = openWriteSet?.now, !lessor.contains(id), let lease = sharedLease(id) else { return }
        do throws(ApplyError) {
            _ = try lessor.grant(id: id, ttlSeconds: lease.ttlSeconds, isShared: true, now: now)
        } catch {
            preconditionFailure("the checked lease \(id) with a TTL of \(lease.ttlSeconds) s is not granted: \(error)")
        }
    }

    /// Ends the transaction of a command that has succeeded, after the writes that plugins have added to it.
    @inline(__always) func commitWrites() -> EventBatch? {
        guard let openWriteSet else { return store.commit() }
        return commit(adding: openWriteSet)
    }

    private func commit(adding open: OpenWriteSet) -> EventBatch? {
        var author: KeySlice?
        for write in open.writes {
            if exchange(&author, with: KeySlice(write.author)) != KeySlice(write.author) {
                attribute(to: Author.stored(.plugin, plugin: write.plugin, signature: open.signature))
            }
            guard let value = write.value else {
                _ = delete(write.key, write.rangeEnd)
                continue
            }
            if write.lease != 0, featureLevel >= .release06 { lessor.noteCause(of: write) }
            put(write.key, value, lease: write.lease)
        }
        return store.commit()
    }
}

extension Command.Kind {
    /// Whether plugins can add writes to such a command.
    package var writesKeys: Bool { self == .put || self == .deleteRange || self == .txn || self == .leaseRevoke }
}

/// An entry has lost a conflict, or its retry has succeeded. Members use this to take turns at keys that many clients
/// write. It never influences what an entry does.
package struct Contention: Equatable, Sendable {
    static let maxRanges = 16

    package var proposer: UInt64
    package var isLost: Bool
    /// Whether the request has lost before. Writes without scripts then wait for it too.
    package var isRepeated = false
    /// Ranges that cover what the entry has read. The one that had changed is the first.
    package var ranges: [KeyInterval]
    package var reservationMilliseconds: UInt64
    /// A key that had changed, or else the start of the range in which one was deleted; empty unless `isLost`.
    package var changedKey: [UInt8] = []

    package init(proposer: UInt64, isLost: Bool, ranges: [KeyInterval], reservationMilliseconds: UInt64) {
        self.proposer = proposer
        self.isLost = isLost
        self.ranges = ranges
        self.reservationMilliseconds = reservationMilliseconds
    }

    /// At most `limit` intervals that cover all of these. Neighbours with the longest common prefix are joined first, so the
    /// keys between unrelated prefixes stay free.
    static func cover(_ intervals: [KeyInterval], limit: Int) -> [KeyInterval] {
        if intervals.count <= limit { return intervals }
        let sorted = intervals.sorted { $0.from.lexicographicallyPrecedes($1.from) }
        let gaps = sorted.indices.dropFirst().map { position in
            (
                common: zip(sorted[position - 1].from, sorted[position].from).prefix { $0 == $1 }.count,
                position: position
            )
        }
        let starts = [0] + gaps.sorted(by: <).prefix(limit - 1).map(\.position).sorted()
        return zip(starts, starts.dropFirst() + [sorted.count]).map { start, end in
            sorted[start..<end].reduce(sorted[start]) { $0.joined(with: $1) }
        }
    }
}

extension KeyInterval {
    /// Stands for a lease in reservations: a put with the lease counts as a write of this key.
    package init(lease: Int64) { self.init(Array("moonraft:lease/\(lease)".utf8)) }
}
