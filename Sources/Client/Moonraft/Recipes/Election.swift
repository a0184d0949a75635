/// The caller's term as the leader of an election.
public struct Leadership: Sendable {
    fileprivate let client: MoonraftClient
    fileprivate let lock: Lock

    /// The key that holds the leader's value.
    public var key: Key { lock.key }
    /// Greater than the token of every earlier leader. See ``Lock/fencingToken``.
    public var fencingToken: Revision { lock.fencingToken }
    /// Keys with this lease are deleted when the term ends.
    public var lease: Lease { lock.lease }
    /// Makes a transaction depend on this term, so that it writes nothing once the term has ended.
    public var isHeld: Condition { lock.isHeld }

    /// Publishes a new value without another election. Throws `leaseLost` if the term has ended.
    public func proclaim(_ value: Value) async throws {
        let result = try await client.transaction(if: isHeld) { Put(key, value, lease: lease.id) }
        if !result.succeeded { throw MoonraftError(.leaseLost, "the key \(key) is gone") }
    }
}

extension MoonraftClient {
    /// Campaigns in an election, runs `body` as the leader, and resigns. Candidates lead in the order of their arrival.
    ///
    /// The election is shared with `etcdctl elect`, `moonctl elect`, etcd's Go client and the server's election service.
    /// The body is cancelled like that of ``withLock(_:ttl:timeout:_:)``.
    ///
    /// - Parameters:
    ///   - value: what observers see while this candidate leads, for example its address.
    ///   - ttl: how long the election stays without a working leader after this process has died.
    /// - Throws: `leaseLost` if the term ended before the body returned. Call it again to campaign again.
    public func withLeadership<Output: Sendable>(
        of election: Key, as value: Value, ttl: Duration = .seconds(10),
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable (Leadership) async throws -> Output
    ) async throws -> Output {
        try await WaitQueue(self, name: election, value: value).withFirstPlace(ttl: ttl) {
            try await body(Leadership(client: self, lock: $0))
        }
    }

    /// The key and the value of the current leader; nil if there is no candidate.
    public func leader(of election: Key) async throws -> KeyValue? {
        try await list(.prefix(election + "/")).collect().keyValues.leader(of: election)
    }

    /// Observes an election while `body` runs. The sequence has each new leader or value, and nil while there is no
    /// candidate.
    public func withLeaderUpdates<Output>(
        of election: Key, isolation: isolated (any Actor)? = #isolation,
        @_implicitSelfCapture _ body: @escaping (Updates<KeyValue?>) async throws -> Output
    ) async throws -> Output {
        try await withCache(of: .prefix(election + "/")) { cache in
            try await body(Updates(of: cache) { $0.keyValues.values.leader(of: election) })
        }
    }
}

extension Sequence<KeyValue> {
    fileprivate func leader(of election: Key) -> KeyValue? {
        filter { $0.key.isChild(of: election) }.min { $0.createRevision < $1.createRevision }
    }
}
