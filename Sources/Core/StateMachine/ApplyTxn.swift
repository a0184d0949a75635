// Transactions (etcd server/etcdserver/txn/txn.go).
//
// A transaction runs in three passes. After the first write nothing can fail any more.
// 1. Evaluate all comparisons against the state before the transaction, including those of nested transactions that
//    will run. The result is the path: one result for each transaction that runs, in order.
// 2. Check the operations on the path against the same state: revisions of ranges, leases, and keys that a put
//    expects to exist. A range at a compacted revision fails here, before any write (etcd issue 18667).
// 3. Run the operations in order. Each one sees the writes before it, and all of them share one revision.

import MoonraftKVCodec
import MoonraftMVCC

extension StateMachine {
    func applyTxn(
        _ body: UnsafeRawBufferPointer, _ requester: Principal?
    ) throws(ApplyError) -> ApplyResult {
        let request = try decode(body) { (bytes) throws(DecodeError) in
            try TxnRequestView(bytes)
        }
        // The API limits the number of operations before it proposes the entry.
        try RequestCheck.txn(request, maxOps: .max)
        try checkLeases(request, requester)
        let cost = QuotaCost.txn(request)
        try rejectGrowth(cost: cost)
        let fits = fitsQuota(cost: cost)

        store.begin(reader: reader)
        let path: [Bool]
        do throws(ApplyError) {
            path = try checkedPath(request)
        } catch {
            _ = store.commit()
            throw error
        }
        var writer = ByteWriter(capacity: 0)
        var rest = path[...]
        carryOut(request, &rest, into: &writer)
        let events = commitWrites()
        if writer.count > maxResponseBytes {
            // The writes have happened; only the response is dropped.
            return ApplyResult(
                error: .responseTooLarge, revision: store.currentRevision, events: events)
        }
        heldResponseBytes += writer.count
        return ApplyResult(
            error: fits ? nil : .noSpace, revision: store.currentRevision,
            body: fits ? writer.bytes : [], events: events)
    }

    /// Estimates keep the responses of a turn small, unless earlier entries have made their keys grow since.
    private var maxResponseBytes: Int {
        let limit = configuration.maxResponseBytes
        return heldResponseBytes > 2 * limit ? limit / 128 : limit
    }

    /// The first two passes: finds the branches that will run, and checks their operations.
    func checkedPath(_ request: TxnRequestView) throws(ApplyError) -> [Bool] {
        var path: [Bool] = []
        evaluate(request, &path)
        if hasReadDamage { throw .dataLoss }
        var check = PathCheck(path: path[...])
        try checkTaken(request, &check)
        return path
    }

    // MARK: First pass

    /// Finds the branches that will run.
    func evaluate(_ request: TxnRequestView, _ path: inout [Bool]) {
        let succeeded = request.compare.allSatisfy(holds)
        path.append(succeeded)
        for operation in succeeded ? request.success : request.failure {
            if case .txn(let nested) = operation { evaluate(nested, &path) }
        }
    }

    func holds(_ compare: CompareView) -> Bool {
        if compare.rangeEnd.isEmpty {
            guard let metadata = store.metadata(inTransaction: compare.key) else {
                return Comparison.holdsForNothing(compare)
            }
            return holds(compare, metadata)
        }
        if store.total(inTransaction: compare.key, rangeEnd: compare.rangeEnd).keys == 0 {
            return Comparison.holdsForNothing(compare)
        }
        return store.allInRange(key: compare.key, rangeEnd: compare.rangeEnd) { holds(compare, $0) }
    }

    func holds(_ compare: CompareView, _ metadata: KeyMetadata) -> Bool {
        if compare.target != CompareTarget.value { return Comparison.holds(compare, metadata) }
        return keyValue(of: metadata).map { Comparison.holds(compare, $0) } ?? false
    }

    // MARK: Second pass

    /// The position of the second pass.
    private struct PathCheck {
        var path: ArraySlice<Bool>
        /// The lowest key that an earlier delete with an open end on this path deletes. Other deletes cannot affect
        /// a put on the same path (WriteSet), and a path puts no key twice.
        var deletedFrom: KeySlice?
    }

    private func checkTaken(_ request: TxnRequestView, _ check: inout PathCheck)
        throws(ApplyError)
    {
        for operation in request.taken(&check.path) {
            switch operation {
            case .range(let range): try checkRevision(range.revision)
            case .put(let put): try checkPut(put, deletedFrom: check.deletedFrom)
            case .deleteRange(let delete):
                if KeyRange.isOpenEnd(delete.rangeEnd) {
                    let key = KeySlice(delete.key)
                    check.deletedFrom = min(check.deletedFrom ?? key, key)
                }
            case .txn(let nested): try checkTaken(nested, &check)
            case .none: break
            }
        }
    }

    func checkPut(_ request: PutRequestView, deletedFrom: KeySlice? = nil) throws(ApplyError) {
        if request.lease != 0 && !hasLease(request.lease) { throw .leaseNotFound }
        guard request.ignoreValue || request.ignoreLease else { return }
        guard let previous = store.metadata(inTransaction: request.key) else { throw .keyNotFound }
        if request.ignoreValue, keyValue(of: previous) == nil { throw .dataLoss }
        // A key that this transaction has deleted has nothing left to keep.
        if let deletedFrom, deletedFrom <= KeySlice(request.key) { throw .keyNotFound }
    }

    private func checkRevision(_ revision: Int64) throws(ApplyError) {
        if revision == 0 { return }
        if revision > store.currentRevision { throw .futureRevision }
        if revision < store.compactRevision { throw .compacted }
    }

    // MARK: Third pass

    /// Runs the operations. Writes fields 2 and 3 of TxnResponse.
    private func carryOut(
        _ request: TxnRequestView, _ path: inout ArraySlice<Bool>, into writer: inout ByteWriter
    ) {
        writer.bool(2, path.first ?? false)
        for operation in request.taken(&path) {
            let start = writer.count
            switch operation {
            case .range(let range):
                // Stop reading once the response is too large. Otherwise a transaction with many wide ranges would
                // exhaust memory, and do so again at every replay of the log.
                if writer.count > maxResponseBytes { continue }
                carryOut(range, into: &writer)
                writer.closeResponse(from: start, field: ResponseField.range)
            case .put(let put):
                carryOut(put, into: &writer)
                writer.closeResponse(from: start, field: ResponseField.put)
            case .deleteRange(let delete):
                var response = ByteWriter(capacity: 0)
                deleteRange(delete, into: &response)
                writer.innerHeader(revision: store.transactionRevision)
                writer.raw(response.bytes)
                writer.closeResponse(from: start, field: ResponseField.deleteRange)
            case .txn(let nested):
                writer.emptyHeader()
                carryOut(nested, &path, into: &writer)
                writer.closeResponse(from: start, field: ResponseField.txn)
            case .none: break
            }
        }
    }

    private func carryOut(_ request: RangeRequestView, into writer: inout ByteWriter) {
        operations.ranges &+= 1
        guard buildsResponse else { return }
        writer.innerHeader(revision: store.transactionRevision)
        do throws(MVCCError) {
            let result = try store.range(inTransaction: RangeQuery(request), into: &writer)
            writer.bool(3, result.more)
            writer.int64(4, result.count)
        } catch {
            readFailed(error)
        }
    }

    private func carryOut(_ request: PutRequestView, into writer: inout ByteWriter) {
        var previous = ByteWriter(capacity: 0)
        if request.needsPrevious, let metadata = store.metadata(inTransaction: request.key) {
            put(request, over: metadata, into: &previous)
        } else {
            precondition(
                !request.ignoreValue && !request.ignoreLease, "checked put finds no previous pair")
            put(request.key, request.value, lease: request.lease)
        }
        writer.innerHeader(revision: store.transactionRevision)
        writer.raw(previous.bytes)
    }
}

extension TxnRequestView {
    /// The operations of the branch that the first result in `path` selects. Removes that result.
    func taken(_ path: inout ArraySlice<Bool>) -> [RequestOpView] {
        guard let succeeded = path.popFirst() else {
            preconditionFailure("path of a transaction is too short")
        }
        return succeeded ? success : failure
    }
}

/// Evaluates a comparison of a transaction for one key (etcd server/etcdserver/txn/txn.go, compareKV).
///
/// As in etcd, an unknown target compares as equal, and a comparison with an unknown result is true.
package enum Comparison {
    /// Compares the metadata in the index. Not for target VALUE.
    static func holds(_ compare: CompareView, _ metadata: KeyMetadata) -> Bool {
        evaluate(
            compare, create: metadata.createRevision, mod: metadata.modRevision,
            version: metadata.version, lease: metadata.lease)
    }

    /// Compares a whole record.
    package static func holds(_ compare: CompareView, _ record: KeyValueView) -> Bool {
        if compare.target == CompareTarget.value {
            // If the request sets another field of the oneof, its value is empty.
            return holds(compare.result, order: KeyRange.compare(record.value, compare.value))
        }
        return evaluate(
            compare, create: record.createRevision, mod: record.modRevision,
            version: record.version, lease: record.lease)
    }

    /// The result when no key exists. All numbers count as 0. A comparison of values is always false.
    package static func holdsForNothing(_ compare: CompareView) -> Bool {
        if compare.target == CompareTarget.value { return false }
        return evaluate(compare, create: 0, mod: 0, version: 0, lease: 0)
    }

    private static func evaluate(
        _ compare: CompareView, create: Int64, mod: Int64, version: Int64, lease: Int64
    ) -> Bool {
        let order: Int =
            switch compare.target {
            case CompareTarget.version: Self.order(version, compare.numberOfTarget)
            case CompareTarget.create: Self.order(create, compare.numberOfTarget)
            case CompareTarget.mod: Self.order(mod, compare.numberOfTarget)
            case CompareTarget.lease: Self.order(lease, compare.numberOfTarget)
            default: 0
            }
        return holds(compare.result, order: order)
    }

    private static func order(_ left: Int64, _ right: Int64) -> Int {
        left == right ? 0 : left < right ? -1 : 1
    }

    private static func holds(_ result: Int32, order: Int) -> Bool {
        switch result {
        case CompareResult.equal: order == 0
        case CompareResult.notEqual: order != 0
        case CompareResult.greater: order > 0
        case CompareResult.less: order < 0
        default: true
        }
    }
}
