/// Operations on keys since the start. They are counted as in etcd (server/storage/mvcc/metrics_txn.go): a delete
/// counts once however many keys it deletes, and a transaction is a command with more than one operation.
package struct OperationStatistics: Sendable {
    package static let zero = OperationStatistics()

    package var puts: UInt64 = 0
    /// Bytes of the keys and values of all puts.
    package var putBytes: UInt64 = 0
    package var deletes: UInt64 = 0
    /// Ranges inside transactions. Other ranges do not reach the state machine.
    package var ranges: UInt64 = 0
    package var transactions: UInt64 = 0

    var total: UInt64 { puts &+ deletes &+ ranges }
}
