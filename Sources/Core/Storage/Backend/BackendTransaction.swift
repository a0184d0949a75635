import CMoonraftLMDB

/// A write transaction. It is valid inside the `Backend.update` call that provides it, on the same thread.
package final class BackendTransaction {
    private let environment: BackendEnvironment
    private var transaction: OpaquePointer?

    init(_ environment: BackendEnvironment, _ transaction: OpaquePointer) {
        self.environment = environment
        self.transaction = transaction
    }

    /// Stores a value. With `append` the key must be greater than all keys of the bucket; this is cheaper and fills
    /// pages completely. Without it an existing value is replaced.
    ///
    /// - Throws: `.outOfOrder`, `.keySize`, `.mapFull`, `.transactionFull`. The body must then throw too, so that
    ///   the transaction is dropped.
    package func put(
        _ bucket: BackendBucket, key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer,
        append: Bool = false
    ) throws(BackendError) {
        try check(key)
        var key = MDB_val(key)
        var value = MDB_val(value)
        let code = mdb_put(pointer, handle(bucket), &key, &value, append ? UInt32(MDB_APPEND) : 0)
        if code == MDB_KEYEXIST { throw .outOfOrder(bucket: bucket) }
        try environment.check(code, "write bucket \(bucket.name) of")
    }

    /// Removes a key. Returns false when the key did not exist.
    @discardableResult
    package func delete(
        _ bucket: BackendBucket, key: UnsafeRawBufferPointer
    ) throws(BackendError) -> Bool {
        try check(key)
        var key = MDB_val(key)
        let code = mdb_del(pointer, handle(bucket), &key, nil)
        if code == MDB_NOTFOUND {
            return false
        }
        try environment.check(code, "write bucket \(bucket.name) of")
        return true
    }

    /// Removes all keys of a bucket.
    package func clear(_ bucket: BackendBucket) throws(BackendError) {
        try environment.check(
            mdb_drop(pointer, handle(bucket), 0), "clear bucket \(bucket.name) of")
    }

    /// The value as this transaction sees it, valid until its next change.
    package func get(
        _ bucket: BackendBucket, key: UnsafeRawBufferPointer
    ) throws(BackendError) -> UnsafeRawBufferPointer? {
        try environment.get(pointer, bucket, key)
    }

    // MARK: - End

    func commit() throws(BackendError) {
        let ended = end()
        try environment.check(mdb_txn_commit(ended), "commit to")
    }

    func abort() {
        mdb_txn_abort(end())
    }

    private func end() -> OpaquePointer {
        let ended = pointer
        transaction = nil
        return ended
    }

    // MARK: - Helpers

    private var pointer: OpaquePointer {
        guard let transaction else {
            preconditionFailure("a write transaction was used after its update returned")
        }
        return transaction
    }

    private func handle(_ bucket: BackendBucket) -> MDB_dbi {
        environment.handles[bucket.rawValue]
    }

    private func check(_ key: UnsafeRawBufferPointer) throws(BackendError) {
        guard key.count >= 1, key.count <= BackendBucket.maxKeyBytes else {
            throw .keySize(bytes: key.count)
        }
    }
}
