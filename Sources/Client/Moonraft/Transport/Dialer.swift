import NIOCore
import NIOPosix
import NIOSSL

/// Opens sockets to endpoints, with TLS where they need it.
package struct Dialer: Sendable {
    private let tls: TLSOptions?

    package init(tls: TLSOptions?) { self.tls = tls }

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
        let options = tls ?? TLSOptions()
        let context = usesTLS(endpoint) ? try options.makeContext(applicationProtocol: applicationProtocol) : nil
        let initialize: @Sendable (any Channel) -> EventLoopFuture<Output> = { channel in
            channel.eventLoop.makeCompletedFuture {
                guard let context else { return }
                try channel.pipeline.syncOperations.addHandlers(
                    TLSHandshakeHandler.makeHandlers(
                        context, host: options.serverName ?? endpoint.host, verifies: !options.insecureSkipVerify))
            }.flatMap { initializer(channel) }
        }
        let bootstrap = ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connectTimeout(TimeAmount(min(timeout, .maxWait)))
        switch endpoint.address {
        case .tcp(let host, let port):
            return try await bootstrap.connect(host: host, port: port, channelInitializer: initialize)
        case .unix(let path):
            return try await bootstrap.connect(unixDomainSocketPath: path, channelInitializer: initialize)
        }
    }
}
