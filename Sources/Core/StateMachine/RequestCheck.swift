// Checks of a request that need no state. The API runs them before it proposes a request. Applying runs them again,
// except for the number of operations, so an invalid entry gets the same error. Order and conditions are etcd's
// (server/etcdserver/api/v3rpc/key.go).

import KVCodec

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
    /// and nested transactions get what the longest list leaves of it. An empty operation is refused with
    /// `keyNotFound`. Overlapping writes are checked last, when the number of operations is known to be limited.
    ///
    /// - Throws: `tooManyOperations`, `keyEmpty`, `invalidSortOption`, `valueProvided`, `leaseProvided`,
    ///   `keyNotFound`, `duplicateKey`.
    package static func txn(_ request: TxnRequestView, maxOps: Int) throws(ApplyError) {
        try operations(request, maxOps: maxOps)
        try WriteSet.checkTop(request.success)
        try WriteSet.checkTop(request.failure)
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
