import NIOCore
import NIOPosix

/// Sends one HTTP request on its own connection. It supports only what the node's plain endpoints need. In version 1.0,
/// servers send their answer in one piece.
enum HTTPExchange {
    struct Reply {
        let status: Int
        let body: [UInt8]
    }

    /// Sends a request without a body and reads the whole answer. The content type proves to the node that the
    /// request does not come from a browser.
    /// - Parameters:
    ///   - token: the user's, for pages that need one.
    ///   - timeout: for connecting, and then for the answer.
    static func send(
        _ method: String, _ path: String, to endpoint: Endpoint, _ security: ClientSecurity, token: String? = nil,
        timeout: Duration
    ) async throws(ConnectError) -> Reply {
        let request =
            "\(method) \(path) HTTP/1.0\r\nHost: \(host(endpoint))\r\n"
            + "User-Agent: \(Program.name)\r\nContent-Type: application/json\r\n"
            + (token.map { "Authorization: \($0)\r\n" } ?? "") + "Content-Length: 0\r\nConnection: close\r\n\r\n"
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let handshake = try security.handshake(with: endpoint, speaking: .http1, on: loop)
        let answer = loop.makePromise(of: [UInt8].self)
        let bytes: [UInt8]
        do {
            let channel = try await connect(endpoint, handshake, answer, timeout: timeout.timeAmount, on: loop)
            defer { channel.close(promise: nil) }
            try await handshake?.complete(before: channel.closeFuture, timeout: timeout.timeAmount)
            let timer = loop.scheduleTask(in: timeout.timeAmount) {
                answer.fail(HandshakeFailure("no answer within \(GoDuration.text(timeout))"))
            }
            defer { timer.cancel() }
            try await channel.writeAndFlush(ByteBuffer(string: request))
            bytes = try await answer.futureResult.get()
        } catch {
            handshake?.cancel()
            answer.fail(error)
            throw ConnectError("\(endpoint.text): \(Endpoint.reason(error))")
        }
        guard let reply = parse(bytes) else {
            throw ConnectError("\(endpoint.text): the answer is not a whole HTTP response")
        }
        return reply
    }

    private static func connect(
        _ endpoint: Endpoint, _ handshake: Handshake?, _ answer: EventLoopPromise<[UInt8]>, timeout: TimeAmount,
        on loop: any EventLoop
    ) async throws -> any Channel {
        let bootstrap = ClientBootstrap(group: loop).connectTimeout(timeout).channelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                let pipeline = channel.pipeline.syncOperations
                if let handshake { try pipeline.addHandlers(handshake.transport(channel)) }
                try pipeline.addHandler(AnswerReader(answer))
            }
        }
        return switch endpoint.address {
        case .tcp(let host, let port): try await bootstrap.connect(host: host, port: port).get()
        case .unix(let path): try await bootstrap.connect(unixDomainSocketPath: path).get()
        }
    }

    /// Parses a complete response; nil when it is malformed. The body must have the declared length or end with the
    /// connection. Other encodings are not requested.
    static func parse(_ bytes: [UInt8]) -> Reply? {
        let gap = Array("\r\n\r\n".utf8)
        guard let end = bytes.indices.first(where: { bytes[$0...].starts(with: gap) }) else {
            return nil
        }
        let lines = String(decoding: bytes[..<end], as: UTF8.self).split(separator: "\r\n")
        guard let first = lines.first else { return nil }
        let words = first.split(separator: " ")
        guard words.count >= 2, words[0].hasPrefix("HTTP/1."), let status = Int(words[1]) else {
            return nil
        }
        var body = bytes[(end + gap.count)...]
        for line in lines.dropFirst() {
            let parts = line.split(separator: ":", maxSplits: 1)
            guard parts.count == 2 else { return nil }
            let value = GoText.trimmed(String(parts[1]))
            switch parts[0].lowercased() {
            case "content-length":
                guard let length = Int(value), length >= 0, body.count >= length else { return nil }
                body = body.prefix(length)
            case "transfer-encoding": return nil
            default: break
            }
        }
        return Reply(status: status, body: Array(body))
    }

    private static func host(_ endpoint: Endpoint) -> String {
        switch endpoint.address {
        case .tcp(let host, let port): host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
        case .unix: "localhost"
        }
    }
}

/// Collects what the server sends until it closes the connection.
private final class AnswerReader: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    /// Far more than any answer of the node.
    private static let maximumBytes = 16 << 20

    private let answer: EventLoopPromise<[UInt8]>
    private var bytes: [UInt8] = []

    init(_ answer: EventLoopPromise<[UInt8]>) { self.answer = answer }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        bytes += unwrapInboundIn(data).readableBytesView
        if bytes.count > Self.maximumBytes { context.close(promise: nil) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        answer.fail(error)
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        answer.succeed(bytes)
        context.fireChannelInactive()
    }
}
