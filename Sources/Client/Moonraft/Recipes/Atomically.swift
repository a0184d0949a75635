/// One attempt of a read-modify-write transaction. It reads at one revision, and collects writes until the body returns.
public final class AtomicTransaction {
    private let client: MoonraftClient
    private var revision: Revision?
    private var reads: [Key: KeyValue?] = [:]
    /// A nil value stands for a delete.
    private var writes: [Key: (value: Value?, lease: LeaseID?)] = [:]
    private var conditions: [Condition] = []

    fileprivate init(_ client: MoonraftClient) { self.client = client }

    /// The value of a key, with this transaction's own writes; nil if it does not exist.
    public nonisolated(nonsending) func get(_ key: Key) async throws -> Value? {
        if let write = writes[key] { return write.value }
        if let known = reads[key] { return known?.value }
        let response = try await client.read(.init(.key(key), at: revision))
        revision = revision ?? Revision(response.header.revision)
        let found = response.kvs.first.map(KeyValue.init)
        reads[key] = .some(found)
        return found?.value
    }

    /// The same for a value that is JSON.
    public nonisolated(nonsending) func get<Decoded: Decodable>(_ key: Key, as type: Decoded.Type) async throws
        -> Decoded?
    {
        try await get(key)?.decode(type, of: key)
    }

    /// - Parameter lease: with nil, a key that this transaction has read keeps its lease.
    public func put(_ key: Key, _ value: Value, lease: LeaseID? = nil) {
        writes[key] = (value, lease ?? reads[key]??.lease)
    }

    /// Sets a key to the JSON text of `value`.
    public func put(_ key: Key, json value: some Encodable, lease: LeaseID? = nil) throws {
        put(key, try .json(value), lease: lease)
    }

    /// Deletes a key when the transaction commits.
    public func delete(_ key: Key) { writes[key] = (nil, nil) }

    /// Makes the writes depend on a condition too, such as ``Lock/isHeld``. If it fails, there is no further attempt.
    public func require(_ condition: Condition) { conditions.append(condition) }

    /// Returns false if a key has changed since it was read.
    fileprivate nonisolated(nonsending) func commit() async throws -> Bool {
        // The reads were consistent anyway.
        if writes.isEmpty, conditions.isEmpty { return true }
        let unchanged = reads.map { Condition.modRevision(of: $0, .equal, $1?.modRevision ?? Revision(0)) }
        let transaction = Transaction(if: unchanged + conditions) {
            for (key, write) in writes.sorted(by: { $0.key < $1.key }) {
                if let value = write.value { Put(key, value, lease: write.lease) } else { Delete(key) }
            }
        } else: {
            if !conditions.isEmpty { Transaction(if: conditions) {} }
        }
        let result = try await client.commit(transaction)
        if case .transaction(let required) = result.responses.first, !required.succeeded {
            throw MoonraftError(.conflict, "a condition that the transaction requires does not hold")
        }
        return result.succeeded
    }
}

extension MoonraftClient {
    /// Runs `body`, and commits its writes unless a key that it has read has changed meanwhile. Then it runs the body
    /// again, so the body must have no other effects. If the body throws, nothing is written.
    ///
    /// - Throws: `conflict` after the last attempt. `outcomeUnknown` if the result of a commit was lost: another attempt
    ///   could apply the change twice.
    public func atomically<Output>(
        maxAttempts: Int = 100, isolation: isolated (any Actor)? = #isolation,
        _ body: (AtomicTransaction) async throws -> Output
    ) async throws -> Output {
        var backoff = JitteredBackoff(first: .milliseconds(2), max: .milliseconds(250))
        for attempt in 0..<max(1, maxAttempts) {
            if attempt > 0 { try await backoff.sleep() }
            let transaction = AtomicTransaction(self)
            do {
                let output = try await body(transaction)
                if try await transaction.commit() { return output }
            } catch MoonraftError.Code.compacted {}
        }
        throw MoonraftError(.conflict, "other writers interfered with each of \(max(1, maxAttempts)) attempts")
    }

    /// Changes one key whose value is JSON, as ``atomically(maxAttempts:isolation:_:)`` does, and returns the new
    /// value. The key keeps its lease.
    ///
    /// - Parameter initial: what `change` gets if the key does not exist.
    @discardableResult
    public func update<Content: Codable>(
        _ key: Key, default initial: Content, isolation: isolated (any Actor)? = #isolation,
        _ change: (inout Content) throws -> Void
    ) async throws -> Content {
        try await atomically { transaction in
            var content = try await transaction.get(key)?.decode(Content.self, of: key) ?? initial
            try change(&content)
            try transaction.put(key, json: content)
            return content
        }
    }
}
