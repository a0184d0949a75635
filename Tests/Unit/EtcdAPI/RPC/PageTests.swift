import Testing

@testable import MoonraftRPC

/// Plain HTTP requests on HTTP/2 connections, which clients send over TLS. A transport without handlers stands in for TLS.
@Suite struct PageTests {
    private func withPeer(
        _ adjust: (inout RPCServerConfiguration) -> Void = { _ in }, _ body: (TestServer, RawPeer) throws -> Void
    ) throws {
        let server = try TestServer(adjust)
        defer { server.stop() }
        let port = try server.server.bind(host: "127.0.0.1", port: 0) { _, _ in [] }?.port
        let peer = try RawPeer(port: port ?? 0)
        peer.sendHello()
        try body(server, peer)
    }

    private func head(_ method: String, _ path: String, _ extra: [(String, String)] = []) -> [UInt8] {
        hpack([(":method", method), (":scheme", "https"), (":path", path), (":authority", "x")] + extra)
    }

    @Test func pagesAreServedBesideCalls() throws {
        try withPeer { _, peer in
            peer.write(.init(type: RawFrame.headers, flags: 5, stream: 1, payload: head("GET", "/page?a=b")))
            let page = peer.response(1)
            #expect(page.headers[":status"] == "200" && page.headers["x-test"] == "1")
            #expect(page.headers["grpc-status"] == nil && page.headers["connection"] == nil)
            #expect(String(decoding: page.data, as: UTF8.self) == "GET /page?a=b 0")
            peer.request(3, TestMethod.echo.path, grpcMessage([5]))
            #expect(peer.response(3).data == grpcMessage([5]))
            peer.write(.init(type: RawFrame.headers, flags: 5, stream: 5, payload: head("HEAD", "/page")))
            let without = peer.response(5)
            #expect(without.headers["content-length"] == "12" && without.data.isEmpty)
        }
    }

    @Test func bodiesMayComeInParts() throws {
        try withPeer { _, peer in
            let type = [("content-type", "application/json")]
            peer.write(.init(type: RawFrame.headers, flags: 4, stream: 1, payload: head("POST", "/v3/x", type)))
            for _ in 0..<3 { peer.write(.init(type: RawFrame.data, stream: 1, payload: [1, 2, 3])) }
            peer.write(.init(type: RawFrame.data, flags: 1, stream: 1, payload: [4]))
            #expect(String(decoding: peer.response(1).data, as: UTF8.self) == "POST /v3/x 10")
        }
    }

    @Test func responsesMayComeInParts() throws {
        try withPeer { server, peer in
            peer.write(.init(type: RawFrame.headers, flags: 5, stream: 1, payload: head("GET", "/stream")))
            #expect(String(decoding: peer.response(1).data, as: UTF8.self) == "one two")
            peer.write(.init(type: RawFrame.headers, flags: 5, stream: 3, payload: head("GET", "/never")))
            peer.write(.init(type: RawFrame.reset, stream: 3, payload: bigEndian(8)))
            #expect(server.journal.waitFor("http closed"))
        }
    }

    @Test func largeAndSlowBodiesAreRejected() throws {
        func limits(_ configuration: inout RPCServerConfiguration) {
            configuration.maxHTTPBodyBytes = 1000
            configuration.requestReceiveTimeout = .milliseconds(300)
        }
        try withPeer(limits) { server, peer in
            server.paused {
                peer.write(.init(type: RawFrame.headers, flags: 4, stream: 1, payload: head("POST", "/large")))
                peer.write(.init(type: RawFrame.data, stream: 1, payload: [UInt8](repeating: 0, count: 1001)))
            }
            #expect(peer.response(1).headers[":status"] == "413")
            peer.write(.init(type: RawFrame.headers, flags: 4, stream: 3, payload: head("POST", "/slow")))
            #expect(peer.response(3).headers[":status"] == "503")
            let heldBytes = try server.callBytes()
            #expect(heldBytes == 0)
        }
    }
}
