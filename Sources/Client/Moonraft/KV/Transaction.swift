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

/// A test of a key, on which a ``Transaction`` depends.
public struct Condition: Sendable {
    /// How the stored side compares with the given one. Values are compared by their bytes.
    public enum Comparison: Sendable {
        case equal, notEqual, less, greater
    }

    let message: Etcdserverpb_Compare

    private init(
        _ range: KeyRange, _ target: Etcdserverpb_Compare.CompareTarget, _ comparison: Comparison,
        _ operand: Etcdserverpb_Compare.OneOf_TargetUnion
    ) {
        message = .with {
            ($0.key, $0.rangeEnd) = range.encoded
            $0.target = target
            $0.targetUnion = operand
            $0.result =
                switch comparison {
                case .equal: .equal
                case .notEqual: .notEqual
                case .less: .less
                case .greater: .greater
                }
        }
    }

    /// The key exists.
    public static func exists(_ key: Key) -> Condition { version(of: key, .greater, 0) }

    /// The key does not exist.
    public static func absent(_ key: Key) -> Condition { version(of: key, .equal, 0) }

    /// The range has no key.
    public static func empty(_ range: KeyRange) -> Condition { Condition(range, .version, .equal, .version(0)) }

    /// Nobody has put or deleted the key since `old` was read.
    public static func unchanged(_ old: KeyValue) -> Condition { modRevision(of: old.key, .equal, old.modRevision) }

    /// The key exists **and** its value compares like this. So `notEqual` fails for a missing key too.
    public static func existingValue(of key: Key, _ comparison: Comparison, _ value: Value) -> Condition {
        Condition(.key(key), .value, comparison, .value(value.bytes))
    }

    /// A missing key has the version 0.
    public static func version(of key: Key, _ comparison: Comparison, _ version: Int64) -> Condition {
        Condition(.key(key), .version, comparison, .version(version))
    }

    /// A missing key has the revision 0.
    public static func createRevision(of key: Key, _ comparison: Comparison, _ revision: Revision) -> Condition {
        Condition(.key(key), .create, comparison, .createRevision(revision.rawValue))
    }

    /// A missing key has the revision 0.
    public static func modRevision(of key: Key, _ comparison: Comparison, _ revision: Revision) -> Condition {
        Condition(.key(key), .mod, comparison, .modRevision(revision.rawValue))
    }

    /// The key has this lease. With nil, it has none or does not exist.
    public static func lease(of key: Key, is lease: LeaseID?) -> Condition {
        Condition(.key(key), .lease, .equal, .lease(lease?.rawValue ?? 0))
    }
}

/// Reads keys in a ``Transaction``.
public struct Get: Sendable {
    let range: KeyRange

    /// Reads one key.
    public init(_ key: Key) { range = .key(key) }
    /// Reads a range in one response.
    public init(_ range: KeyRange) { self.range = range }
}

/// Sets the value of a key in a ``Transaction``.
public struct Put: Sendable {
    let request: Etcdserverpb_PutRequest

    /// - Parameter lease: deletes the key when it ends. With nil, the key loses the lease that it had.
    public init(_ key: Key, _ value: Value, lease: LeaseID? = nil) {
        request = .with {
            $0.key = key.bytes
            $0.value = value.bytes
            $0.lease = lease?.rawValue ?? 0
        }
    }

    /// Sets a key to the JSON text of `value`.
    public init(_ key: Key, json value: some Encodable, lease: LeaseID? = nil) throws {
        self.init(key, try .json(value), lease: lease)
    }
}

/// Deletes keys in a ``Transaction``.
public struct Delete: Sendable {
    private let range: KeyRange

    /// Deletes one key.
    public init(_ key: Key) { range = .key(key) }
    /// Deletes a range. An empty prefix is rejected; use ``KeyRange/all`` for that.
    public init(_ range: KeyRange) { self.range = range }

    func request() throws -> Etcdserverpb_DeleteRangeRequest {
        if range.isEmptyPrefix {
            throw MoonraftError(.invalidArgument, "the prefix is empty; to delete all keys, pass KeyRange.all")
        }
        return .with { ($0.key, $0.rangeEnd) = range.encoded }
    }
}

/// Collects the operations of one branch of a ``Transaction``. It takes `if`, `switch` and `for`.
@resultBuilder
public enum TransactionBuilder {
    /// The operations of a part of a branch.
    public typealias Operations = [Transaction.Operation]

    /// Takes a read.
    public static func buildExpression(_ get: Get) -> Operations { [.get(get)] }
    /// Takes a put.
    public static func buildExpression(_ put: Put) -> Operations { [.put(put)] }
    /// Takes a delete.
    public static func buildExpression(_ delete: Delete) -> Operations { [.delete(delete)] }
    /// Takes a nested transaction.
    public static func buildExpression(_ nested: Transaction) -> Operations { [.transaction(nested)] }
    /// Takes operations that were collected elsewhere.
    public static func buildExpression(_ operations: Operations) -> Operations { operations }
    /// Joins statements.
    public static func buildBlock(_ parts: Operations...) -> Operations { buildArray(parts) }
    /// Supports `for`.
    public static func buildArray(_ parts: [Operations]) -> Operations { parts.flatMap { $0 } }
    /// Supports `if` without `else`.
    public static func buildOptional(_ part: Operations?) -> Operations { part ?? [] }
    /// Supports the first branch of `if` and `switch`.
    public static func buildEither(first part: Operations) -> Operations { part }
    /// Supports the other branches.
    public static func buildEither(second part: Operations) -> Operations { part }
}
