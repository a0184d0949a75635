import MoonraftWire

extension MoonraftClient {
    // MARK: Reading

    /// Reads one key; nil if it does not exist.
    ///
    /// - Parameter revision: reads the key as it was then. Throws `compacted` or `futureRevision` if that is impossible.
    public func get(
        _ key: Key, at revision: Revision? = nil, consistency: Consistency = .linearizable
    ) async throws -> KeyValue? {
        try await read(.init(.key(key), at: revision, consistency)).kvs.first.map(KeyValue.init)
    }

    /// The number of keys in a range.
    public func count(
        _ range: KeyRange, at revision: Revision? = nil, consistency: Consistency = .linearizable
    ) async throws -> Int {
        var request = try Etcdserverpb_RangeRequest(range, at: revision, consistency)
        request.countOnly = true
        return Int(clamping: try await read(request).count)
    }

    /// The keys of a range in ascending order, all at one revision. Pages are read as the sequence is iterated.
    ///
    /// - Parameters:
    ///   - revision: nil for the revision at which the first page is read. If the cluster compacts that revision before
    ///     the last page, the iteration throws `compacted`.
    ///   - pageSize: the number of keys in one response.
    ///   - keysOnly: whether all values are left empty.
    public func list(
        _ range: KeyRange, at revision: Revision? = nil, pageSize: Int = 1000, keysOnly: Bool = false,
        consistency: Consistency = .linearizable
    ) -> KeyValueList {
        KeyValueList(
            pages: .init(
                client: self, range: range, revision: revision, pageSize: pageSize, keysOnly: keysOnly,
                consistency: consistency))
    }

    func read(_ request: Etcdserverpb_RangeRequest) async throws -> Etcdserverpb_RangeResponse {
        try await call(.range, request)
    }

    // MARK: Writing

    /// Sets the value of a key, and returns the revision of that change.
    ///
    /// - Parameter lease: deletes the key when it ends. With nil, the key loses the lease that it had.
    @discardableResult
    public func put(_ key: Key, _ value: Value, lease: LeaseID? = nil) async throws -> Revision {
        try await perform(.put, Put(key, value, lease: lease).request)
    }

    /// Sets the value of a key, which is deleted after `ttl`. Each call grants a lease.
    @discardableResult
    public func put(_ key: some KeyConvertible, _ value: some ValueConvertible, ttl: Duration) async throws -> Revision
    {
        try await put(key, value, lease: leases.grant(ttl: ttl))
    }

    /// Creates a key. Returns false, and changes nothing, if it exists.
    public func create(_ key: Key, _ value: Value, lease: LeaseID? = nil) async throws -> Bool {
        try await transaction(if: .absent(key)) { Put(key, value, lease: lease) }.succeeded
    }

    /// Changes the value of a key and keeps its lease. Returns false, and changes nothing, if the key has changed since
    /// `old` was read.
    public func replace(_ old: KeyValue, with value: Value) async throws -> Bool {
        try await transaction(if: .unchanged(old)) { Put(old.key, value, lease: old.lease) }.succeeded
    }

    /// Deletes the keys of a range at one revision, and returns their number.
    ///
    /// - Throws: `invalidArgument` for an empty prefix. To delete all keys, pass ``KeyRange/all``.
    @discardableResult
    public func delete(_ range: KeyRange) async throws -> Int {
        let response: Etcdserverpb_DeleteRangeResponse = try await call(.deleteRange, Delete(range).request())
        return Int(clamping: response.deleted)
    }
}

extension Etcdserverpb_RangeRequest {
    init(_ range: KeyRange, at revision: Revision? = nil, _ consistency: Consistency = .linearizable) throws {
        self.init()
        // The server would take it for the newest revision.
        if let revision, revision.rawValue <= 0 { throw MoonraftError(.invalidArgument, "revisions begin at 1") }
        (key, rangeEnd) = range.encoded
        self.revision = revision?.rawValue ?? 0
        serializable = consistency == .serializable
    }
}
