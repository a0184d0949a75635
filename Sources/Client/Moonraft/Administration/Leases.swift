import MoonraftWire

/// The state of a lease.
public struct LeaseStatus: Sendable, Hashable {
    /// What a renewal resets the remaining time to.
    public let grantedTTL: Duration
    /// In whole seconds.
    public let remainingTTL: Duration
    /// Empty unless they were asked for.
    public let keys: [Key]
}

extension MoonraftClient {
    /// Leases that nobody renews by itself. For one that lives as long as a task, use ``withLease(ttl:_:)``.
    public var leases: Leases { Leases(client: self) }

    /// The calls of the lease service.
    public struct Leases: Sendable {
        let client: MoonraftClient

        /// Creates a lease that ends after `ttl` unless it is renewed. The TTL is rounded up to whole seconds, and the
        /// server raises it to its minimum.
        public func grant(ttl: Duration) async throws -> LeaseID {
            let response: Etcdserverpb_LeaseGrantResponse = try await client.call(
                .leaseGrant, Etcdserverpb_LeaseGrantRequest(ttl: ttl))
            return LeaseID(rawValue: response.id)
        }

        /// Begins the TTL anew, and returns it. Throws `notFound` if the lease has ended.
        @discardableResult
        public func renew(_ id: LeaseID) async throws -> Duration {
            let response: Etcdserverpb_LeaseKeepAliveResponse = try await client.call(
                .leaseKeepAlive, Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = id.rawValue })
            guard response.ttl > 0 else { throw MoonraftError(.notFound, "lease \(id) has expired or was revoked") }
            return Duration(ttl: response.ttl)
        }

        /// Ends a lease, and deletes its keys. Throws `notFound` if it has ended.
        public func revoke(_ id: LeaseID) async throws {
            try await client.perform(.leaseRevoke, Etcdserverpb_LeaseRevokeRequest.with { $0.id = id.rawValue })
        }

        /// Nil if the lease has ended.
        public func status(of id: LeaseID, includesKeys: Bool = false) async throws -> LeaseStatus? {
            let response: Etcdserverpb_LeaseTimeToLiveResponse = try await client.call(
                .leaseTimeToLive,
                Etcdserverpb_LeaseTimeToLiveRequest.with {
                    $0.id = id.rawValue
                    $0.keys = includesKeys
                })
            guard response.ttl >= 0 else { return nil }
            return LeaseStatus(
                grantedTTL: Duration(ttl: response.grantedTtl), remainingTTL: Duration(ttl: response.ttl),
                keys: response.keys.map(Key.init(bytes:)).sorted())
        }

        /// The leases that the client's member knows.
        public func list() async throws -> [LeaseID] {
            let response: Etcdserverpb_LeaseLeasesResponse = try await client.call(
                .leaseLeases, Etcdserverpb_LeaseLeasesRequest())
            return response.leases.map { LeaseID(rawValue: $0.id) }
        }
    }
}

extension Etcdserverpb_LeaseGrantRequest {
    init(ttl: Duration) throws {
        guard ttl > .zero, ttl <= .maxWait else {
            throw MoonraftError(.invalidArgument, "the TTL of a lease must be positive and at most ten years")
        }
        self.init()
        self.ttl = ttl.components.seconds + (ttl.components.attoseconds > 0 ? 1 : 0)
    }
}

extension Duration {
    /// Takes seconds from a server.
    package init(ttl seconds: Int64) { self = min(.seconds(max(seconds, 0)), .maxWait) }
}
