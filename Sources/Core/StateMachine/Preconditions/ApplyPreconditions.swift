// Evaluates the preconditions of a command before it is applied.

import MoonraftKVCodec
import MoonraftMVCC

extension StateMachine {
    /// Carries out a command unless one of its preconditions forbids it.
    ///
    /// - Parameter plan: nil if nothing has needed it yet.
    func applyIfPreconditionsHold(
        _ command: Command.Parts, _ plan: WritePlan?, _ requester: Principal?, _ now: LeaseTime
    ) throws(ApplyError) -> ApplyResult {
        if command.preconditions.isEmpty { return try carryOut(command, requester, now) }
        let (unmet, forbids) = try evaluate(command.preconditions, command.kind, command.body, plan)
        if hasReadDamage { throw .dataLoss }
        if forbids { return ApplyResult(error: .preconditionNotMet, unmet: unmet, revision: store.currentRevision) }
        var result = try carryOut(command, requester, now)
        result.unmet = unmet
        return result
    }

    /// Evaluates the preconditions of a command without applying it.
    ///
    /// - Returns: which preconditions are not met, as in `ApplyResult.unmet`, and whether one of them forbids the
    ///   command.
    /// - Throws: `malformed`.
    package func evaluate(
        _ preconditions: UnsafeRawBufferPointer, of kind: Command.Kind, _ body: UnsafeRawBufferPointer,
        adding encodedWriteSet: UnsafeRawBufferPointer
    ) throws(ApplyError) -> (unmet: [Int], forbids: Bool) {
        let writeSet = try WriteSetView(encodedWriteSet, endsLease: true)
        openWriteSet = OpenWriteSet(writes: [], leases: writeSet.leases, now: .never)
        defer { openWriteSet = nil }
        return try evaluate(preconditions, kind, body, try WritePlan(self, kind, body, writeSet.writes))
    }

    func evaluate(
        _ encoded: UnsafeRawBufferPointer, _ kind: Command.Kind, _ body: UnsafeRawBufferPointer, _ known: WritePlan?
    ) throws(ApplyError) -> (unmet: [Int], forbids: Bool) {
        let preconditions = try PreconditionView.all(in: encoded)
        var plan = known
        if plan == nil, preconditions.contains(where: \.needsPlan) { plan = try WritePlan(self, kind, body) }
        let forecast = preconditions.contains(where: \.needsForecast) ? plan?.forecast() : nil
        store.begin(reader: reader)
        defer { store.commit() }
        var unmet: [Int] = []
        for (index, precondition) in preconditions.enumerated() {
            if let position = precondition.operation, plan?.runs(position) != true { continue }
            var isMet = false
            for condition in precondition.alternatives where !isMet {
                if condition.kind.isAboutOutcome, let forecast {
                    isMet = holds(condition, after: forecast)
                } else {
                    isMet = try holds(condition, before: precondition.operation, plan)
                }
            }
            if !isMet { unmet.append(index) }
        }
        return (unmet, unmet.contains { !preconditions[$0].isAdvisory })
    }

    /// Evaluates a condition on the state before the command, or before one of its operations.
    private func holds(_ condition: ConditionView, before position: OperationPosition?, _ plan: WritePlan?)
        throws(ApplyError) -> Bool
    {
        func earlier(_ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer) -> WriteForecast? {
            position.flatMap { plan?.forecast(before: $0, in: KeyInterval(key.array, rangeEnd.array)) }
        }
        let key = condition.key
        let rangeEnd = condition.rangeEnd
        switch condition.kind {
        case .compare:
            let compare = try decode(condition.operand, as: CompareView.init)
            return earlier(compare.key, compare.rangeEnd)?.holds(compare, on: self) ?? holds(compare)
        case .oldest: return isOldest(condition.operand, key, rangeEnd)
        default:
            let total =
                earlier(key, rangeEnd)?.totals(in: store, key, rangeEnd).after
                ?? store.total(inTransaction: key, rangeEnd: rangeEnd)
            return (total.keys > 0) == (condition.kind == .present)
        }
    }

    /// Evaluates a condition on what the whole command does.
    private func holds(_ condition: ConditionView, after writes: WriteForecast) -> Bool {
        let key = condition.key
        let rangeEnd = condition.rangeEnd
        if condition.kind == .deletesAtMost {
            return writes.deletions(in: store, key, rangeEnd).keys <= condition.limit
        }
        if condition.kind == .leaseAtMost {
            return writes.leases(in: store, key, rangeEnd).allSatisfy { id in
                (sharedLease(id)?.lifetimeSeconds ?? lessor.lease(id)?.ttlSeconds).map { $0 <= condition.limit }
                    ?? false
            }
        }
        let (before, after) = writes.totals(in: store, key, rangeEnd)
        // A limit can be set when it is exceeded already. A write may then still pass if it does not make things worse.
        return switch condition.kind {
        case .keysAtMost: after.keys <= condition.limit || after.keys <= before.keys
        case .keysAtLeast: after.keys >= condition.limit || after.keys >= before.keys
        default: after.bytes <= condition.limit || after.bytes <= before.bytes
        }
    }

    private func isOldest(
        _ holder: UnsafeRawBufferPointer, _ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer
    ) -> Bool {
        guard let created = store.metadata(inTransaction: holder)?.createRevision else { return false }
        var isOldest = true
        store.metadataInRange(key: key, rangeEnd: rangeEnd) { _, other in
            isOldest = other.createRevision >= created
            return isOldest
        }
        return isOldest
    }
}
