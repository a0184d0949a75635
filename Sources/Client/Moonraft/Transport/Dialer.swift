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

/// Why a connection to one endpoint failed.
package struct ConnectError: Error, Sendable, CustomStringConvertible {
    package let description: String
    /// Whether TLS is the reason, so that waiting does not help.
    let isTLS: Bool

    package init(_ description: String, isTLS: Bool = false) {
        self.description = description
        self.isTLS = isTLS
    }

    /// Describes an error of NIO for people.
    package init(_ error: any Error) {
        switch error {
        case let error as ConnectError: self = error
        case let error as IOError:
            // The description is `call(arguments): Connection refused) (errno: 111)`.
            let text = "\(error)".split(separator: " (errno").first?.split(separator: ": ").last ?? "\(error)"
            self.init(String(text.hasSuffix(")") ? text.dropLast() : text))
        case let all as NIOConnectionError:
            self = all.connectionErrors.first.map { ConnectError($0.error) } ?? .init("cannot resolve \(all.host)")
        case ChannelError.connectTimeout: self.init("the connection timed out")
        default: self.init("\(error)")
        }
    }

    package func at(_ endpoint: Endpoint) -> ConnectError { ConnectError("\(endpoint): \(description)", isTLS: isTLS) }
}
