// What a call returns and how it is counted, also when something other than gRPC carries it.
import MoonraftBase
import NIOCore
import Testing

@testable import MoonraftRPC

@Suite struct CallAccountTests {
    private func data(_ stream: UInt32, _ bytes: [UInt8]) -> RawFrame {
        RawFrame(type: RawFrame.data, stream: stream, payload: bytes)
    }

    private func zeros(_ count: Int) -> [UInt8] { [UInt8](repeating: 0, count: count) }

    // MARK: Responses and counters

    @Test func trailersAreEncodedAndNoneReachesTheNextCall() throws {
        let server = try EmbeddedServer()
        try server.sendHello()
        do {
            let call = try server.call(1, [("grpc-timeout", "1H"), ("token", "t")])
            #expect(call.deadline == call.arrivedAt + .hours(1))
            call.addTrailers([("dropped", "x")])
            call.dropTrailers()
            call.addTrailers([("note", "a\nb")])
            call.userState = server.service
            call.finish(RPCStatus(.aborted, "50%"), trailers: [("x-bin", "a")])
            server.service.calls = []
        }
        #expect(try server.lines() == ["1: grpc-status=10 grpc-message=50%25 note=a%0Ab x-bin=YQ"])

        let next = try server.call(3)
        #expect(next.deadline == nil && next.userState == nil && !next.metadata.contains("token"))
        next.respond([1])
        #expect(try server.lines() == ["3: head", "3: 6 bytes", "3: grpc-status=0"])
        let third = try server.call(5)
        third.addTrailers([("note", "n")])
        third.respond([1])
        #expect(try server.lines() == ["5: head", "5: 6 bytes", "5: grpc-status=0 note=n"])
    }

    @Test func everyCallIsCountedByMethodCodeAndBytes() throws {
        let server = try EmbeddedServer()
        var bytesOut = try server.sendHello().reduce(0) { $0 + $1.bytes.count }
        try server.call(1).respond([1, 2, 3, 4, 5, 6, 7])
        try server.call(3).finish(RPCStatus(.unauthenticated, ""))
        try server.request(5, EmbeddedServer.stream)
        let before = server.loop.statistics.bytesIn
        try server.send(data(5, grpcMessage([1, 2]) + grpcMessage([3]) + grpcMessage([])))
        #expect(server.loop.statistics.bytesIn == before + 9 + 18 && server.loop.statistics.streamsOpen == 1)
        for _ in 0..<2 { server.service.calls.last?.send([1, 2]) }
        bytesOut += try server.output().count
        try server.send(RawFrame(type: RawFrame.reset, stream: 5, payload: bigEndian(8)))
        try server.request(7, "/no/method")
        try server.request(9, EmbeddedServer.unary, nil, [("grpc-timeout", "x")])
        bytesOut += try server.output().count

        let counted = server.loop.statistics
        #expect([counted.started, counted.messagesReceived, counted.messagesSent] == [[2, 1], [2, 3], [1, 2]])
        #expect([counted.messageBytesIn, counted.messageBytesOut, counted.bytesOut] == [5, 11, UInt64(bytesOut)])
        #expect(counted.handled.indices.filter { counted.handled[$0] > 0 } == [0, 16, 17 + 1])
        #expect([counted.unknownMethods, counted.connectionsAccepted] == [1, 1])
        #expect([counted.connectionsOpen, counted.streamsOpen] == [1, 0])
        let durations = [(0, true), (0, false), (1, true), (1, false)].map {
            counted.durations.doubling(MethodID(rawValue: $0.0), isOK: $0.1).counts.reduce(0, +)
        }
        #expect(durations == [1, 1, 0, 1])
    }

    // MARK: Calls that did not arrive as gRPC

    private final class Transport: CallTransport {
        var isWritable = true
        var seen: [String] = []

        func send(_ message: UnsafeRawBufferPointer) { seen.append("\(Array(message))") }
        func finish(_ status: RPCStatus, trailers: [(String, String)]) {
            seen.append("\(status.code) \(trailers.count)")
        }
    }

    private func carried(_ server: EmbeddedServer, _ transport: Transport) throws -> ServerCall {
        var peer = PeerAddress(try SocketAddress(ipAddress: "10.0.0.1", port: 5))
        peer.certificateName = "ann"
        return try #require(
            ServerCall.begin(
                MethodID(rawValue: 1), server.routes, on: server.loop, transport: transport,
                metadata: [(Array("token".utf8), [0x74])], timeout: nil, peer: peer.anonymous))
    }

    @Test func aCarriedCallHasNoCertificateAndWaitsForItsTransport() throws {
        let server = try EmbeddedServer()
        let transport = Transport()
        let call = try carried(server, transport)
        #expect(call.certificateName == nil && call.peer.description == "10.0.0.1:5")
        #expect(call.metadata.string("token") == "t")
        call.receive(framed: zeros(5 + 70_000), ends: true)
        #expect(server.service.messages == [zeros(70_000)])

        transport.isWritable = false
        for byte in [1, 2] as [UInt8] { call.send([byte]) }
        call.finish(RPCStatus(.aborted, ""), trailers: [("a", "b")])
        _ = try server.output()
        #expect(transport.seen.isEmpty && server.usage.responses == 12)
        transport.isWritable = true
        call.transportIsWritable()
        _ = try server.output()
        #expect(transport.seen == ["[1]", "[2]", "aborted 1"] && server.usage.responses == 0)
        #expect(server.service.events == ["half closed", "closed aborted"])
    }

    @Test func aTransportThatCancelsHearsNothingMore() throws {
        let server = try EmbeddedServer()
        let transport = Transport()
        let call = try carried(server, transport)
        call.send([1])
        call.drain()
        for _ in 0..<2 { call.cancel() }
        _ = try server.output()
        #expect(transport.seen.isEmpty && server.service.events == ["draining", "closed cancelled"])
        #expect(server.usage.responses == 0 && server.loop.statistics.handled.reduce(0, +) == 1)
    }
}
