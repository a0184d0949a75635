// One connection of the server without a socket or a thread. Each read is handled whole, and tests say what time it is.
import NIOCore
import NIOEmbedded
import Testing

@testable import MoonraftRPC

final class EmbeddedServer {
    static let unary = "/test.Service/Unary"
    static let stream = "/test.Service/Stream"

    /// Keeps what the server hands to its services. Tests respond to the calls themselves.
    final class Service: CallHandler {
        var calls: [ServerCall] = []
        var messages: [[UInt8]] = []
        var events: [String] = []
        var requests: [(request: HTTPRequest, responder: HTTPResponder)] = []

        func received(_ message: UnsafeRawBufferPointer, _ call: ServerCall) { messages.append(Array(message)) }
        func halfClosed(_ call: ServerCall) { events.append("half closed") }
        func writable(_ call: ServerCall) { events.append("writable") }
        func draining(_ call: ServerCall) { events.append("draining") }
        func closed(_ call: ServerCall) { events.append("closed \(call.code)") }
    }

    let channel = EmbeddedChannel()
    let loop: ServerLoop
    let routes: RouteTable
    let service = Service()
    let rejections = Journal()
    let acceptedAt: NIODeadline
    private let decoder = HeaderDecoder()

    init(_ adjust: (inout RPCServerConfiguration) -> Void = { _ in }) throws {
        var configuration = RPCServerConfiguration()
        configuration.connectionRefused = { [rejections] in rejections.note($0.reason.name) }
        adjust(&configuration)
        loop = ServerLoop(eventLoop: channel.eventLoop, index: 0, configuration: configuration)
        let service = service
        routes = RouteTable([
            Route(
                Self.unary, MethodID(rawValue: 0),
                .unary { call, message in
                    service.calls.append(call)
                    service.messages.append(Array(message))
                }),
            Route(
                Self.stream, MethodID(rawValue: 1),
                .stream { call in
                    service.calls.append(call)
                    return service
                }),
        ])
        loop.countMethods(routes.methodCount)
        let client = AcceptedClient(channel, loop, isSecure: false)
        acceptedAt = client.acceptedAt
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        try channel.pipeline.syncOperations.addHandler(
            ProtocolSniffer(
                loop: loop, sessions: .init(routes: routes), http: { service.requests.append(($0, $2)) },
                client: client))
    }

    deinit { _ = try? channel.finish(acceptAlreadyClosed: true) }

    var isOpen: Bool { channel.isActive }
    var usage: MemoryUsage { loop.memory.usage }
    var unauthenticatedBytes: Int { loop.memory.pool.unauthenticatedBytes.withLock { $0 } }

    func send(_ bytes: [UInt8]) throws {
        try channel.writeInbound(ByteBuffer(bytes: bytes))
        channel.embeddedEventLoop.run()
    }

    /// Everything that the server has written since the last call.
    func output() throws -> [UInt8] {
        channel.embeddedEventLoop.run()
        var bytes: [UInt8] = []
        while let buffer = try channel.readOutbound(as: ByteBuffer.self) { bytes += buffer.readableBytesView }
        return bytes
    }

    // MARK: HTTP/1

    func send(_ text: String) throws { try send(Array(text.utf8)) }
    func text() throws -> String { String(decoding: try output(), as: UTF8.self) }
    func http1() throws -> HTTP1Connection { try channel.pipeline.syncOperations.handler(type: HTTP1Connection.self) }
    func responder() throws -> HTTPResponder { try #require(service.requests.last).responder }

    // MARK: HTTP/2

    func http2() throws -> ServerConnection { try channel.pipeline.syncOperations.handler(type: ServerConnection.self) }
    func send(_ frames: RawFrame...) throws { try send(frames.flatMap(\.bytes)) }

    /// Opens HTTP/2 and returns the first frames of the server.
    ///
    /// - Parameter window: how many bytes the server may send on each stream.
    @discardableResult
    func sendHello(window: UInt32 = 65_535) throws -> [RawFrame] {
        try send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        try send(
            RawFrame(type: RawFrame.settings, payload: [0, 4] + bigEndian(window)),
            RawFrame(type: RawFrame.settings, flags: RawFrame.ack))
        return try frames()
    }

    /// Begins a request, and ends it if there is a whole message.
    func request(_ stream: UInt32, _ path: String, _ message: [UInt8]? = nil, _ extra: [(String, String)] = []) throws {
        let head = hpack(requestHeaders(path, extra))
        try send(RawFrame(type: RawFrame.headers, flags: RawFrame.endHeaders, stream: stream, payload: head))
        guard let message else { return }
        try send(
            RawFrame(type: RawFrame.data, flags: RawFrame.endStream, stream: stream, payload: grpcMessage(message)))
    }

    /// Makes a unary request and returns its call.
    func call(_ stream: UInt32, _ extra: [(String, String)] = []) throws -> ServerCall {
        try request(stream, Self.unary, [1], extra)
        return try #require(service.calls.last)
    }

    func frames() throws -> [RawFrame] {
        var rest = try output()[...]
        var frames: [RawFrame] = []
        while rest.count >= 9 {
            let head = Array(rest.prefix(9))
            let length = head[..<3].reduce(0) { $0 << 8 | Int($1) }
            let stream = head[5...].reduce(0) { $0 << 8 | UInt32($1) }
            frames.append(
                RawFrame(
                    type: head[3], flags: head[4], stream: stream, payload: Array(rest.dropFirst(9).prefix(length))))
            rest = rest.dropFirst(9 + length)
        }
        return frames
    }

    /// The new frames in words, without the two headers that every response has.
    func lines() throws -> [String] {
        try frames().map { frame in
            let number = frame.payload.prefix(4).reduce(0) { $0 << 8 | Int($1) }
            switch frame.type {
            case RawFrame.data: return "\(frame.stream): \(frame.payload.count) bytes"
            case RawFrame.reset: return "\(frame.stream): reset \(number)"
            case RawFrame.windowUpdate: return "\(frame.stream): window \(number)"
            case RawFrame.goAway: return "goodbye after \(number): \(frame.errorCode ?? 99)"
            case RawFrame.ping: return "ping"
            case RawFrame.settings: return "settings"
            default: return "\(frame.stream): \(try headers(frame))"
            }
        }
    }

    private func headers(_ frame: RawFrame) throws -> String {
        var fields: [String] = []
        try frame.payload.withUnsafeBytes { block in
            try decoder.decode(block) { name, value in
                fields.append(String(decoding: Array(name) + [0x3D] + Array(value), as: UTF8.self))
            }
        }
        fields.removeAll { $0 == ":status=200" || $0 == "content-type=application/grpc" }
        return fields.isEmpty ? "head" : fields.joined(separator: " ")
    }
}
