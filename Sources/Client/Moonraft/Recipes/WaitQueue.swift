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
