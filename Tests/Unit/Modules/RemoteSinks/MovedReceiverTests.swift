// Property: a sender follows its receiver's name, although the old address goes on accepting. Method: two servers on one port
// of two loopback addresses, and a resolver whose answer the test changes.

import MoonraftDNS
import NIOCore
import NIOPosix
import Synchronization
import Testing

@testable import MoonraftPluginSinks
@testable import MoonraftRemoteSinks

@Suite(.timeLimit(.minutes(2))) final class MovedReceiverTests: Sendable {
    private let loop = MultiThreadedEventLoopGroup.singleton.next()
    private let address = Mutex("127.0.0.1")
    private let reached = Mutex(Set<String>())

    private final class Receiver: ChannelInboundHandler, Sendable {
        typealias InboundIn = Any
        let note: @Sendable () -> Void

        init(note: @escaping @Sendable () -> Void) { self.note = note }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) { note() }
    }

    private func listen(on host: String, port: Int, isUDP: Bool) async throws -> any Channel {
        let receiver = Receiver { [self] in reached.withLock { _ = $0.insert(host) } }
        let prepare: @Sendable (any Channel) -> EventLoopFuture<Void> = { $0.pipeline.addHandler(receiver) }
        return isUDP
            ? try await DatagramBootstrap(group: loop).channelInitializer(prepare).bind(host: host, port: port).get()
            : try await ServerBootstrap(group: loop).childChannelInitializer(prepare).bind(host: host, port: port).get()
    }

    @Test(arguments: [true, false])
    func syslogFollowsTheNameOfItsServer(isUDP: Bool) async throws {
        let old = try await listen(on: "127.0.0.1", port: 0, isUDP: isUDP)
        let port = try #require(old.localAddress?.port)
        let new = try await listen(on: "127.0.0.2", port: port, isUDP: isUDP)
        defer { for server in [old, new] { server.close(promise: nil) } }
        var names = HostResolver.Configuration()
        names.lookUp = { [self] _ in
            .success([try? .init(ipAddress: address.withLock { $0 }, port: 0)].compactMap(\.self))
        }
        let resolver = HostResolver(names) { _ in }
        let dialer = try Dialer(on: loop, DeliveryOptions(), threads: .init(count: 1), resolver: resolver)
        let transport = try await loop.submit { [loop] in
            let transport: any ExportTransport =
                isUDP
                ? SyslogDatagrams(.udp(host: "logs", port: port), on: loop, resolver: resolver)
                : SyslogStream("logs", port, isSecure: false, .octetCounting, dialer)
            return NIOLoopBound(transport, eventLoop: loop)
        }.get()
        defer { loop.execute { transport.value.close() } }

        for host in ["127.0.0.1", "127.0.0.2"] {
            address.withLock { $0 = host }
            while !reached.withLock({ $0.contains(host) }) {
                let outcome = loop.makePromise(of: ExportOutcome.self)
                loop.execute {
                    transport.value.send(ExportBatch(bytes: [0x78, 0x0A], count: 1)) { outcome.succeed($0) }
                }
                #expect(try await outcome.futureResult.get() == .received(1))
                try await Task.sleep(for: .milliseconds(100))
            }
        }
    }
}
