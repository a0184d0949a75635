import Moonraft
import MoonraftHTTPClient
import NIOCore
import NIOHTTP1

/// Sends HTTP requests to one endpoint, one at a time. It keeps its connection, because a TLS handshake costs far more
/// than a request.
final class HTTPExchange {
    struct Response {
        let status: Int
        let body: [UInt8]
    }

    private typealias Connection = (channel: any Channel, http: HTTPClientConnection)

    /// Far more than any response of the node.
    private static let maxResponseBytes = 16 << 20

    private let endpoint: Endpoint
    private let dialer: Dialer
    private var idle: Connection?

    init(_ endpoint: Endpoint, tls: TLSOptions?) {
        self.endpoint = endpoint
        dialer = Dialer(tls: tls)
    }

    deinit { idle?.channel.close(promise: nil) }

    /// Sends a request and reads the whole response. The content type proves to the node that the
    /// request does not come from a browser.
    /// - Parameters:
    ///   - token: the user's, for pages that need one.
    ///   - timeout: for connecting, and then for the response.
    func send(
        _ method: String, _ path: String, body: [UInt8] = [], contentType: String = "application/json",
        token: String? = nil, timeout: Duration
    ) async throws(ConnectError) -> Response {
        var headers: HTTPHeaders = [
            "Host": endpoint.authority, "User-Agent": Program.name, "Content-Type": contentType,
            "Content-Length": "\(body.count)",
        ]
        if let token { headers.add(name: "Authorization", value: token) }
        let head = HTTPRequestHead(version: .http1_1, method: HTTPMethod(rawValue: method), uri: path, headers: headers)
        var connection = idle.take().flatMap { $0.channel.isActive ? $0 : nil }
        do {
            let open = if let connection { connection } else { try await connect(timeout: timeout) }
            connection = open
            let promise = open.channel.eventLoop.makePromise(of: HTTPClientConnection.Response.self)
            let timer = open.channel.eventLoop.scheduleTask(in: TimeAmount(timeout)) {
                promise.fail(ConnectError("no response within \(GoDuration.text(timeout))"))
            }
            defer { timer.cancel() }
            open.channel.eventLoop.execute {
                open.http.send(head, body: ByteBuffer(bytes: body)) { promise.completeWith($0) }
            }
            let response = try await promise.futureResult.get()
            idle = open
            return Response(status: Int(response.head.status.code), body: response.body)
        } catch {
            connection?.channel.close(promise: nil)
            throw ConnectError(error).at(endpoint)
        }
    }

    private func connect(timeout: Duration) async throws -> Connection {
        try await dialer.connect(to: endpoint, applicationProtocol: "http/1.1", timeout: timeout) { channel in
            channel.eventLoop.makeCompletedFuture {
                let http = HTTPClientConnection(maxResponseBytes: Self.maxResponseBytes)
                try channel.pipeline.syncOperations.addHandlers(http.makeHandlers())
                return (channel, http)
            }
        }
    }
}
