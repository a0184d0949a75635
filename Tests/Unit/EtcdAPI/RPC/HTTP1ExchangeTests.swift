// The exact bytes and limits of HTTP/1.1.
import NIOCore
import NIOHTTP1
import Testing

@testable import MoonraftRPC

@Suite struct HTTP1ExchangeTests {
    private let path = "/v3/x"

    private func post(_ path: String, _ body: String = "{}", _ headers: String = "") -> String {
        "POST \(path) HTTP/1.1\r\n\(headers)Content-Length: \(body.count)\r\n\r\n\(body)"
    }

    @Test func aRequestAndItsResponse() throws {
        let server = try EmbeddedServer()
        for (status, line) in [(200, "200 OK"), (404, "404 Not Found")] {
            try server.send(post(path + "?a=b?c", "{}", "X-Token: t\r\ngrpc-timeout: 3u\r\n"))
            let (request, responder) = try #require(server.service.requests.last)
            #expect(request.method == "POST" && request.path == path && request.query == "a=b?c")
            #expect(request.path(after: "/") == String(path.dropFirst()) && request.path(after: "/y") == nil)
            #expect(request.header("x-token") == "t" && request.header("x-toke") == nil)
            #expect(request.timeout == .microseconds(3) && request.body == Array("{}".utf8) && !request.isSecure)

            responder.commonHeaders = [("b", "2")]
            responder.respond(status, headers: [("a", "1")], body: [0x78])
            responder.respond(500)
            #expect(try server.text() == "HTTP/1.1 \(line)\r\na: 1\r\nb: 2\r\ncontent-length: 1\r\n\r\nx")
            #expect(!responder.isOpen && server.isOpen)
        }
    }

    @Test func aResponseInPartsHasChunksWithHexadecimalLengths() throws {
        let server = try EmbeddedServer()
        try server.send(post(path))
        let responder = try server.responder()
        responder.begin(201, headers: [("a", "1")])
        #expect(try server.text() == "HTTP/1.1 201 Created\r\na: 1\r\ntransfer-encoding: chunked\r\n\r\n")
        responder.write([])
        responder.write(Array("seventeen letters".utf8))
        responder.end()
        #expect(try server.text() == "11\r\nseventeen letters\r\n0\r\n\r\n")
        try server.send(post(path))
        #expect(server.service.requests.count == 2)
    }

    @Test func pipelinedRequestsAreNotParsedLongBeforeTheirTurn() throws {
        final class HeadCounter: ChannelInboundHandler {
            typealias InboundIn = HTTPServerRequestPart
            var count = 0

            func channelRead(context: ChannelHandlerContext, data: NIOAny) {
                if case .head = unwrapInboundIn(data) { count += 1 }
                context.fireChannelRead(data)
            }
        }
        let server = try EmbeddedServer()
        try server.send(post("/0"))
        let pipeline = server.channel.pipeline.syncOperations
        let parsed = HeadCounter()
        try pipeline.addHandler(parsed, position: .before(pipeline.handler(type: HTTPServerPipelineHandler.self)))
        try server.send((1...2000).map { post("/\($0)") }.joined())

        let perSlice = HTTP1InputGuard.sliceBytes / post("/1").count + 1
        for served in 0...2000 {
            try #require(server.service.requests.last?.request.path == "/\(served)")
            try #require(parsed.count <= served + perSlice)
            try server.responder().respond(200)
        }
        #expect(server.isOpen)
    }

    @Test func aDrainNotifiesTheHandlerAndEndsTheConnectionAfterTheResponse() throws {
        let server = try EmbeddedServer()
        try server.send(post(path))
        let responder = try server.responder()
        responder.onDrain = { [service = server.service] in service.events.append("drain") }
        server.loop.beginDrain()
        #expect(server.isOpen && server.service.events == ["drain"])
        responder.respond(200)
        #expect(try server.text().hasPrefix("HTTP/1.1 200") && !server.isOpen)
    }

    @Test func aResponseDuringADrainSaysThatItIsTheLast() throws {
        let server = try EmbeddedServer()
        try server.send(String(post(path).prefix(20)))
        server.loop.beginDrain()
        try server.send(String(post(path).dropFirst(20)))
        try server.responder().respond(200)
        #expect(try server.text().contains("\r\nconnection: close\r\n"))
    }

    @Test func aClientThatAsksIsAskedToContinueAndItsBodyMayHaveExactlyTheLimit() throws {
        let server = try EmbeddedServer { $0.maxHTTPBodyBytes = 10 }
        let request = post("/x", "0123456789", "Expect: 100-Continue\r\n")
        try server.send(String(request.dropLast(3)))
        #expect(try server.text() == "HTTP/1.1 100 Continue\r\n\r\n" && server.usage.calls == 7)
        try server.send("789")
        #expect(server.service.requests.map(\.request.body.count) == [10] && server.usage.calls == 0)
    }

    @Test func anIncompleteBodyIsReleasedWithItsConnection() throws {
        let lost = try EmbeddedServer()
        try lost.send(String(post("/x", "0123456789").dropLast(3)))
        try lost.http1().closeNow()
        #expect(lost.usage.calls == 0 && lost.loop.statistics.connectionsOpen == 0)
    }

    enum Wait: Int, CaseIterable { case forHead = 1000, forBody = 3000, forNextRequest = 5000 }

    @Test(arguments: Wait.allCases) func eachWaitHasItsOwnLimit(wait: Wait) throws {
        let server = try EmbeddedServer {
            $0.handshakeTimeout = .seconds(1000)
            $0.requestReceiveTimeout = .seconds(3000)
            $0.idleTimeout = .seconds(5000)
        }
        try server.send(String(post("/x").dropLast(wait == .forHead ? 10 : wait == .forBody ? 1 : 0)))
        if wait == .forNextRequest {
            try server.http1().sweep(now: .now() + .hours(1000))
            try server.responder().respond(200)
        }
        try server.http1().sweep(now: server.acceptedAt + .seconds(Int64(wait.rawValue) - 1))
        #expect(server.isOpen)
        try server.http1().sweep(now: .now() + .seconds(Int64(wait.rawValue)))
        #expect(!server.isOpen)
    }
}
