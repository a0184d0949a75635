// The memory of connections without a login, with tiny limits.
import MoonraftBase
import MoonraftGzip
import NIOCore
import Testing

@testable import MoonraftRPC

@Suite struct UnauthenticatedMemoryTests {
    private let rejected = "grpc-status=8 grpc-message=\(RPCStatus.unauthenticatedLimit.message)"
    private let login = [("authorization", "good")]

    /// An unauthenticated client has room for two calls.
    private func server() throws -> EmbeddedServer {
        let server = try EmbeddedServer {
            $0.unauthenticatedCallBytes = 1000
            $0.unauthenticatedMessageBytes = 10
            $0.maxUnauthenticatedGzipBytes = 100
            $0.reservedBytesPerUnauthenticatedClient = 100
            $0.maxBytesPerUnauthenticatedClient = 2500
            $0.maxUnauthenticatedBytes = 4000
        }
        server.loop.loginPolicy = TokenIdentifier()
        return server
    }

    private func data(_ stream: UInt32, _ bytes: [UInt8]) -> RawFrame {
        RawFrame(type: RawFrame.data, stream: stream, payload: bytes)
    }

    private func zeros(_ count: Int) -> [UInt8] { [UInt8](repeating: 0, count: count) }

    @Test func emptyStreamsOfAnUnauthenticatedClientAreLimitedUntilACallProvesAnIdentity() throws {
        let server = try server()
        try server.sendHello()
        for stream in [1, 3, 5] as [UInt32] { try server.request(stream, EmbeddedServer.stream) }
        #expect(try server.lines() == ["5: \(rejected)", "5: reset 0"])
        try server.request(7, EmbeddedServer.stream, nil, login)
        try server.request(9, EmbeddedServer.stream)
        #expect(try server.lines().isEmpty && server.service.calls.count == 4)
        #expect(server.unauthenticatedBytes == 0)
    }

    @Test(arguments: [true, false]) func aLongFirstRequestNeedsCredentials(hasCredentials: Bool) throws {
        let server = try server()
        try server.sendHello()
        try server.request(1, EmbeddedServer.unary, zeros(3000), hasCredentials ? login : [])
        #expect(try server.lines() == (hasCredentials ? [] : ["1: \(rejected)"]))
        #expect(server.service.messages.count == (hasCredentials ? 1 : 0))
    }

    @Test func withoutAuthenticationThereAreNoUnauthenticatedClients() throws {
        let server = try server()
        (server.loop.loginPolicy as? TokenIdentifier)?.requiresLogin = false
        try server.sendHello()
        try server.request(1, EmbeddedServer.unary, zeros(3000))
        #expect(server.service.messages.count == 1 && server.unauthenticatedBytes == 0)
    }

    @Test func aCancelledCallIsChargedAsLongAsAQueueHoldsIt() throws {
        let server = try server()
        try server.sendHello()
        _ = try server.call(1)
        try server.send(RawFrame(type: RawFrame.reset, stream: 1, payload: bigEndian(8)))
        #expect(server.unauthenticatedBytes > 1000)
        server.service.calls = []
        #expect(server.unauthenticatedBytes == 0)
    }

    @Test func unauthenticatedClientsShareOneLimitButEachIsGuaranteedOneCall() throws {
        let loop = try server().loop
        let reservations = (0..<3).map { _ in Reservation(ClientShare(loop)) }
        #expect(reservations[0].add(2500) && !reservations[0].add(1))
        #expect(reservations[1].add(1500) && !reservations[1].add(1))
        #expect(reservations[2].add(1000) && !reservations[2].add(1))
    }

    @Test(arguments: [true, false]) func onlyAKnownClientHasLongMessagesDecompressed(isKnown: Bool) throws {
        let server = try server()
        try server.sendHello()
        try server.request(1, EmbeddedServer.stream, nil, [("grpc-encoding", "gzip")] + (isKnown ? login : []))
        let compressed = try #require(Gzip.deflate(zeros(101)))
        try server.send(data(1, [1] + bigEndian(UInt32(compressed.count)) + compressed))
        #expect(server.service.messages == (isKnown ? [zeros(101)] : []))
    }

    @Test(arguments: ["good", "bad"]) func aLongBodyOverHTTP1NeedsCredentials(token: String) throws {
        let server = try server()
        try server.send("POST /x HTTP/1.1\r\nAuthorization: \(token)\r\nContent-Length: 3000\r\n\r\n")
        for _ in 0..<3 where server.isOpen { try server.send(zeros(1000)) }
        #expect(try server.text().hasPrefix("HTTP/1.1 429") == (token == "bad"))
        #expect(server.service.requests.count == (token == "good" ? 1 : 0))
        #expect(server.unauthenticatedBytes == 0)
    }
}
