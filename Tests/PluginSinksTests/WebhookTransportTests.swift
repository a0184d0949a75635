// Property: a webhook gets its requests over one connection, is followed through five redirects, and may close a
// connection that was idle. Method: a server on this machine that responds by a script.

import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization
import Testing

@testable import MoonraftPluginSinks

@Suite(.timeLimit(.minutes(2))) struct WebhookTransportTests {
    private final class Script: Sendable {
        /// Nil closes the connection without a response.
        let responses: Mutex<ArraySlice<Int?>>
        /// The number of the connection, and the path.
        let requests = Mutex([String]())
        let connections = Atomic(0)

        init(_ responses: [Int?]) { self.responses = Mutex(responses[...]) }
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
                let head = HTTPResponseHead(
                    version: .http1_1, status: .init(statusCode: status),
                    headers: ["location": "/moved", "content-length": "0"])
                context.write(wrapOutboundOut(.head(head)), promise: nil)
                context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
            }
        }
    }

    /// Sends so many batches, one after the other.
    private func send(_ count: Int, _ responses: [Int?]) async throws -> (outcomes: [ExportOutcome], requests: [String])
    {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let script = Script(responses)
        let server = try await ServerBootstrap(group: loop).childChannelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.configureHTTPServerPipeline()
                try channel.pipeline.syncOperations.addHandler(Handler(script))
            }
        }.bind(host: "127.0.0.1", port: 0).get()
        defer { server.close(promise: nil) }
        let port = try #require(server.localAddress?.port)
        var target = WebhookTarget(url: try SinkURL("http://127.0.0.1:\(port)/in"))
        target.delivery.timeout = 60
        let dialer = try Dialer(on: loop, target.delivery, threads: .init(count: 1), resolver: .init { _ in })
        #expect(dialer.timeout == .seconds(60))
        let transport = try await loop.submit { [target] in
            NIOLoopBound(WebhookTransport(target, dialer), eventLoop: loop)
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
        #expect(outcomes == [.failed("the connection was closed without a response", after: nil)])
        #expect(requests == ["1 /in"])
    }

    @Test func fiveRedirectsAreFollowedAndAFailureForgetsThem() async throws {
        let five = [Int?](repeating: 307, count: 5)
        let (outcomes, requests) = try await send(3, five + [200] + five + [307, 200])
        #expect(outcomes == [.received(2), .failed("more than 5 redirects", after: nil), .received(2)])
        let paths = requests.map { $0.hasSuffix("/in") }
        #expect(paths == [true] + [Bool](repeating: false, count: 11) + [true])
    }
}
