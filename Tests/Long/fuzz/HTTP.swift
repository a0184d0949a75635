// Connections of the server, without sockets. Each part of an input is one read.

import MoonraftGzip
import NIOCore
import NIOEmbedded

@testable import MoonraftRPC
@testable import MoonraftTLS

func httpHarnesses() -> [Harness] {
    let preface = bytes("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n") + frame(4, [])
    let upgrade = bytes(
        "GET /socket HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
            + "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n")
    let gzip: [UInt8] = [0x1F, 0x8B, 8, 0, 0, 0, 0, 0, 0, 3, 0x4B, 4, 0, 0x43, 0xBE, 0xB7, 0xE8, 1, 0, 0, 0]
    let calls = [
        call("/t/Unary") + frame(0, flags: 1, stream: 1, [0, 0, 0, 0, 1, 7]),
        call("/t/Unary", ["grpc-encoding": "gzip", "grpc-timeout": "5S", "token": "t", "a-bin": "AA"])
            + frame(0, flags: 1, stream: 1, [1, 0, 0, 0, UInt8(gzip.count)] + gzip),
        joined([
            call("/t/Stream"), frame(0, flags: 8, stream: 1, [1, 0, 0, 0, 0, 1, 7, 0]),
            frame(8, stream: 1, [0, 0, 1, 0]),
            frame(2, stream: 1, [0, 0, 0, 0, 1]), frame(3, stream: 1, [0, 0, 0, 8]),
        ]),
        frame(1, flags: 1, stream: 1, [0x82, 0x86]) + frame(9, flags: 4, stream: 1, [0x84, 0x41, 1, 0x61]),
        frame(4, [0, 4, 0, 0, 0, 9]) + frame(4, flags: 1, []) + frame(6, Array(1...8))
            + frame(7, [0, 0, 0, 0, 0, 0, 0, 0]),
    ]
    let requests = [
        "GET /health?a=b HTTP/1.1\r\nHost: a\r\n\r\nHEAD / HTTP/1.0\r\n\r\n",
        "POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\nGrpc-Timeout: 1S\r\nConnection: close\r\n\r\n{}",
        "POST / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n",
    ].map(bytes)
    let socketFrames: [UInt8] = [
        0x01, 0x81, 1, 2, 3, 4, 0x60, 0x89, 0x80, 0, 0, 0, 0, 0x80, 0x81, 0, 0, 0, 0, 0x62, 0x88, 0x82, 0, 0, 0, 0, 3,
        0xE8,
    ]
    return [
        Harness("HTTP/2", seeds: calls) { try serve([preface] + parts($0)) },
        Harness("HTTP/1.1", seeds: requests) { try serve(parts($0)) },
        Harness("WebSocket", seeds: [socketFrames]) { try serve([upgrade] + parts($0)) },
        Harness("gzip", seeds: [gzip]) { _ = try $0.withUnsafeBytes { try Gzip.inflate($0, limit: 4096) } },
        Harness("plain text on a TLS port", seeds: [preface + calls[0], requests[0]]) { input in
            let reads = parts(input)
            var buffer = ByteBuffer(bytes: reads[0])
            guard case .plainText(var client) = PlainTextClient.guess(buffer) else { throw Rejected() }
            for read in [[]] + reads.dropFirst() {
                buffer.writeBytes(read)
                if client.respond(&buffer).isLast { break }
            }
        },
    ]
}

private func frame(_ type: UInt8, flags: UInt8 = 0, stream: UInt8 = 0, _ payload: [UInt8]) -> [UInt8] {
    [0, 0, UInt8(payload.count), type, flags, 0, 0, 0, stream] + payload
}

private func call(_ path: String, _ more: KeyValuePairs<String, String> = [:]) -> [UInt8] {
    let fields = [(":path", path), (":authority", "a"), ("content-type", "application/grpc"), ("te", "trailers")]
    return frame(1, flags: 4, stream: 1, [0x83, 0x86] + block(fields + more.map { ($0.key, $0.value) }))
}

private func block(_ fields: [(String, String)]) -> [UInt8] {
    var block: [UInt8] = []
    for (name, value) in fields {
        block.append(0x40)
        for text in [name, value] { block += [UInt8(text.utf8.count)] + bytes(text) }
    }
    return block
}

private final class Echo: CallHandler {
    func received(_ message: UnsafeRawBufferPointer, _ call: ServerCall) { call.send(message) }
    func halfClosed(_ call: ServerCall) { call.finish(.ok) }
    func writable(_ call: ServerCall) {}
    func draining(_ call: ServerCall) {}
    func closed(_ call: ServerCall) {}
}

private func echo(_ request: HTTPRequest, _ responder: HTTPResponder) {
    _ = request.timeout
    guard request.path == "/socket", let socket = responder.upgrade(headers: []) else {
        return responder.respond(200, body: request.body)
    }
    socket.onMessage = { [weak socket] in socket?.send(text: $0) }
}

private func serve(_ reads: [[UInt8]]) throws {
    let channel = EmbeddedChannel()
    defer { _ = try? channel.finish(acceptAlreadyClosed: true) }
    let loop = ServerLoop(eventLoop: channel.eventLoop, index: 0, configuration: RPCServerConfiguration())
    let routes = RouteTable([
        Route("/t/Unary", MethodID(rawValue: 0), .unary { $0.respond($1) }),
        Route("/t/Stream", MethodID(rawValue: 1), .stream { _ in Echo() }),
    ])
    loop.countMethods(routes.methodCount)
    let client = AcceptedClient(channel, loop, isSecure: false)
    try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
    try channel.pipeline.syncOperations.addHandler(
        ProtocolSniffer(loop: loop, sessions: .init(routes: routes), http: { echo($0, $2) }, client: client))
    for read in reads where channel.isActive {
        try channel.writeInbound(ByteBuffer(bytes: read))
        channel.embeddedEventLoop.run()
    }
    try accepted(try channel.readOutbound(as: ByteBuffer.self))
}
