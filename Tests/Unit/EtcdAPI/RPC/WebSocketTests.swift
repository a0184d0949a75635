import NIOCore
import Testing

@testable import MoonraftRPC

/// The exact bytes and limits of WebSockets. The frames of the client are written by hand, after RFC 6455.
@Suite struct WebSocketTests {
    private func upgraded(_ server: EmbeddedServer, followedBy rest: String = "") throws -> WebSocket {
        try server.send("GET /v3/watch HTTP/1.1\r\nHost: h\r\n\r\n" + rest)
        let socket = try #require(try server.responder().upgrade(headers: [("a", "1")]))
        #expect(
            try server.text()
                == "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\na: 1\r\n\r\n")
        socket.onMessage = { [service = server.service] in service.messages.append($0) }
        socket.onClose = { [service = server.service] in service.events.append("closed") }
        return socket
    }

    private func frame(_ first: UInt8, _ payload: [UInt8]) -> [UInt8] {
        let mask: [UInt8] = [1, 2, 3, 4]
        let count = bigEndian(UInt32(payload.count))
        let length: [UInt8] =
            switch payload.count {
            case ..<126: [0x80 | count[3]]
            case ..<65_536: [0xFE] + count[2...]
            default: [0xFF, 0, 0, 0, 0] + count
            }
        let masked: [UInt8] = payload.enumerated().map { $1 ^ mask[$0 & 3] }
        return [first] + length + mask + masked
    }

    private func letters(_ count: Int) -> [UInt8] { [UInt8](repeating: 0x61, count: count) }

    @Test(arguments: [0, 1, 125, 126, 65535, 65536, 200_000])
    func messagesOfEveryLength(_ count: Int) throws {
        let server = try EmbeddedServer()
        _ = try upgraded(server)
        try server.send(frame(0x81, letters(count)))
        #expect(server.service.messages == [letters(count)] && server.usage.calls == 0)
    }

    @Test func aMessageInFragmentsWithAPingBetweenMayComeByteByByte() throws {
        let server = try EmbeddedServer()
        _ = try upgraded(server)
        for byte in frame(0x01, [0xC3]) + frame(0x89, [1]) + frame(0x80, [0xA4]) + frame(0x82, [0xFF]) {
            try server.send([byte])
        }
        #expect(try server.output() == [0x8A, 1, 1] && server.service.messages == [[0xC3, 0xA4], [0xFF]])
    }

    @Test func errorsEndTheConnection() throws {
        let cases: [(UInt32, [UInt8])] = [
            (1002, [0x81, 0x01, 0x61]),  // not masked
            (1002, frame(0xC1, [])),  // a reserved bit
            (1002, frame(0x83, [])),  // an unknown opcode
            (1002, frame(0x80, [])),  // a fragment without a beginning
            (1002, frame(0x01, []) + frame(0x81, [])),  // a beginning inside a message
            (1002, frame(0x09, [])),  // a ping in fragments
            (1002, frame(0x89, letters(126))),  // a long ping
            (1007, frame(0x81, [0xFF])),  // not UTF-8
            (1009, Array(frame(0x81, letters(201)).prefix(8))),  // only the header of a long frame
            (1009, frame(0x01, letters(100)) + frame(0x80, letters(101))),
        ]
        for (code, bytes) in cases {
            let server = try EmbeddedServer { $0.maxHTTPBodyBytes = 200 }
            _ = try upgraded(server)
            try server.send(bytes + frame(0x81, [0x61]))
            let output = try server.output()
            #expect(output.first == 0x88 && output.dropFirst(2).starts(with: bigEndian(code)[2...]), "\(bytes)")
            #expect(server.service.events == ["closed"] && server.service.messages.isEmpty, "\(bytes)")
        }
    }

    @Test(arguments: ["GET /x HTTP/1.1\r\n\r\n", "GET /x HT", "nonsense"])
    func httpAfterTheUpgradeRequestGetsNoResponse(_ rest: String) throws {
        let server = try EmbeddedServer()
        _ = try upgraded(server, followedBy: rest)
        try server.send(frame(0x81, [0x61]) + frame(0x88, []))
        #expect(try server.output() == [0x88, 2, 0x03, 0xE8])
        #expect(server.service.requests.count == 1 && server.service.messages == [[0x61]])
    }

    @Test func aWebSocketRespondsToPingsAndAGoodbye() throws {
        let server = try EmbeddedServer()
        let socket = try upgraded(server)
        try server.send(frame(0x89, [1, 2]) + frame(0x8A, []) + frame(0x81, [0x61]))
        socket.send(text: [0x62])
        #expect(try server.output() == [0x8A, 2, 1, 2, 0x81, 1, 0x62] && server.service.messages == [[0x61]])
        try server.send(frame(0x88, []))
        #expect(try server.output() == [0x88, 2, 0x03, 0xE8] && server.service.events == ["closed"])
    }

    @Test func pongsDoNotPileUpForAClientThatDoesNotRead() throws {
        final class FullSocket: ChannelOutboundHandler {
            typealias OutboundIn = ByteBuffer
            func flush(context: ChannelHandlerContext) {}
        }
        let server = try EmbeddedServer()
        _ = try upgraded(server)
        let pipeline = server.channel.pipeline.syncOperations
        try pipeline.addHandler(FullSocket(), position: .first)
        try server.send(frame(0x89, [1]) + frame(0x89, [2]) + frame(0x89, [3]))
        for _ in 0..<3 { try pipeline.context(handlerType: FullSocket.self).flush() }
        #expect(try server.output() == [0x8A, 1, 1, 0x8A, 1, 3])
    }

    @Test func aWebSocketThatTheServerClosesDoesNotCallItBack() throws {
        let server = try EmbeddedServer()
        let socket = try upgraded(server)
        socket.close(.unexpectedServerError, "x")
        socket.close()
        #expect(try server.output() == [0x88, 3, 0x03, 0xF3, 0x78] && server.service.events.isEmpty)
    }

    @Test func incompleteMessagesOfAWebSocketCountTowardsThePool() throws {
        let server = try EmbeddedServer { $0.memory = MemoryPool { 3 } }
        _ = try upgraded(server)
        try server.send(frame(0x02, [1, 2, 3]))
        #expect(try server.output().isEmpty && server.usage.calls == 3)
        try server.send(frame(0x00, [4]))
        #expect(try server.output().dropFirst(2).prefix(2) == [0x03, 0xF5], "1013: try again later")
        #expect(server.service.events == ["closed"] && server.usage.calls == 0)
    }

    @Test func aSilentWebSocketIsPingedAndAnyByteCountsAsAPong() throws {
        let server = try EmbeddedServer {
            $0.keepaliveInterval = .seconds(70)
            $0.keepaliveTimeout = .seconds(30)
        }
        let socket = try upgraded(server)
        for isAnswered in [true, false] {
            let due = socket.lastReadAt + .seconds(70)
            #expect(try !socket.sweep(now: due - .nanoseconds(1)) && server.output().isEmpty)
            #expect(try !socket.sweep(now: due) && server.output() == [0x89, 0])
            #expect(!socket.sweep(now: due + .seconds(30) - .nanoseconds(1)))
            if isAnswered { try server.send(frame(0x8A, [])) } else { #expect(socket.sweep(now: due + .seconds(30))) }
        }
    }

    @Test func anIncompleteFrameCountsTowardsThePool() throws {
        let server = try EmbeddedServer { $0.memory = MemoryPool { 50 } }
        _ = try upgraded(server)
        try server.send(Array(frame(0x82, letters(100)).prefix(50)))
        #expect(try server.output().isEmpty && server.usage.calls == 50)
        try server.send([0])
        #expect(try server.output().dropFirst(2).prefix(2) == [0x03, 0xF5] && server.usage.calls == 0)
    }

    @Test func theReasonForClosingFitsInAControlFrame() throws {
        let server = try EmbeddedServer()
        try upgraded(server).close(.normalClosure, String(repeating: "a", count: 200))
        #expect(try server.output() == [0x88, 125, 0x03, 0xE8] + letters(123))
    }
}
