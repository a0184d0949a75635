import MoonraftKVCodec
import MoonraftMVCC

/// What a command would cost if it were applied now: in work, in the database and in the key index. Either branch of a transaction
/// may run by then, so the work of the costlier one counts.
///
/// A member estimates this before it proposes a request. Limits on it never decide how an entry is applied.
package struct RequestCost: Equatable, Sendable {
    /// The work that a client can avoid by asking for less, and the size of the response.
    package var limited = OperationCost()
    /// The other steps, mostly those of deleting keys. They have no limit: each key was written once and is deleted once, and clients rely on
    /// large deletes.
    package var unlimitedSteps = 0

    /// The memory that each member needs to apply its deletes of ranges. Keys in several of the ranges count for each.
    package var deleteBytes = 0

    /// The most bytes that it adds to the database (``QuotaCost``); 0 if it is allowed without space.
    package var quotaBytes: Int64 = 0
    /// What it adds to the key index; nil unless the caller has asked.
    package var indexGrowth: IndexGrowth?

    private var widestSearch = 0
    private var isInTransaction = false

    package init() {}

    /// The cost of a log entry; nothing if it is malformed. Any thread may ask, outside a batch of the store.
    ///
    /// - Parameters:
    ///   - added: the writes that scripts have added to the entry.
    ///   - maxSteps: counting stops soon after this many limited steps.
    ///   - findsIndexGrowth: that needs a lookup of each key that is put.
    package init(
        entry: [UInt8], added: [AddedWrite]? = nil, in store: MVCCStore, maxSteps: Int, findsIndexGrowth: Bool = false
    ) {
        if findsIndexGrowth { indexGrowth = IndexGrowth() }
        entry.withUnsafeBytes { bytes in
            if let operation = RequestOpView(entry: bytes) {
                add(operation, store, maxSteps)
            } else if let command = try? Command.parse(bytes) {
                quotaBytes = Self.quotaBytes(of: command)
            }
        }
        guard let added else { return }
        for write in added where write.value != nil {
            quotaBytes += write.cost
            write.key.withUnsafeBytes { indexGrowth?.addPut(of: $0, in: store) }
        }
    }

    /// For a command that is no put, delete or transaction.
    private static func quotaBytes(of command: Command.Parts) -> Int64 {
        switch command.kind {
        case .leaseGrant: QuotaCost.lease
        // Data that does not fit must be rejected now, not after the cut-over.
        case .importData where (try? ImportStep(command.body))?.action == .records: Int64(command.body.count)
        default: 0
        }
    }

    /// The cost of a read-only transaction. It reads at a pinned revision, which other writes make an old one.
    package init(reading txn: TxnRequestView, in store: MVCCStore, maxSteps: Int) {
        func pinned(_ operation: RequestOpView) -> RequestOpView {
            switch operation {
            case .range(var range) where range.revision <= 0:
                range.revision = store.currentRevision
                return .range(range)
            case .txn(var txn):
                txn.success = txn.success.map(pinned)
                txn.failure = txn.failure.map(pinned)
                return .txn(txn)
            default: return operation
            }
        }
        add(pinned(.txn(txn)), store, maxSteps)
    }

    private mutating func add(_ txn: TxnRequestView, _ store: MVCCStore, _ maxSteps: Int) {
        for compare in txn.compare where limited.steps <= maxSteps {
            limited.steps += store.steps(of: compare, maxSteps: maxSteps - limited.steps)
        }
        let isNested = exchange(&isInTransaction, with: true)
        let before = (limited: limited, quotaBytes: quotaBytes, deleteBytes: deleteBytes)
        for operation in txn.success where limited.steps <= maxSteps { add(operation, store, maxSteps) }
        let afterSuccess = (limited: limited, quotaBytes: quotaBytes, deleteBytes: deleteBytes)
        // As in etcd, only the larger branch counts towards the quota.
        quotaBytes = before.quotaBytes
        deleteBytes = before.deleteBytes
        // The work of nested branches adds up. Otherwise the estimate itself could take `maxSteps` for each of thousands.
        if !isNested { limited = before.limited }
        for operation in txn.failure where limited.steps <= maxSteps { add(operation, store, maxSteps) }
        quotaBytes = max(quotaBytes, afterSuccess.quotaBytes)
        deleteBytes = max(deleteBytes, afterSuccess.deleteBytes)
        limited.steps = max(limited.steps, afterSuccess.limited.steps)
        limited.responseBytes = max(limited.responseBytes, afterSuccess.limited.responseBytes)
        if isNested { limited.steps += (limited.responseBytes - before.limited.responseBytes) / Self.movedBytesPerStep }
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
        quotaBytes += QuotaCost.put(put)
        indexGrowth?.addPut(of: put.key, in: store)
        // An entry that is under way may give the key a larger value than it has now.
        if put.ignoreValue { unlimitedSteps = max(unlimitedSteps, Self.minRewriteSteps) }
        guard put.prevKV || put.ignoreValue, let bytes = store.metadata(of: put.key)?.recordSize else { return }
        // A value that is kept is written again, to the database and to watchers.
        limited.steps += bytes / OperationCost.bytesPerStep * (put.ignoreValue ? Self.rewriteFactor : 1)
        if put.prevKV { limited.responseBytes += bytes }
    }

    /// Each level of nesting moves its response once, to put the length before it.
    private static let movedBytesPerStep = 256
    private static let rewriteFactor = 4
    private static let minRewriteSteps = 16_384
    /// Measured: the change, the event, the pending record and the version in the index, in arrays that grow by doubling.
    /// The event and the record also hold a copy of the key each.
    static func deleteBytes(keys: Int, keyBytes: Int) -> Int { 170 * keys + 2 * keyBytes }

    /// Only the ``deleteBytes`` of an entry, which needs no look at the store unless it deletes a range.
    package static func deleteBytes(of entry: [UInt8], in store: MVCCStore) -> Int {
        func bytes(_ operation: RequestOpView) -> Int {
            switch operation {
            case .deleteRange(let delete) where !delete.rangeEnd.isEmpty:
                let search = store.search(for: delete)
                return deleteBytes(keys: search.keys, keyBytes: search.keyBytes)
            case .txn(let txn):
                return max(txn.success.reduce(0) { $0 + bytes($1) }, txn.failure.reduce(0) { $0 + bytes($1) })
            default: return 0
            }
        }
        if Command.kind(of: entry) == .put { return 0 }
        return entry.withUnsafeBytes { RequestOpView(entry: $0).map(bytes) ?? 0 }
    }

    /// The same for the deletes among the changes of an applied entry.
    package static func deleteBytes(of batch: EventBatch) -> Int {
        // An iterator over the events is not specialised outside their module, and would allocate for each of them.
        (0..<batch.events.endIndex).reduce(0) { bytes, position in
            let event = batch.events[position]
            return event.isDelete ? bytes + deleteBytes(keys: 1, keyBytes: event.key.count) : bytes
        }
    }

    private mutating func add(_ delete: DeleteRangeRequestView, _ store: MVCCStore) {
        let search = store.search(for: delete)
        // One search of any width is free. Others may cover the same keys again.
        limited.steps += min(search.steps, widestSearch)
        unlimitedSteps += max(0, search.steps - widestSearch) + search.keys * OperationCost.writeSteps
        widestSearch = max(widestSearch, search.steps)
        if !delete.rangeEnd.isEmpty { deleteBytes += Self.deleteBytes(keys: search.keys, keyBytes: search.keyBytes) }
        guard delete.prevKV else { return }
        let bytes = store.total(key: delete.key, rangeEnd: delete.rangeEnd).bytes
        limited.responseBytes += bytes
        unlimitedSteps += bytes / OperationCost.bytesPerStep
    }
}

/// An estimate of the memory that the puts of a command add to the key index.
package struct IndexGrowth: Equatable, Sendable {
    package var bytes: Int
    /// The length of the longest key that does not exist yet; 0 if all exist.
    package var maxNewKeyBytes: Int
    package var createsKeys: Bool { maxNewKeyBytes > 0 }

    package init(bytes: Int = 0, maxNewKeyBytes: Int = 0) {
        self.bytes = bytes
        self.maxNewKeyBytes = maxNewKeyBytes
    }

    fileprivate mutating func addPut(of key: UnsafeRawBufferPointer, in store: MVCCStore) {
        let growth = store.indexGrowth(ofPut: key)
        bytes += growth.bytes
        if growth.createsKey { maxNewKeyBytes = max(maxNewKeyBytes, key.count) }
    }
}

/// How much a request counts towards the backend quota, in bytes (etcd server/storage/quota.go).
package enum QuotaCost {
    /// The assumed size of a key's metadata.
    package static let keyOverhead: Int64 = 256
    /// The assumed size of a lease.
    package static let lease: Int64 = 64

    package static func put(_ request: PutRequestView) -> Int64 {
        keyOverhead &+ Int64(request.key.count) &+ Int64(request.value.count)
    }

    /// The larger cost of the two branches, including nested transactions; 0 when nothing is put.
    package static func txn(_ request: TxnRequestView) -> Int64 { txn(request, put) }

    private static func txn(_ request: TxnRequestView, _ put: (PutRequestView) -> Int64) -> Int64 {
        max(branch(request.success, put), branch(request.failure, put))
    }

    /// The cost of the command in a log entry; 0 if it is malformed.
    ///
    /// - Parameter store: has the values that puts with `ignore_value` write again. Must not be in a batch.
    package static func entry(_ entry: [UInt8], store: MVCCStore? = nil) -> Int64 {
        func put(_ request: PutRequestView) -> Int64 {
            Self.put(request) &+ Int64(request.ignoreValue ? store?.metadata(of: request.key)?.recordSize ?? 0 : 0)
        }
        return entry.withUnsafeBytes { bytes in
            guard let command = try? Command.parse(bytes) else { return 0 }
            let added = (try? WriteSetView.cost(in: command.writeSet)) ?? 0
            switch command.kind {
            case .put: return added &+ ((try? PutRequestView(command.body)).map(put) ?? 0)
            case .txn: return added &+ ((try? TxnRequestView(command.body)).map { txn($0, put) } ?? 0)
            case .leaseGrant: return lease
            default: return added
            }
        }
    }

    private static func branch(_ operations: [RequestOpView], _ put: (PutRequestView) -> Int64) -> Int64 {
        var sum: Int64 = 0
        for operation in operations {
            switch operation {
            case .put(let request): sum &+= put(request)
            case .txn(let request): sum &+= txn(request, put)
            case .range, .deleteRange, .none: break
            }
        }
        return sum
    }
}
