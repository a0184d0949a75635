import MoonraftRPC
import NIOCore
import NIOHTTP1
import NIOPosix

/// Sends one HTTP request to an endpoint, on its own connection.
enum HTTPExchange {
    struct Response {
        let status: Int
        let body: [UInt8]
    }

    /// Far more than any response of the node.
    private static let maximumResponseBytes = 16 << 20

    /// Sends a request without a body and reads the whole response. The content type proves to the node that the
    /// request does not come from a browser.
    /// - Parameters:
    ///   - token: the user's, for pages that need one.
    ///   - timeout: for connecting, and then for the response.
    static func send(
        _ method: String, _ path: String, to endpoint: Endpoint, _ security: ClientSecurity, token: String? = nil,
        timeout: Duration
    ) async throws(ConnectError) -> Response {
        var headers: HTTPHeaders = [
            "Host": endpoint.authority, "User-Agent": Program.name, "Content-Type": "application/json",
            "Content-Length": "0", "Connection": "close",
        ]
        if let token { headers.add(name: "Authorization", value: token) }
        let head = HTTPRequestHead(version: .http1_1, method: HTTPMethod(rawValue: method), uri: path, headers: headers)
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let handshake = try security.handshake(with: endpoint, speaking: .http1, on: loop)
        let connection = HTTPClientConnection(maximumResponseBytes: maximumResponseBytes, collectsBody: true)
        do {
            let channel = try await connect(endpoint, handshake, connection, timeout: timeout.timeAmount, on: loop)
            defer { channel.close(promise: nil) }
            try await handshake?.complete(before: channel.closeFuture, timeout: timeout.timeAmount)
            let promise = loop.makePromise(of: HTTPClientConnection.Response.self)
            let timer = loop.scheduleTask(in: timeout.timeAmount) {
                promise.fail(HandshakeFailure("no response within \(GoDuration.text(timeout))"))
            }
            defer { timer.cancel() }
            loop.execute { connection.send(head) { promise.completeWith($0) } }
            let response = try await promise.futureResult.get()
            return Response(status: Int(response.head.status.code), body: response.body)
        } catch {
            handshake?.cancel()
            throw ConnectError("\(endpoint.text): \(Endpoint.reason(error))")
        }
    }

    private static func connect(
        _ endpoint: Endpoint, _ handshake: Handshake?, _ connection: HTTPClientConnection, timeout: TimeAmount,
        on loop: any EventLoop
    ) async throws -> any Channel {
        let bootstrap = ClientBootstrap(group: loop).connectTimeout(timeout).channelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                let pipeline = channel.pipeline.syncOperations
                if let handshake { try pipeline.addHandlers(handshake.transport(channel)) }
                try pipeline.addHandlers(connection.makeHandlers())
            }
        }
        return switch endpoint.address {
        case .tcp(let host, let port): try await bootstrap.connect(host: host, port: port).get()
        case .unix(let path): try await bootstrap.connect(unixDomainSocketPath: path).get()
        }
    }
}
