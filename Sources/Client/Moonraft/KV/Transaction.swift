import MoonraftWire

/// Operations that run atomically: one branch if all conditions hold, otherwise the other.
///
/// A branch may write each key once. By default, a server accepts 128 conditions, and 128 operations in each branch.
public struct Transaction: Sendable {
    /// One step of a branch. Later steps see the writes of earlier ones.
    public enum Operation: Sendable {
        case get(Get)
        case put(Put)
        case delete(Delete)
        case transaction(Transaction)
    }

    /// All must hold for the first branch.
    public var conditions: [Condition]
    /// The branch that runs if they do.
    public var success: [Operation]
    /// The branch that runs otherwise.
    public var failure: [Operation]

    /// A transaction with two branches.
    public init(
        if conditions: [Condition] = [], @TransactionBuilder then success: () throws -> [Operation],
        @TransactionBuilder else failure: () throws -> [Operation]
    ) rethrows {
        self.conditions = conditions
        self.success = try success()
        self.failure = try failure()
    }

    /// A transaction that does nothing if a condition fails.
    public init(if conditions: [Condition] = [], @TransactionBuilder then success: () throws -> [Operation]) rethrows {
        self.conditions = conditions
        self.success = try success()
        failure = []
    }

    package func request() throws -> Etcdserverpb_TxnRequest {
        func encode(_ operation: Operation) throws -> Etcdserverpb_RequestOp {
            try .with {
                switch operation {
                case .get(let get): $0.requestRange = try .init(get.range)
                case .put(let put): $0.requestPut = put.request
                case .delete(let delete): $0.requestDeleteRange = try delete.request()
                case .transaction(let nested): $0.requestTxn = try nested.request()
                }
            }
        }
        return try .with {
            $0.compare = conditions.map(\.message)
            $0.success = try success.map(encode)
            $0.failure = try failure.map(encode)
        }
    }
}

/// What a ``Transaction`` has done.
public struct TransactionResult: Sendable {
    /// The result of one operation.
    public enum Response: Sendable {
        case get([KeyValue])
        case put
        case delete(count: Int)
        case transaction(TransactionResult)
    }

    /// Whether all conditions held.
    public let succeeded: Bool
    /// The revision of the transaction's writes. Without writes, it is the revision that the transaction has read.
    public let revision: Revision
    /// One for each operation of the branch that ran.
    public let responses: [Response]

    /// Everything that the branch has read, in the order of its operations.
    public var keyValues: [KeyValue] {
        responses.flatMap { response -> [KeyValue] in
            switch response {
            case .get(let found): found
            case .transaction(let nested): nested.keyValues
            case .put, .delete: []
            }
        }
    }

    /// The key, if the branch has read it and it exists.
    public subscript(key: Key) -> KeyValue? { keyValues.last { $0.key == key } }

    init(_ message: Etcdserverpb_TxnResponse, at revision: Revision) {
        succeeded = message.succeeded
        self.revision = revision
        responses = message.responses.map {
            switch $0.response {
            case .responseRange(let range): .get(range.kvs.map(KeyValue.init))
            case .responseDeleteRange(let delete): .delete(count: Int(clamping: delete.deleted))
            case .responseTxn(let nested): .transaction(TransactionResult(nested, at: revision))
            case .responsePut, nil: .put
            }
        }
    }
}

extension MoonraftClient {
    /// Runs a transaction. Check ``TransactionResult/succeeded``: a condition that fails is no error.
    public func commit(_ transaction: Transaction) async throws -> TransactionResult {
        let response: Etcdserverpb_TxnResponse = try await call(.txn, transaction.request())
        return TransactionResult(response, at: Revision(response.header.revision))
    }

    /// Builds a transaction and runs it. Check ``TransactionResult/succeeded``: a condition that fails is no error.
    public func transaction(
        if conditions: Condition..., @TransactionBuilder then success: () throws -> [Transaction.Operation],
        @TransactionBuilder else failure: () throws -> [Transaction.Operation] = { [] }
    ) async throws -> TransactionResult {
        try await commit(Transaction(if: conditions, then: success, else: failure))
    }
}
