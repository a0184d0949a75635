import NIOCore
import NIOPosix
import NIOSSL

/// Opens sockets to endpoints, with TLS where they need it.
package struct Dialer: Sendable {
    private let tls: TLSOptions?
    private let group: any EventLoopGroup

    package init(tls: TLSOptions?, group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton) {
        self.tls = tls
        self.group = group
    }

    func usesTLS(_ endpoint: Endpoint) -> Bool { endpoint.usesTLS(hasOptions: tls != nil) }

    /// Returns once the socket is connected. A TLS handshake that fails later arrives in the pipeline as a
    /// ``ConnectError``.
    ///
    /// - Parameters:
    ///   - applicationProtocol: the protocol inside TLS, by its ALPN name.
    ///   - initializer: adds the handlers of that protocol. It runs once for each address of the host.
    package func connect<Output: Sendable>(
        to endpoint: Endpoint, applicationProtocol: String, timeout: Duration,
        initializer: @escaping @Sendable (any Channel) -> EventLoopFuture<Output>
    ) async throws -> Output {
        guard usesTLS(endpoint) else { return try await open(endpoint, timeout, initializer) }
        let options = tls ?? TLSOptions()
        let context = try options.makeContext(applicationProtocol: applicationProtocol)
        let host = options.serverName ?? endpoint.host

        let own = try options.trustedCertificates(of: host)
        // As in Go, the server's own certificate can be a trust root. BoringSSL only looks for issuers, and a callback replaces
        // its whole verification. So a first connection finds out which of the two is needed.
        let isOwn =
            own.isEmpty ? false : try await certificate(of: endpoint, context, host, timeout).map(own.contains) ?? false
        let verify: TLSHandshakeHandler.Verification = { chain, verdict in
            verdict.succeed(chain.first.map(own.contains) == true ? .certificateVerified : .failed)
        }
        return try await open(endpoint, timeout) { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHandlers(
                    TLSHandshakeHandler.makeHandlers(
                        context, host: host, verifies: !options.insecureSkipVerify, by: isOwn ? verify : nil))
            }.flatMap { initializer(channel) }
        }
    }

    /// The certificate that a server shows, unverified; nil if the handshake fails. Nothing else is sent.
    private func certificate(of endpoint: Endpoint, _ context: NIOSSLContext, _ host: String, _ timeout: Duration)
        async throws -> NIOSSLCertificate?
    {
        let shown = OneShot<NIOSSLCertificate?>()
        let channel = try await open(endpoint, timeout) { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHandlers(
                    TLSHandshakeHandler.makeHandlers(context, host: host, verifies: false) { chain, verdict in
                        // A rejection would leave a warning in the server's log.
                        verdict.succeed(.certificateVerified)
                        channel.eventLoop.execute { shown.resolve(chain.first) }
                    })
                return channel
            }
        }
        channel.closeFuture.whenComplete { _ in shown.resolve(nil) }
        defer { channel.close(promise: nil) }
        return await shown.wait(until: timeout.fromNow) ?? nil
    }

    private func open<Output: Sendable>(
        _ endpoint: Endpoint, _ timeout: Duration,
        _ initializer: @escaping @Sendable (any Channel) -> EventLoopFuture<Output>
    ) async throws -> Output {
        let bootstrap = ClientBootstrap(group: group).connectTimeout(TimeAmount(min(timeout, .maxWait)))
        switch endpoint.address {
        case .tcp(let host, let port):
            return try await bootstrap.connect(host: host, port: port, channelInitializer: initializer)
        case .unix(let path):
            return try await bootstrap.connect(unixDomainSocketPath: path, channelInitializer: initializer)
        }
    }
}
