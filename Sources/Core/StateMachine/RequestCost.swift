import MoonraftKVCodec
import MoonraftMVCC

/// What a put, a delete or a transaction would cost if it were applied now. Both branches of a transaction count, because
/// either may run by then.
///
/// A member estimates this before it proposes a request. Limits on it never decide how an entry is applied.
package struct RequestCost: Equatable, Sendable {
    /// The work that a client can avoid by asking for less, and the size of the response.
    package var limited = OperationCost()
    /// The other steps, mostly those of deleting keys. They have no limit: each key was written once and is deleted once, and clients rely on
    /// large deletes.
    package var unlimitedSteps = 0

    private var widestSearch = 0

    /// The cost of the command in a log entry; nothing for other and for malformed commands. Any thread may ask, outside a
    /// batch of the store.
    ///
    /// - Parameter maxSteps: counting stops soon after this many limited steps.
    package init(entry: [UInt8], in store: MVCCStore, maxSteps: Int) {
        entry.withUnsafeBytes { bytes in
            if let operation = RequestOpView(entry: bytes) { add(operation, store, maxSteps) }
        }
    }

    /// The cost of a read-only transaction. It reads at a pinned revision, which other writes make an old one.
    package init(reading txn: TxnRequestView, in store: MVCCStore, maxSteps: Int) {
        var txn = txn
        func pinned(_ operation: RequestOpView) -> RequestOpView {
            guard case .range(var range) = operation, range.revision <= 0 else { return operation }
            range.revision = store.currentRevision
            return .range(range)
        }
        txn.success = txn.success.map(pinned)
        txn.failure = txn.failure.map(pinned)
        add(txn, store, maxSteps)
    }

    private mutating func add(_ txn: TxnRequestView, _ store: MVCCStore, _ maxSteps: Int) {
        for compare in txn.compare where limited.steps <= maxSteps {
            limited.steps += store.steps(of: compare, maxSteps: maxSteps - limited.steps)
        }
        for branch in [txn.success, txn.failure] {
            for operation in branch where limited.steps <= maxSteps { add(operation, store, maxSteps) }
        }
    }

    private mutating func add(_ operation: RequestOpView, _ store: MVCCStore, _ maxSteps: Int) {
        switch operation {
        case .range(let range): limited += store.cost(of: RangeQuery(range), maxSteps: maxSteps - limited.steps)
        case .put(let put): add(put, store)
        case .deleteRange(let delete): add(delete, store)
        case .txn(let nested): add(nested, store, maxSteps)
        case .none: break
        }
    }

    private mutating func add(_ put: PutRequestView, _ store: MVCCStore) {
        limited.steps += OperationCost.writeSteps
        // An entry that is under way may give the key a larger value than it has now.
        if put.ignoreValue { unlimitedSteps = max(unlimitedSteps, Self.minRewriteSteps) }
        guard put.prevKV || put.ignoreValue, let bytes = store.metadata(of: put.key)?.recordSize else { return }
        // A value that is kept is written again, to the database and to watchers.
        limited.steps += bytes / OperationCost.bytesPerStep * (put.ignoreValue ? Self.rewriteFactor : 1)
        if put.prevKV { limited.responseBytes += bytes }
    }

    private static let rewriteFactor = 4
    private static let minRewriteSteps = 16_384

    private mutating func add(_ delete: DeleteRangeRequestView, _ store: MVCCStore) {
        let search = store.search(for: delete)
        // One search of any width is free. Others may cover the same keys again.
        limited.steps += min(search.steps, widestSearch)
        unlimitedSteps += max(0, search.steps - widestSearch) + search.keys * OperationCost.writeSteps
        widestSearch = max(widestSearch, search.steps)
        guard delete.prevKV else { return }
        let bytes = store.total(key: delete.key, rangeEnd: delete.rangeEnd).bytes
        limited.responseBytes += bytes
        unlimitedSteps += bytes / OperationCost.bytesPerStep
    }
}

extension MVCCStore {
    /// Whether the command in a log entry puts a key that does not exist now, in any branch. Any thread, outside a batch.
    package func gainsKeys(by entry: [UInt8]) -> Bool {
        entry.withUnsafeBytes { RequestOpView(entry: $0).map(gainsKeys) == true }
    }

    private func gainsKeys(by operation: RequestOpView) -> Bool {
        switch operation {
        case .put(let put): metadata(of: put.key) == nil
        case .txn(let txn): (txn.success + txn.failure).contains(where: gainsKeys)
        case .range, .deleteRange, .none: false
        }
    }
}
