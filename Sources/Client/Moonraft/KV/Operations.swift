import MoonraftWire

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
