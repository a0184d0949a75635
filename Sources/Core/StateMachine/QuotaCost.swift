import MoonraftKVCodec
import MoonraftMVCC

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
