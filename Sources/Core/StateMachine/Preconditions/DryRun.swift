import MoonraftKVCodec

/// What a put, a delete or a transaction would do if it were the next entry.
package struct DryRunResult: Equatable, Sendable {
    /// Why it would be rejected; nil if it would be applied.
    package var error: ApplyError?
    /// As in `ApplyResult.unmet`.
    package var unmet: [Int] = []
    /// False if a transaction would take its failure branch.
    package var succeeds = true
    /// The paths of the operations that would run.
    package var paths: Set<String> = []
}

extension StateMachine {
    /// Makes the checks of apply and changes nothing. Tracked reads are not checked, because a conflict only repeats the
    /// evaluation. The caller must not hold a batch of the store.
    package func dryRun(_ entry: [UInt8]) -> DryRunResult {
        store.beginBatch()
        let hadReadDamage = hasReadDamage
        hasReadDamage = false
        defer {
            openWriteSet = nil
            hasReadDamage = hadReadDamage
            store.endBatch()
        }
        var result = DryRunResult()
        let cost = QuotaCost.entry(entry)
        entry.withUnsafeBytes { entry in
            do throws(ApplyError) {
                try dryRun(try Command.parse(entry), cost: cost, into: &result)
            } catch {
                result.error = error
            }
        }
        return hasReadDamage ? DryRunResult(error: .dataLoss) : result
    }

    private func dryRun(_ command: Command.Parts, cost: Int64, into result: inout DryRunResult) throws(ApplyError) {
        let requester = try admit(command)
        let writeSet = try WriteSetView(command.writeSet)
        let plan = try WritePlan(self, command.kind, command.body, writeSet.writes)
        result.succeeds = plan.succeeds
        result.paths = plan.paths
        openWriteSet = OpenWriteSet(writes: [], leases: writeSet.leases, now: .never)
        try check(writeSet.leases, plan.added, command, requester)
        let (unmet, forbids) = try evaluate(command.preconditions, command.kind, command.body, plan)
        result.unmet = unmet
        if forbids { throw .preconditionNotMet }

        let txn = command.kind == .txn ? try? TxnRequestView(command.body) : nil
        let put = command.kind == .put ? plan.puts.first : nil
        if let txn { try checkLeases(txn, requester) }
        if let put { try checkLease(of: put, requester) }
        try rejectGrowth(cost: cost)
        guard fitsQuota(cost: cost) else { throw .noSpace }

        store.begin(reader: reader)
        defer { store.commit() }
        if let txn { _ = try checkedPath(txn) }
        if let put { try checkPut(put) }
    }
}
