import MoonraftWire

/// The reads and writes of ``MoonraftClient``, for code whose tests replace the cluster by a fake.
///
/// A fake implements six methods, and gets the others from them. To test transactions, watches or locks, start real members with
/// `MoonraftTesting`.
public protocol KeyValueStore: Sendable {
    /// Reads one key; nil if it does not exist.
    func get(_ key: Key) async throws -> KeyValue?
    /// Reads all keys of a range at one revision, in ascending order.
    func keyValues(in range: KeyRange) async throws -> [KeyValue]
    /// Sets the value of a key, and returns the revision of that change.
    @discardableResult
    func put(_ key: Key, _ value: Value, lease: LeaseID?) async throws -> Revision
    /// Creates a key. Returns false, and changes nothing, if it exists.
    func create(_ key: Key, _ value: Value, lease: LeaseID?) async throws -> Bool
    /// Changes the value of a key. Returns false, and changes nothing, if the key has changed since `old` was read.
    func replace(_ old: KeyValue, with value: Value) async throws -> Bool
    /// Deletes the keys of a range, and returns their number.
    @discardableResult
    func delete(_ range: KeyRange) async throws -> Int
}

extension MoonraftClient: KeyValueStore {
    /// Reads one key; nil if it does not exist.
    public func get(_ key: Key) async throws -> KeyValue? { try await get(key, at: nil) }

    /// Reads all keys of a range at one revision, in ascending order. ``list(_:at:pageSize:keysOnly:consistency:)`` needs less memory.
    public func keyValues(in range: KeyRange) async throws -> [KeyValue] { try await list(range).collect().keyValues }
}

// These take a `String` wherever they take a ``Key`` or a ``Value``.
extension KeyValueStore {
    /// Reads one key; nil if it does not exist.
    @_disfavoredOverload
    public func get(_ key: some KeyConvertible) async throws -> KeyValue? { try await get(key.asKey) }

    /// Reads one key whose value is JSON; nil if it does not exist.
    public func get<Decoded: Decodable>(_ key: some KeyConvertible, as type: Decoded.Type) async throws -> Decoded? {
        try await get(key.asKey)?.value.decode(type, of: key.asKey)
    }

    /// Sets the value of a key, and returns the revision of that change.
    @_disfavoredOverload @discardableResult
    public func put(_ key: some KeyConvertible, _ value: some ValueConvertible, lease: LeaseID? = nil) async throws
        -> Revision
    {
        try await put(key.asKey, value.asValue, lease: lease)
    }

    /// Sets a key to the JSON text of `value`.
    @discardableResult
    public func put(_ key: some KeyConvertible, json value: some Encodable, lease: LeaseID? = nil) async throws
        -> Revision
    {
        try await put(key.asKey, Value.json(value), lease: lease)
    }

    /// Creates a key. Returns false, and changes nothing, if it exists.
    @_disfavoredOverload
    public func create(_ key: some KeyConvertible, _ value: some ValueConvertible, lease: LeaseID? = nil) async throws
        -> Bool
    {
        try await create(key.asKey, value.asValue, lease: lease)
    }

    /// Deletes one key, and returns whether it existed.
    @discardableResult
    public func delete(_ key: some KeyConvertible) async throws -> Bool {
        try await delete(KeyRange.key(key.asKey)) > 0
    }
}

/// A ``Key``, or a text that stands for its UTF-8 bytes.
public protocol KeyConvertible: Sendable {
    /// The key that it stands for.
    var asKey: Key { get }
}

/// A ``Value``, or a text that stands for its UTF-8 bytes.
public protocol ValueConvertible: Sendable {
    /// The value that it stands for.
    var asValue: Value { get }
}

extension Key: KeyConvertible {
    /// The key itself.
    public var asKey: Key { self }
}

extension Value: ValueConvertible {
    /// The value itself.
    public var asValue: Value { self }
}

extension String: KeyConvertible, ValueConvertible {
    /// The UTF-8 bytes.
    public var asKey: Key { Key(self) }
    /// The UTF-8 bytes.
    public var asValue: Value { Value(self) }
}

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
