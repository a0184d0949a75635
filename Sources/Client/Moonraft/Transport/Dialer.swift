import NIOCore
import NIOPosix

/// Opens sockets to endpoints, with TLS where they need it.
struct Dialer: Sendable {
    private let tls: TLSOptions?
    private let group: any EventLoopGroup

    init(tls: TLSOptions?, group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton) {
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
    func connect<Output: Sendable>(
        to endpoint: Endpoint, applicationProtocol: String, timeout: Duration,
        initializer: @escaping @Sendable (any Channel) -> EventLoopFuture<Output>
    ) async throws -> Output {
        guard usesTLS(endpoint) else { return try await open(endpoint, timeout, initializer) }
        let options = tls ?? TLSOptions()
        let connector = try TLSConnector(options, applicationProtocol: applicationProtocol)
        let makeHandlers = try await connector.prepare(
            for: options.serverName ?? endpoint.host, timeout: timeout
        ) { try await open(endpoint, timeout, $0) }
        return try await open(endpoint, timeout) { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHandlers(makeHandlers())
            }.flatMap { initializer(channel) }
        }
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
