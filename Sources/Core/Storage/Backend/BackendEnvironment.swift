import CMoonraftLMDB

/// An open LMDB environment with its buckets. It closes when the backend and all readers have been released.
///
/// Unchecked: any thread may use an LMDB environment and its database handles. Two threads must not use one
/// transaction at the same time; `Backend` and `BackendReader` ensure that.
final class BackendEnvironment: @unchecked Sendable {
    let path: String
    let mapBytes: UInt64
    let maxReaders: UInt32
    let pointer: OpaquePointer
    /// Database handles by bucket. Written once, before the environment is shared.
    private(set) var handles: [MDB_dbi] = []

    init(path: String, configuration: BackendConfiguration) throws(BackendError) {
        self.path = path
        mapBytes = configuration.mapBytes
        maxReaders = configuration.maxReaders
        var created: OpaquePointer?
        let code = mdb_env_create(&created)
        guard code == 0, let created else {
            throw .failed(
                operation: "create environment for", path: path, code: code,
                text: String(cString: mdb_strerror(code)))
        }
        pointer = created
        try check(mdb_env_set_mapsize(pointer, Int(clamping: mapBytes)), "set map size of")
        try check(
            mdb_env_set_maxdbs(pointer, UInt32(BackendBucket.allCases.count)), "set buckets of")
        try check(mdb_env_set_maxreaders(pointer, maxReaders), "set readers of")
        try check(mdb_env_open(pointer, path, UInt32(MDB_NOTLS), 0o600), "open")
        // Free the slots of killed processes; they would pin their pages forever.
        var stale: Int32 = 0
        try check(mdb_reader_check(pointer, &stale), "check readers of")
    }

    deinit {
        mdb_env_close(pointer)
    }

    func check(_ code: Int32, _ operation: @autoclosure () -> String) throws(BackendError) {
        if code != 0 {
            throw BackendError(code, operation(), self)
        }
    }

    /// The size of the part of the file that has ever been used, in bytes.
    func usedBytes() throws(BackendError) -> UInt64 {
        var information = MDB_envinfo()
        var statistics = MDB_stat()
        try check(mdb_env_info(pointer, &information), "inspect")
        try check(mdb_env_stat(pointer, &statistics), "inspect")
        return (UInt64(information.me_last_pgno) + 1) * UInt64(statistics.ms_psize)
    }

    func begin(writing: Bool) throws(BackendError) -> OpaquePointer {
        var transaction: OpaquePointer?
        let flags = writing ? 0 : UInt32(MDB_RDONLY)
        try check(mdb_txn_begin(pointer, nil, flags, &transaction), "begin a transaction on")
        guard let transaction else {
            preconditionFailure("LMDB began a transaction without giving it")
        }
        return transaction
    }

    /// Opens or creates all buckets. Called once, before the environment is used.
    ///
    /// - Parameter prepare: runs afterwards, in the same transaction.
    func openBuckets(prepare: (OpaquePointer) throws(BackendError) -> Void = { _ in }) throws(BackendError) {
        precondition(handles.isEmpty, "buckets are opened once")
        let transaction = try begin(writing: true)
        do throws(BackendError) {
            for bucket in BackendBucket.allCases {
                var handle: MDB_dbi = 0
                try check(
                    mdb_dbi_open(transaction, bucket.name, UInt32(MDB_CREATE), &handle),
                    "open bucket \(bucket.name) of")
                handles.append(handle)
            }
            try prepare(transaction)
        } catch {
            mdb_txn_abort(transaction)
            throw error
        }
        try check(mdb_txn_commit(transaction), "commit to")
    }
}

extension BackendEnvironment {
    func get(
        _ transaction: OpaquePointer, _ bucket: BackendBucket, _ key: UnsafeRawBufferPointer
    ) throws(BackendError) -> UnsafeRawBufferPointer? {
        guard key.count >= 1, key.count <= BackendBucket.maxKeyBytes else {
            // Such a key cannot have been stored.
            return nil
        }
        var key = MDB_val(key)
        var value = MDB_val()
        let code = mdb_get(transaction, handles[bucket.rawValue], &key, &value)
        if code == MDB_NOTFOUND {
            return nil
        }
        try check(code, "read bucket \(bucket.name) of")
        return value.bytes
    }

    func scan(
        _ transaction: OpaquePointer, _ bucket: BackendBucket, from start: UnsafeRawBufferPointer?,
        _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Bool
    ) throws(BackendError) {
        var cursor: OpaquePointer?
        try check(mdb_cursor_open(transaction, handles[bucket.rawValue], &cursor), "read bucket \(bucket.name) of")
        defer { mdb_cursor_close(cursor) }
        var key = MDB_val()
        var value = MDB_val()
        var operation = MDB_FIRST
        if let start, start.count > 0 {
            key = MDB_val(start)
            operation = MDB_SET_RANGE
        }
        while true {
            let code = mdb_cursor_get(cursor, &key, &value, operation)
            if code == MDB_NOTFOUND {
                return
            }
            try check(code, "read bucket \(bucket.name) of")
            guard body(key.bytes, value.bytes) else {
                return
            }
            operation = MDB_NEXT
        }
    }
}

extension BackendError {
    /// The error for a result code of LMDB.
    init(_ code: Int32, _ operation: String, _ environment: BackendEnvironment) {
        let text = String(cString: mdb_strerror(code))
        switch code {
        case MDB_MAP_FULL: self = .mapFull(limit: environment.mapBytes)
        case MDB_TXN_FULL: self = .transactionFull
        case MDB_READERS_FULL: self = .readersFull(limit: environment.maxReaders)
        case MDB_CORRUPTED, MDB_PAGE_NOTFOUND, MDB_INVALID, MDB_VERSION_MISMATCH, MDB_PANIC:
            self = .corrupt(path: environment.path, detail: "\(operation): \(text)")
        default:
            self = .failed(
                operation: operation, path: environment.path, code: code, text: text)
        }
    }
}

extension MDB_val {
    init(_ bytes: UnsafeRawBufferPointer) {
        self.init(
            mv_size: bytes.count, mv_data: UnsafeMutableRawPointer(mutating: bytes.baseAddress))
    }

    /// The bytes that LMDB points to. They are valid as long as the transaction allows.
    var bytes: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: mv_data, count: mv_size)
    }
}
