// Checks of a request that need no state. The API runs them before it proposes a request. Applying runs them again,
// except for the number of operations, so an invalid entry gets the same error. Order and conditions are etcd's
// (server/etcdserver/api/v3rpc/key.go).

import MoonraftKVCodec

/// Static checks of KV requests, in etcd's order.
package enum RequestCheck {
    /// - Throws: `keyEmpty`, `invalidSortOption`.
    package static func range(_ request: RangeRequestView) throws(ApplyError) {
        if request.key.isEmpty { throw .keyEmpty }
        switch request.sortOrder {
        case SortOrder.none, SortOrder.ascend, SortOrder.descend: break
        default: throw .invalidSortOption
        }
        switch request.sortTarget {
        case SortTarget.key, SortTarget.version, SortTarget.create, SortTarget.mod,
            SortTarget.value:
            break
        default: throw .invalidSortOption
        }
    }

    /// - Throws: `keyEmpty`, `valueProvided`, `leaseProvided`.
    package static func put(_ request: PutRequestView) throws(ApplyError) {
        if request.key.isEmpty { throw .keyEmpty }
        if request.ignoreValue && !request.value.isEmpty { throw .valueProvided }
        if request.ignoreLease && request.lease != 0 { throw .leaseProvided }
    }

    /// - Throws: `keyEmpty`.
    package static func deleteRange(_ request: DeleteRangeRequestView)
        throws(ApplyError)
    {
        if request.key.isEmpty { throw .keyEmpty }
    }

    /// Checks a transaction with all its branches.
    ///
    /// Each level has three lists: comparisons, success and failure operations. None may be longer than `maxOps`,
    /// and nested transactions get what the longest list leaves of it. An empty operation is rejected with
    /// `keyNotFound`. Overlapping writes are checked last, when the number of operations is known to be limited.
    ///
    /// - Throws: `tooManyOperations`, `keyEmpty`, `invalidSortOption`, `valueProvided`, `leaseProvided`,
    ///   `keyNotFound`, `duplicateKey`.
    package static func txn(_ request: TxnRequestView, maxOps: Int) throws(ApplyError) {
        try operations(request, maxOps: maxOps)
        try WriteSet.checkTop(request.success)
        try WriteSet.checkTop(request.failure)
    }

    /// Whether a transaction has too many operations, by the rule of ``txn(_:maxOps:)``. It allocates nothing, so a
    /// message of any size may be checked before it is decoded. False for a malformed message.
    package static func hasTooManyOperations(_ txn: UnsafeRawBufferPointer, maxOps: Int, depth: Int = 0) -> Bool {
        var counts = (compare: 0, success: 0, failure: 0)
        var reader = ProtoReader(txn)
        while let tag = try? reader.next(), (try? reader.skip(tag)) != nil {
            if tag.field == 1 { counts.compare += 1 }
            if tag.field == 2 { counts.success += 1 }
            if tag.field == 3 { counts.failure += 1 }
        }
        let left = maxOps - max(counts.compare, counts.success, counts.failure)
        if left < 0 || depth == maxTxnNesting { return left < 0 }
        return containsField(txn, 2...3) { operation in
            containsField(operation, 4...4) { hasTooManyOperations($0, maxOps: left, depth: depth + 1) }
        }
    }

    /// The comparisons and operations of a transaction on all its levels. It allocates nothing either.
    package static func operationCount(_ txn: UnsafeRawBufferPointer, depth: Int = 0) -> Int {
        var count = 0
        _ = containsField(txn, 1...1) { _ in
            count += 1
            return false
        }
        _ = containsField(txn, 2...3) { operation in
            count += 1
            return depth < maxTxnNesting
                && containsField(operation, 4...4) { nested in
                    count += operationCount(nested, depth: depth + 1)
                    return false
                }
        }
        return count
    }

    private static func containsField(
        _ message: UnsafeRawBufferPointer, _ numbers: ClosedRange<UInt32>, where test: (UnsafeRawBufferPointer) -> Bool
    ) -> Bool {
        var reader = ProtoReader(message)
        while let tag = try? reader.next() {
            if numbers.contains(tag.field) {
                guard let field = try? reader.slice(tag) else { return false }
                if test(field) { return true }
            } else if (try? reader.skip(tag)) == nil {
                return false
            }
        }
        return false
    }

    private static func operations(_ request: TxnRequestView, maxOps: Int) throws(ApplyError) {
        let count = max(request.compare.count, request.success.count, request.failure.count)
        if count > maxOps { throw .tooManyOperations }
        for compare in request.compare where compare.key.isEmpty { throw .keyEmpty }
        for operation in request.success {
            try check(operation, maxOps: maxOps - count)
        }
        for operation in request.failure {
            try check(operation, maxOps: maxOps - count)
        }
    }

    private static func check(_ operation: RequestOpView, maxOps: Int) throws(ApplyError) {
        switch operation {
        case .range(let request): try range(request)
        case .put(let request): try put(request)
        case .deleteRange(let request): try deleteRange(request)
        case .txn(let request): try operations(request, maxOps: maxOps)
        case .none: throw .keyNotFound
        }
    }
}
