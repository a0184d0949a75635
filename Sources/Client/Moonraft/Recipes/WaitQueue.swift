import MoonraftWire

/// The queue behind a lock or an election, with the keys of etcd's Go client (client/v3/concurrency).
///
/// Each participant creates the key `NAME/LEASE`. The oldest key has its turn, and each other one watches only the key
/// before it.
package struct WaitQueue: Sendable {
    /// How many keys one search for the predecessor reads.
    private static let pageSize: Int64 = 16

    private let client: MoonraftClient
    private let name: Key
    private let value: Value
    /// Whether a participant that loses its place while it waits joins again at the end.
    package var rejoins = true

    package init(_ client: MoonraftClient, name: Key, value: Value = "") {
        self.client = client
        self.name = name
        self.value = value
    }

    /// Waits for the turn, and runs `body` until it returns or the turn is lost.
    package func withFirstPlace<Output: Sendable>(
        ttl: Duration, timeout: Duration? = nil, _ body: @escaping @Sendable (Lock) async throws -> Output
    ) async throws -> Output {
        let deadline = timeout?.fromNow
        let joined = OneShot<Void>()
        let entered = OneShot<Void>()
        var backoff = JitteredBackoff()
        while true {
            do {
                return try await client.withLease(ttl: ttl) { lease in
                    joined.resolve(())
                    let lock = try await whileUnavailable { try await join(lease) }
                    return try await supervise {
                        try await waitForTurn(lock, until: deadline)
                        try lease.checkValid()
                        entered.resolve(())
                        return try await body(lock)
                    } by: {
                        // Somebody may delete the key and leave the lease alone.
                        try await client.waitUntilDeleted(
                            lock.key, created: lock.fencingToken, after: lock.fencingToken)
                        throw Self.lost(lock)
                    }
                }
            } catch let error as MoonraftError {
                let isPassing = error.code == .leaseLost || error.code == .notFound || error.isTransient
                guard rejoins, isPassing, joined.value != nil, entered.value == nil else { throw error }
                if let deadline, .now >= deadline { throw error }
            }
            try await backoff.sleep()
        }
    }

    private static func lost(_ lock: Lock) -> MoonraftError { MoonraftError(.leaseLost, "the key \(lock.key) is gone") }

    /// Can be repeated after an unknown outcome.
    private func join(_ lease: Lease) async throws -> Lock {
        let key = name + "/\(lease.id)"
        let result = try await client.transaction(if: .createRevision(of: key, .equal, Revision(0))) {
            Put(key, value, lease: lease.id)
            Get(key)
        } else: {
            Get(key)
        }
        return Lock(key: key, fencingToken: result[key]?.createRevision ?? result.revision, lease: lease)
    }

    private func waitForTurn(_ lock: Lock, until deadline: ContinuousClock.Instant?) async throws {
        while let (other, revision) = try await whileUnavailable({ try await predecessor(of: lock) }) {
            try await supervise {
                try await client.waitUntilDeleted(other.key, created: other.createRevision, after: revision)
            } by: {
                guard let deadline else { return }
                try await Task.sleep(until: deadline)
                let note = other.lease == nil ? ", which has no lease and may not belong to a lock" : ""
                throw MoonraftError(.lockUnavailable, "\(name) is taken: its queue has the key \(other.key)\(note)")
            }
        }
    }

    /// The newest key that is older than that of `lock`, and the revision at which it was read.
    private func predecessor(of lock: Lock) async throws -> (KeyValue, Revision)? {
        var older = try Etcdserverpb_RangeRequest(.prefix(name + "/"))
        older.sortTarget = .create
        older.sortOrder = .descend
        older.limit = Self.pageSize
        older.keysOnly = true
        var before = lock.fencingToken
        while true {
            older.maxCreateRevision = max(before.rawValue, 2) - 1
            let request = Etcdserverpb_TxnRequest.with {
                $0.compare = [lock.isHeld.message]
                $0.success = [.with { $0.requestRange = older }]
            }
            let response: Etcdserverpb_TxnResponse = try await client.call(.txn, request)
            guard response.succeeded, let page = response.responses.first?.responseRange else { throw Self.lost(lock) }
            // The keys of the lock `NAME/OTHER` have the same prefix.
            let keys = page.kvs.map(KeyValue.init)
            if let found = keys.first(where: { $0.key.isChild(of: name) }) {
                return (found, Revision(response.header.revision))
            }
            guard keys.count >= Self.pageSize, let last = keys.last else { return nil }
            before = last.createRevision
        }
    }
}

extension MoonraftClient {
    private struct KeyIsGone: Error {}

    /// Returns when the key that was created at one revision no longer exists. It did exist at `revision`.
    func waitUntilDeleted(_ key: Key, created: Revision, after revision: Revision) async throws {
        var revision = revision
        while true {
            var loop = WatchLoop(channel, .key(key), after: revision)
            do {
                try await loop.runPublicly {
                    if case .response(let response) = $0, response.events.contains(where: { $0.type == .delete }) {
                        throw KeyIsGone()
                    }
                }
            } catch is KeyIsGone {
                return
            } catch MoonraftError.Code.compacted, MoonraftError.Code.historyChanged {
                let now = try await whileUnavailable { try await read(.init(.key(key))) }
                if now.kvs.first?.createRevision != created.rawValue { return }
                revision = Revision(now.header.revision)
            }
        }
    }
}

/// A lock that the caller holds.
public struct Lock: Sendable {
    /// The key that stands for this holder: the lock's name, a slash, and the id of the lease.
    public let key: Key
    /// Greater than the token of every earlier holder. Send it with each request to another system, and let that system
    /// reject tokens below the greatest one that it has seen. Only that stops a holder whose process was paused.
    public let fencingToken: Revision
    /// Keys with this lease are deleted when the lock is released or lost.
    public let lease: Lease

    /// Makes a transaction depend on the lock, so that it writes nothing once the lock is lost.
    public var isHeld: Condition { .createRevision(of: key, .equal, fencingToken) }
}

extension MoonraftClient {
    /// Waits for a lock, runs `body`, and releases the lock. Waiters get it in the order of their arrival.
    ///
    /// The lock excludes `etcdctl lock`, `moonctl lock`, etcd's Go client and the server's lock service. Each call is a
    /// participant of its own, so two tasks of one process exclude each other, and a nested call waits for ever.
    ///
    /// The body is cancelled before its lease can have ended (see ``withLease(ttl:_:)``), and as soon as somebody deletes
    /// its key.
    ///
    /// - Parameters:
    ///   - ttl: how long others wait after this process has died.
    ///   - timeout: how long to wait for other holders; zero to try once, nil for no limit.
    /// - Throws: `lockUnavailable` after the timeout, and the body has not run. `leaseLost` if the lock was lost before
    ///   the body returned.
    public func withLock<Output: Sendable>(
        _ name: Key, ttl: Duration = .seconds(10), timeout: Duration? = nil,
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable (Lock) async throws -> Output
    ) async throws -> Output {
        try await WaitQueue(self, name: name).withFirstPlace(ttl: ttl, timeout: timeout, body)
    }
}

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
