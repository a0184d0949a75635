import Logging
import MoonraftWire
import ServiceLifecycle
import SwiftProtobuf
import Synchronization

/// A client for a cluster of Moonraft, or of etcd 3.5 or later.
///
/// Create one for your program and share it between tasks. It connects at the first request, and goes on to the next
/// member when its member fails or has no leader. Methods throw ``MoonraftError``, ``PolicyRejection`` or
/// `CancellationError`, besides the errors of your own closures and `Codable` types.
public final class MoonraftClient: Service, Sendable {
    /// How long ``run()`` waits for the scopes that still have to revoke a lease.
    private static let shutdownGrace = Duration.seconds(3)

    package let channel: ClusterChannel
    /// For each lease of a scope, the event that the scope has ended.
    let openLeases = Mutex<[LeaseID: OneShot<Void>]>([:])

    /// - Throws: `invalidArgument` for a wrong configuration, `tls` if a certificate or key cannot be read.
    public convenience init(
        configuration: ClientConfiguration, logger: Logger = Logger(label: "moonraft")
    ) throws(MoonraftError) {
        try configuration.validate()
        do throws(ConnectError) {
            try configuration.tls?.validate()
        } catch {
            throw MoonraftError(.tls, error.description)
        }
        self.init(ClusterChannel(configuration, logger: logger))
    }

    /// - Parameter endpoints: in the forms that ``Endpoint/init(_:)`` reads.
    public convenience init(
        endpoints: [String], credentials: Credentials? = nil, tls: TLSOptions? = nil,
        logger: Logger = Logger(label: "moonraft")
    ) throws(MoonraftError) {
        try self.init(configuration: .init(endpoints: endpoints, credentials: credentials, tls: tls), logger: logger)
    }

    package init(_ channel: ClusterChannel) { self.channel = channel }

    /// What the client was created with.
    public var configuration: ClientConfiguration { channel.configuration }

    /// Waits for a graceful shutdown or for cancellation, and then closes the client. Requests also work without it.
    public func run() async throws {
        try? await gracefulShutdown()
        // After a cancellation, the other services end at the same time. Their locks must not stay until the leases expire.
        await withoutCancellation { [self] in
            let deadline = Self.shutdownGrace.fromNow
            for end in openLeases.withLock({ $0.values }) { await end.wait(until: deadline) }
        }
        close()
    }

    /// Closes all connections. Open calls and scopes fail, and later ones throw `closed`. A client that is released
    /// closes itself.
    public func close() { channel.close() }

    /// Makes a call, and throws the public errors.
    func call<Response: SwiftProtobuf.Message>(
        _ method: Method, _ request: some SwiftProtobuf.Message, timeout: Duration? = nil
    ) async throws -> Response {
        do {
            return try await channel.call(method, request, timeout: timeout)
        } catch {
            throw error.publicError(isWrite: method.adjusted(for: request).effect != .read)
        }
    }

    /// Makes a call whose response has nothing but a header, and returns the revision in it.
    @discardableResult
    func perform(_ method: Method, _ request: some SwiftProtobuf.Message, timeout: Duration? = nil) async throws
        -> Revision
    {
        // The header is field 1 of every response.
        let response: Etcdserverpb_CompactionResponse = try await call(method, request, timeout: timeout)
        return Revision(response.header.revision)
    }

    /// A client that talks to one member only.
    func member(at endpoint: Endpoint) -> MoonraftClient { MoonraftClient(channel.channel(to: endpoint)) }
}

/// Repeats `body` for as long as the cluster is unavailable. It must be safe to repeat after an unknown outcome.
func whileUnavailable<Output>(_ body: () async throws -> Output) async throws -> Output {
    var backoff = JitteredBackoff()
    while true {
        do {
            return try await body()
        } catch let error as MoonraftError {
            guard error.isTransient else { throw error }
        }
        try await backoff.sleep()
    }
}
