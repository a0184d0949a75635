import MoonraftText
import NIOCore
import NIOPosix

/// A successful unary response.
package struct UnaryResponse: Sendable {
    package let message: [UInt8]
    package let trailers: [(name: String, value: String)]
}

/// A client connection. It sends and receives bytes and does not know protobuf.
///
/// The plain methods block and must not run on the client's event loop. The future and async forms do not block.
/// The client does not reconnect: once the connection is lost, calls fail with Unavailable, and the owner must
/// connect again.
package final class RPCClient: Sendable {
    package let eventLoop: any EventLoop
    private let connection: ClientConnection
    private let channel: any Channel

    private init(_ connection: ClientConnection, _ channel: any Channel) {
        self.connection = connection
        self.channel = channel
        eventLoop = channel.eventLoop
    }

    /// Connects over TCP. `authority` is the name sent to the server, `host:port` by default.
    package static func connect(
        host: String, port: Int, authority: String? = nil,
        configuration: RPCClientConfiguration = .init(),
        group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton,
        transport: TransportHandlers? = nil
    ) -> EventLoopFuture<RPCClient> {
        let name = authority ?? URLParts.authority(host: host, port: port)
        return make(name, configuration, group, transport) { bootstrap in
            bootstrap.channelOption(.tcpOption(.tcp_nodelay), value: 1)
                .connect(host: host, port: port)
        }
    }

    /// Connects to a Unix socket.
    package static func connect(
        unixPath: String, configuration: RPCClientConfiguration = .init(),
        group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton,
        transport: TransportHandlers? = nil
    ) -> EventLoopFuture<RPCClient> {
        make("localhost", configuration, group, transport) { $0.connect(unixDomainSocketPath: unixPath) }
    }

    private static func make(
        _ authority: String, _ configuration: RPCClientConfiguration, _ group: any EventLoopGroup,
        _ transport: TransportHandlers?,
        _ connect: (ClientBootstrap) -> EventLoopFuture<any Channel>
    ) -> EventLoopFuture<RPCClient> {
        let loop = group.next()
        let connection = ClientConnection(
            eventLoop: loop, configuration: configuration,
            scheme: transport == nil ? "http" : "https", authority: authority)
        let bootstrap = ClientBootstrap(group: loop)
            .connectTimeout(configuration.connectTimeout)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    if let transport { try pipeline.addHandlers(transport(channel)) }
                    try pipeline.addHandler(connection)
                }
            }
        return connect(bootstrap).map { RPCClient(connection, $0) }
    }

    // MARK: Unary

    /// Sends one message and waits for the response.
    package func unary(
        _ path: String, _ message: [UInt8], metadata: [(String, String)] = [],
        timeout: TimeAmount? = nil
    ) -> Result<UnaryResponse, RPCStatus> {
        do {
            return try unaryFuture(path, message, metadata: metadata, timeout: timeout).wait()
        } catch {
            return .failure(RPCStatus(.unknown, "\(error)"))
        }
    }

    /// Sends one message. The future never fails.
    package func unaryFuture(
        _ path: String, _ message: [UInt8], metadata: [(String, String)] = [],
        timeout: TimeAmount? = nil
    ) -> EventLoopFuture<Result<UnaryResponse, RPCStatus>> {
        let promise = eventLoop.makePromise(of: Result<UnaryResponse, RPCStatus>.self)
        eventLoop.execute { [connection] in
            var response: [UInt8]?
            var extra = false
            let call = ClientCall(consumesAtOnce: true) { event in
                switch event {
                case .message(let bytes):
                    if response == nil { response = bytes } else { extra = true }
                case .closed(let status, let trailers):
                    if status.code != .ok {
                        promise.succeed(.failure(status))
                    } else if let response, !extra {
                        promise.succeed(.success(UnaryResponse(message: response, trailers: trailers)))
                    } else {
                        promise.succeed(
                            .failure(
                                RPCStatus(
                                    .internal,
                                    "cardinality violation: not exactly one response message")))
                    }
                }
            }
            connection.open(call, path: path, metadata: metadata, timeout: timeout)
            connection.send(call, message)
            connection.finishSending(call)
        }
        return promise.futureResult
    }

    /// Sends one message and suspends until the response.
    package func unary(
        _ path: String, _ message: [UInt8], metadata: [(String, String)] = [],
        timeout: TimeAmount? = nil
    ) async -> Result<UnaryResponse, RPCStatus> {
        do {
            return try await unaryFuture(path, message, metadata: metadata, timeout: timeout).get()
        } catch {
            return .failure(RPCStatus(.unknown, "\(error)"))
        }
    }

    // MARK: Streams

    /// Opens a stream for blocking use and waits until its headers are queued.
    package func openStream(
        _ path: String, metadata: [(String, String)] = [], timeout: TimeAmount? = nil
    ) throws(RPCStatus) -> BlockingStream {
        do {
            return try eventLoop.submit { [connection] in
                BlockingStream(connection, path: path, metadata: metadata, timeout: timeout)
            }.wait()
        } catch {
            throw RPCStatus(.unavailable, "\(error)")
        }
    }

    // MARK: Lifetime

    /// Whether the connection is currently open.
    package var isActive: Bool { channel.isActive }

    /// Completes when the connection has ended, for any reason.
    package var closed: EventLoopFuture<Void> { channel.closeFuture }

    /// Closes the connection. Open calls end with Cancelled. Does not wait.
    package func close() {
        eventLoop.execute { [connection] in connection.close() }
    }
}
