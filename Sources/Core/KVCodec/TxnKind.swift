/// Whether a transaction needs no log entry, because all its branches hold only ranges. etcd sends a nested one through its log
/// (server/etcdserver/txn/txn.go, IsTxnReadonly). A linearizable read gives the same response.
package func isReadOnly(_ request: TxnRequestView) -> Bool {
    request.success.allSatisfy(\.onlyReads) && request.failure.allSatisfy(\.onlyReads)
}

/// Whether this member may serve a read-only transaction from its own state, because every range in both branches is
/// serializable (server/etcdserver/txn/txn.go, IsTxnSerializable). As in etcd, a nested transaction makes it linearizable.
package func isSerializable(_ request: TxnRequestView) -> Bool {
    request.success.allSatisfy(\.isSerializableRange)
        && request.failure.allSatisfy(\.isSerializableRange)
}

extension RequestOpView {
    fileprivate var onlyReads: Bool {
        switch self {
        case .range: true
        case .txn(let nested): isReadOnly(nested)
        case .put, .deleteRange, .none: false
        }
    }

    fileprivate var isSerializableRange: Bool {
        if case .range(let request) = self { return request.serializable }
        return false
    }
}
