import MoonraftRPC
import MoonraftWire
import Synchronization

/// A lease that is renewed in the background, as long as the process runs. Its keys are deleted soon after the process
/// has died.
final class SessionLease: Sendable {
    private static let retryPause = Duration.milliseconds(500)

    let id: Int64
    private let hasEnded = Atomic<Bool>(false)

    /// - Parameter seconds: the longest time that others wait after this process has died.
    init(seconds: Int64, _ session: Session) async throws(CommandError) {
        var request = Etcdserverpb_LeaseGrantRequest()
        request.ttl = seconds
        let response: Etcdserverpb_LeaseGrantResponse = try await session.call(.leaseGrant, request)
        id = response.id
        let ttl = Duration.seconds(response.ttl)
        // A client of its own, because each has only one user at a time.
        let endpoints = session.client.endpoints
        let options = session.options
        Task { [self] in await renew(ttl, ClusterClient(endpoints, options)) }
    }

    /// Whether the lease has expired or was revoked.
    var isLost: Bool { hasEnded.load(ordering: .relaxed) }

    private func renew(_ ttl: Duration, _ client: ClusterClient) async {
        var deadline = ContinuousClock.now + ttl
        var stream: BlockingStream?
        while ContinuousClock.now < deadline {
            do throws(RPCStatus) {
                let open: BlockingStream
                if let stream {
                    open = stream
                } else {
                    open = try await client.stream(.leaseKeepAlive, deadline: deadline)
                }
                stream = open
                guard let response = try LeaseKeepAlive.renew(id, open, until: deadline), response.ttl > 0 else {
                    break
                }
                deadline = ContinuousClock.now + ttl
                try? await Task.sleep(for: ttl / 3)
            } catch {
                stream = nil
                client.moveOn(ifTurnedAwayWith: error)
                try? await Task.sleep(for: Self.retryPause)
            }
        }
        hasEnded.store(true, ordering: .relaxed)
    }

    /// Revokes the lease, so other clients need not wait for it to expire.
    func revoke(_ session: Session) async throws(CommandError) {
        var request = Etcdserverpb_LeaseRevokeRequest()
        request.id = id
        let _: Etcdserverpb_LeaseRevokeResponse = try await session.call(.leaseRevoke, request)
    }
}
