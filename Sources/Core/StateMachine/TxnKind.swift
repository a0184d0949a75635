import MoonraftKVCodec

/// Whether a transaction needs no log entry, because both branches hold only ranges. As in etcd, a nested
/// transaction makes it a write (server/etcdserver/txn/txn.go, IsTxnReadonly).
package func isReadOnly(_ request: TxnRequestView) -> Bool {
    request.success.allSatisfy(\.isRange) && request.failure.allSatisfy(\.isRange)
}

/// Whether this member may serve a read-only transaction from its own state, because every range in both branches is
/// serializable (server/etcdserver/txn/txn.go, IsTxnSerializable).
package func isSerializable(_ request: TxnRequestView) -> Bool {
    request.success.allSatisfy(\.isSerializableRange)
        && request.failure.allSatisfy(\.isSerializableRange)
}

extension RequestOpView {
    fileprivate var isRange: Bool {
        if case .range = self { return true }
        return false
    }

    fileprivate var isSerializableRange: Bool {
        if case .range(let request) = self { return request.serializable }
        return false
    }
}
