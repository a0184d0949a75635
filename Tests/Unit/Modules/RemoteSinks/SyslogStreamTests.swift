// Property: a message counts as received only when the server's system has its bytes. Method: a server on this machine
// with a small buffer, which reads or does not.

import NIOCore
import NIOPosix
import Testing

@testable import MoonraftPluginSinks
@testable import MoonraftRemoteSinks

@Suite(.timeLimit(.minutes(2))) struct SyslogStreamTests {
    @Test(arguments: [true, false])
    func bytesBehindAClosedWindowAreNotDelivered(isReading: Bool) async throws {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let accepted = loop.makePromise(of: (any Channel).self)
        let server = try await ServerBootstrap(group: loop)
            .serverChannelOption(.socketOption(.so_rcvbuf), value: 4096)
            .childChannelOption(.autoRead, value: isReading)
            .childChannelInitializer { channel in
                accepted.succeed(channel)
                return channel.eventLoop.makeSucceededVoidFuture()
            }.bind(host: "127.0.0.1", port: 0).get()
        defer { server.close(promise: nil) }
        var options = DeliveryOptions()
        options.timeout = isReading ? 60 : 1
        let port = try #require(server.localAddress?.port)
        let dialer = try Dialer(on: loop, options, threads: .init(count: 1), resolver: .init { _ in })
        let stream = try await loop.submit {
            NIOLoopBound(SyslogStream("127.0.0.1", port, isSecure: false, .octetCounting, dialer), eventLoop: loop)
        }.get()
        defer { loop.execute { stream.value.close() } }
        // More than the server's buffer takes, and less than that of the sender.
        let batch = ExportBatch(bytes: [UInt8](repeating: 0x78, count: 20_000) + [0x0A], count: 1)
        let outcome = loop.makePromise(of: ExportOutcome.self)
        loop.execute { stream.value.send(batch) { outcome.succeed($0) } }
        let expected: ExportOutcome = isReading ? .received(1) : .failed("the server takes no messages", after: nil)
        #expect(try await outcome.futureResult.get() == expected)
        try await accepted.futureResult.get().close()
    }
}
