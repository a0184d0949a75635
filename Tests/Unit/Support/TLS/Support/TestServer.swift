import Foundation
import MoonraftBlockingClient
import MoonraftRPC
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix

@testable import MoonraftTLS

/// A server with TLS. Its call `/test.Echo/Say` responds with the client's certificate name and the message, and its
/// pages say `page`.
final class TestServer {
    static let path = "/test.Echo/Say"

    let port: Int
    private let server: RPCServer
    private let rejected: NIOLockedValueBox<[String]>

    /// Reasons and texts of refused connections.
    var rejections: [String] { rejected.withLockedValue { $0 } }

    init(
        _ options: TLSContext.Options, threads: HandshakeThreads = HandshakeThreads(count: 2), hasTLS: Bool = true,
        handshakeTimeout: TimeAmount = .seconds(60)
    ) throws {
        let context = try TLSContext(options)
        let transport = TLSTransport(.server, on: threads) { context }
        let rejected = NIOLockedValueBox<[String]>([])
        self.rejected = rejected
        var configuration = RPCServerConfiguration()
        configuration.handshakeTimeout = handshakeTimeout
        configuration.sweepInterval = .milliseconds(50)
        configuration.connectionRefused = { rejection in
            rejected.withLockedValue { $0.append("\(rejection.reason.name): \(rejection.message)") }
        }
        server = try RPCServer(group: MultiThreadedEventLoopGroup.singleton, configuration: configuration) { _ in
            let say = Route(
                Self.path, MethodID(rawValue: 0),
                .unary { call, message in call.respond(Array("\(call.certificateName ?? "-"):".utf8) + message) })
            return LoopServices(routes: RouteTable([say])) { _, _, responder in
                responder.respond(200, body: Array("page".utf8))
            }
        }
        let handlers: ServerTransport = { [transport] _, client in
            var transport = transport
            transport.rejected = { client.refused($0.connectionRefusal, $0.description) }
            transport.opened = { peer in peer.commonName.map(client.verified) }
            return [transport.makeHandler()]
        }
        port = try server.bind(host: "127.0.0.1", port: 0, transport: hasTLS ? handlers : nil)?.port ?? 0
    }

    deinit { try? server.close() }

    /// Connects with TLS, or without if there are no options.
    func client(_ options: TLSContext.Options?, host: String = "node.test") throws -> BlockingClient {
        guard let options else { return try BlockingClient(port: port) }
        let context = try TLSContext(options)
        var transport = TLSTransport(.client, on: HandshakeThreads(count: 1)) { context }
        transport.host = host
        return try BlockingClient(port: port) { [transport] _ in [transport.makeHandler()] }
    }

    /// The response to one call, or its error.
    func say(_ text: String, _ client: BlockingClient) -> String {
        switch client.unary(Self.path, Array(text.utf8), timeout: .seconds(30)) {
        case .success(let response): String(decoding: response.message, as: UTF8.self)
        case .failure(let status): "\(status.code): \(status.message)"
        }
    }

    /// Waits for the first refused connection.
    func firstRejection() -> String {
        for _ in 0..<1000 {
            if let first = rejections.first { return first }
            usleep(5000)
        }
        return "none"
    }
}

extension TLSRejection {
    fileprivate var connectionRefusal: ConnectionRefusal {
        switch reason {
        case .handshake: .tls
        case .certificate: .certificate
        case .plainText: .scheme
        case .busy: .busy
        }
    }
}

/// A plain socket that sends bytes and reads until the server closes, at most two seconds.
func exchange(port: Int, _ bytes: [UInt8]) -> String {
    let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    defer { close(descriptor) }
    var limit = timeval(tv_sec: 2, tv_usec: 0)
    setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_port = in_port_t(UInt16(port).bigEndian)
    address.sin_addr.s_addr = inet_addr("127.0.0.1")
    let result = withUnsafePointer(to: &address) {
        $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
            connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
        }
    }
    guard result == 0, send(descriptor, bytes, bytes.count, Int32(MSG_NOSIGNAL)) == bytes.count else { return "" }
    var response: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 4096)
    while true {
        let count = recv(descriptor, &buffer, buffer.count, 0)
        if count <= 0 { return String(decoding: response, as: UTF8.self) + (count < 0 ? " (still open)" : "") }
        response += buffer[..<count]
    }
}
