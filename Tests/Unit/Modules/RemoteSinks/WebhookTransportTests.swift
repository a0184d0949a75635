// Property: a webhook gets its requests over one connection, is followed through five redirects, and may close a
// connection that was idle. Method: a server on this machine that responds by a script.

import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization
import MoonraftHTTPClient
import Testing

@testable import MoonraftPluginSinks
@testable import MoonraftRemoteSinks

@Suite(.timeLimit(.minutes(2))) struct WebhookTransportTests {
    private final class Script: Sendable {
        /// Nil closes the connection without a response, and 0 leaves it silent.
        let responses: Mutex<ArraySlice<Int?>>
        /// The number of the connection, and the path.
        let requests = Mutex([String]())
        let connections = Atomic(0)

        let retryAfter: String
        let body: String

        init(_ responses: [Int?], retryAfter: String, body: String) {
            self.responses = Mutex(responses[...])
            self.retryAfter = retryAfter
            self.body = body
        }
    }

    /// Reads a response with one letter for each record.
    private final class Letters: BatchFormat {
        let header: String
        let hasJudge: Bool

        init(header: String = "fine", hasJudge: Bool = true) {
            self.header = header
            self.hasJudge = hasJudge
        }

        func encode(_ batch: ExportBatch) -> EncodedBatch {
            EncodedBatch(body: batch.bytes, headers: [.init(name: "x-note", value: header)])
        }

        func judge(_ response: ReceiverResponse, to batch: ExportBatch) -> [RecordVerdict]? {
            response.body.map { $0 == UInt8(ascii: "y") ? .accepted : .rejected("no") }
        }
    }

    private final class Handler: ChannelInboundHandler {
        typealias InboundIn = HTTPServerRequestPart
        typealias OutboundOut = HTTPServerResponsePart

        private let script: Script
        private let number: Int

        init(_ script: Script) {
            self.script = script
            number = script.connections.add(1, ordering: .relaxed).newValue
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            switch unwrapInboundIn(data) {
            case .head(let head): script.requests.withLock { $0.append("\(number) \(head.uri)") }
            case .body: break
            case .end:
                guard case let status?? = script.responses.withLock({ $0.popFirst() }) else {
                    return context.close(promise: nil)
                }
                if status == 0 { return }
                let head = HTTPResponseHead(
                    version: .http1_1, status: .init(statusCode: status),
                    headers: ["location": "/moved", "retry-after": script.retryAfter])
                context.write(wrapOutboundOut(.head(head)), promise: nil)
                context.write(wrapOutboundOut(.body(.byteBuffer(ByteBuffer(string: script.body)))), promise: nil)
                context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
            }
        }
    }

    /// Sends so many batches, one after the other.
    private func send(
        _ count: Int, _ responses: [Int?], retryAfter: String = "-1", body: String = "", format: Letters? = nil,
        timeout: Double = 60
    ) async throws -> (outcomes: [ExportOutcome], requests: [String]) {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let script = Script(responses, retryAfter: retryAfter, body: body)
        let server = try await ServerBootstrap(group: loop).childChannelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.configureHTTPServerPipeline()
                try channel.pipeline.syncOperations.addHandler(Handler(script))
            }
        }.bind(host: "127.0.0.1", port: 0).get()
        defer { server.close(promise: nil) }
        let port = try #require(server.localAddress?.port)
        var target = WebhookTarget(url: try HTTPURL("http://localhost:\(port)/in"))
        target.delivery.timeout = timeout
        target.format = format
        let transport = try await loop.submit { [target] in
            NIOLoopBound(WebhookTransport(target, on: loop, resolver: .init { _ in }), eventLoop: loop)
        }.get()
        defer { loop.execute { transport.value.close() } }
        var outcomes: [ExportOutcome] = []
        for _ in 0..<count {
            let outcome = loop.makePromise(of: ExportOutcome.self)
            loop.execute {
                transport.value.send(ExportBatch(bytes: Array("1\n2\n".utf8), count: 2)) { outcome.succeed($0) }
            }
            outcomes.append(try await outcome.futureResult.get())
        }
        return (outcomes, script.requests.withLock { $0 })
    }

    @Test func anIdleConnectionIsUsedAgainAndMayBeClosed() async throws {
        let (outcomes, requests) = try await send(3, [200, 200, nil, 200])
        #expect(outcomes == [.received(2), .received(2), .received(2)])
        #expect(requests == ["1 /in", "1 /in", "1 /in", "2 /in"])
    }

    @Test func aNewConnectionWithoutAResponseIsAFailure() async throws {
        let (outcomes, requests) = try await send(1, [nil, 200])
        #expect(outcomes == [.failed("Empty reply from server", after: nil)])
        #expect(requests == ["1 /in"])
    }

    @Test func aSilentReceiverRunsIntoTheTimeout() async throws {
        #expect(try await send(1, [0], timeout: 0.1).outcomes[0].problem != nil)
    }

    @Test func theReceiverExplainsItsRejection() async throws {
        #expect(try await send(1, [400], body: "no table\n").outcomes == [.rejected("HTTP 400: no table")])
    }

    @Test func retryAfterIsANumberOrADate() async throws {
        #expect(try await send(1, [429], retryAfter: "7").outcomes == [.throttled("HTTP 429", after: 7)])
        for text in ["Wed, 21 Oct 2015 07:28:00 GMT", "soon", "-1"] {
            #expect(try await send(1, [503], retryAfter: text).outcomes == [.failed("HTTP 503", after: nil)])
        }
        let future = try await send(1, [503], retryAfter: "Fri, 01 Jan 2100 00:00:00 GMT").outcomes[0]
        guard case .failed(_, after: let seconds?) = future else { return _ = Issue.record("no wait in \(future)") }
        #expect(seconds > 600)
    }

    @Test func aFormatJudgesEachRecord() async throws {
        let outcomes = try await send(1, [200], body: "yn", format: Letters()).outcomes
        #expect(outcomes == [.mixed([.accepted, .rejected("no")], after: nil)])
    }

    @Test func aResponseThatCannotBeJudgedDeliversNothing() async throws {
        #expect(
            try await send(2, [200, 502], body: "y", format: Letters()).outcomes == [
                .unanswered("the format cannot judge the response: 1 verdicts for 2 records"),
                .failed("HTTP 502: y", after: nil),
            ])
        let long = String(repeating: "y", count: WebhookClient.maxResponseBytes + 1)
        #expect(try await send(1, [200], body: long, format: Letters()).outcomes[0].problem?.hasSuffix("long") == true)
        #expect(try await send(1, [200], body: long).outcomes == [.received(2)])
    }

    @Test func aFormatWithoutAJudgeNeedsOnlyTheStatus() async throws {
        let long = String(repeating: "n", count: WebhookClient.maxResponseBytes + 1)
        #expect(try await send(1, [200], body: long, format: Letters(hasJudge: false)).outcomes == [.received(2)])
    }

    @Test func aFormatCannotSmuggleAHeader() async throws {
        #expect(try await send(1, [200], format: Letters(header: "a\r\nhost: b")).requests.isEmpty)
    }

    @Test func fiveRedirectsAreFollowedAndAFailureForgetsThem() async throws {
        let five = [Int?](repeating: 307, count: 5)
        let (outcomes, requests) = try await send(3, five + [200] + five + [307, 200])
        #expect(outcomes == [.received(2), .failed("more than 5 redirects", after: nil), .received(2)])
        let paths = requests.map { $0.hasSuffix("/in") }
        #expect(paths == [true] + [Bool](repeating: false, count: 11) + [true])
    }
}
