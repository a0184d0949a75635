import MoonraftWire
import Synchronization

/// A lease that the client renews while its scope runs.
public final class Lease: Sendable {
    /// The share of the TTL after which a lease without a renewal counts as lost. The rest is the time that a cancelled
    /// body has to stop, and covers clocks that run at different speeds.
    private static let trustedShare = 0.8
    /// The share of the TTL between renewals, and for one attempt. So a second member can be tried in time.
    private static let renewalShare = 0.25

    /// Pass it to a put, so that the key ends with the lease.
    public let id: LeaseID
    /// The TTL that the server has granted. It may be longer than the one that was asked for.
    public let ttl: Duration
    /// An instant before the server began the current TTL.
    private let renewedAt: Mutex<ContinuousClock.Instant>
    private let loss = OneShot<MoonraftError>()

    fileprivate init(_ id: LeaseID, ttl: Duration, grantedAfter instant: ContinuousClock.Instant) {
        self.id = id
        self.ttl = ttl
        renewedAt = Mutex(instant)
    }

    /// Throws `leaseLost` unless the lease is certain not to have expired. It reads the clock, so it is also right
    /// directly after a pause of the process, when the cancellation of the body has not arrived yet.
    public func checkValid() throws(MoonraftError) {
        if .now >= deadline { lose("no member has renewed lease \(id) in time") }
        if let error = loss.value { throw error }
    }

    private var deadline: ContinuousClock.Instant { renewedAt.withLock { $0 } + ttl * Self.trustedShare }

    /// A lease that was lost stays lost, even if a late renewal succeeds.
    fileprivate func lose(_ reason: String) { loss.resolve(MoonraftError(.leaseLost, reason)) }

    fileprivate func throwWhenLost() async throws {
        while true {
            _ = await loss.wait(until: deadline)
            try Task.checkCancellation()
            try checkValid()
        }
    }

    fileprivate func renewUntilCancelled(_ channel: ClusterChannel) async throws {
        var backoff = JitteredBackoff()
        while true {
            try await Task.sleep(until: renewedAt.withLock { $0 } + ttl * Self.renewalShare)
            try checkValid()
            do throws(CallError) {
                let request = try Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = id.rawValue }.encoded()
                let timeout = min(ttl * Self.renewalShare, channel.configuration.requestTimeout)
                let (bytes, completion) = try await channel.call(.leaseKeepAlive, request, .init(timeout: timeout))
                guard try Etcdserverpb_LeaseKeepAliveResponse(decoding: bytes).ttl > 0 else {
                    return lose("lease \(id) has expired or was revoked")
                }
                if .now < deadline { renewedAt.withLock { $0 = completion.sentAt } }
                backoff = JitteredBackoff()
                continue
            } catch {
                guard error.isTransient else { return lose("lease \(id) cannot be renewed: \(error.message)") }
                channel.logger.debug(
                    "cannot renew a lease", metadata: ["lease": "\(id)", "reason": "\(error.message)"])
            }
            try await backoff.sleep()
        }
    }
}

extension MoonraftClient {
    /// How long the end of a scope tries to revoke its lease. After that, the lease expires by itself.
    private static let revocationTimeout = Duration.seconds(3)

    /// Runs `body` with a new lease, renews the lease meanwhile, and revokes it afterwards. That deletes its keys.
    ///
    /// If no renewal succeeds for four fifths of the TTL, the body is cancelled. So it has a fifth of the TTL to stop
    /// before the lease can end. If somebody revokes the lease, the next renewal notices it.
    ///
    /// - Parameter ttl: how long the keys stay after this process has died. It is rounded up to whole seconds.
    /// - Throws: `leaseLost` if the lease was lost before the body returned, whatever the body returns or throws.
    public func withLease<Output: Sendable>(
        ttl: Duration = .seconds(10),
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable (Lease) async throws -> Output
    ) async throws -> Output {
        let lease = try await grantLease(ttl)
        let end = OneShot<Void>()
        openLeases.withLock { $0[lease.id] = end }
        // Not a child task: a body that is cancelled keeps its lease until it has returned.
        let renewal = Task { [channel] in try await lease.renewUntilCancelled(channel) }
        var result: Result<Output, any Error>
        do {
            try lease.checkValid()
            result = .success(try await supervise({ try await body(lease) }, by: lease.throwWhenLost))
        } catch {
            result = .failure(error)
        }
        do { try lease.checkValid() } catch { result = .failure(error) }
        lease.lose("the scope of lease \(lease.id) has ended")
        renewal.cancel()
        await withoutCancellation { [self] in
            // Not by a delete or a transaction: a cluster that is out of space still revokes leases.
            let request = Etcdserverpb_LeaseRevokeRequest.with { $0.id = lease.id.rawValue }
            let method = Method.leaseRevoke.with { $0.effect = .idempotentWrite }
            let timeout = min(Self.revocationTimeout, lease.ttl)
            // The timeout of a call does not count the wait for a token command.
            try? await supervise { [self] in
                _ = try await perform(method, request, timeout: timeout)
            } by: {
                try await Task.sleep(for: timeout)
                throw CancellationError()
            }
        }
        openLeases.withLock { $0[lease.id] = nil }
        end.resolve(())
        return try result.get()
    }

    private func grantLease(_ ttl: Duration) async throws -> Lease {
        let request = try Etcdserverpb_LeaseGrantRequest(ttl: ttl)
        do {
            let options = ClusterChannel.Options(timeout: configuration.requestTimeout)
            // A second copy only creates another lease, which has no keys and expires.
            let method = Method.leaseGrant.with { $0.effect = .idempotentWrite }
            let (bytes, completion) = try await channel.call(method, request.encoded(), options)
            let response = try Etcdserverpb_LeaseGrantResponse(decoding: bytes)
            return Lease(LeaseID(rawValue: response.id), ttl: .init(ttl: response.ttl), grantedAfter: completion.sentAt)
        } catch {
            // A lease whose id was lost has no effect.
            throw error.publicError(isWrite: false)
        }
    }
}
