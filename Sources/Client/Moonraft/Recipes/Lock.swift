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
