import MoonraftDNS
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import Testing

@testable import MoonraftPeering

private func largeAppend(bytes: Int = 200_000) -> PeerMessage {
    let entry = Entry(index: 1, term: 1, data: [UInt8](repeating: 7, count: bytes))
    let request = Message.AppendRequest(previousIndex: 0, previousTerm: 0, commit: 0, entries: [entry])
    return .raft(Message(from: 1, to: 2, term: 1, body: .append(request)))
}

/// Data that takes long to arrive delays no heartbeat and ends no connection.
@Suite struct PeerSlowLinkTests {
    /// Member 2, which knows member 1 but cannot dial it.
    private func acceptor(_ configuration: PeerConfiguration = quickConfiguration()) throws -> TestPeer {
        let one = Member(id: 1, name: "n1", peerURLs: ["http://127.0.0.1:1"], clientURLs: [])
        return try TestPeer(2, members: [one], configuration: configuration)
    }

    /// A connection of member 1, and the kind of the response to its Hello.
    private func connect(_ purpose: PeerPurpose, to peer: TestPeer, run: UInt64 = 5) -> (RawSocket, FrameKind?) {
        var sender = identity(1)
        sender.run = run
        let socket = RawSocket(port: peer.port)
        socket.send(.hello, Hello(purpose: purpose, sender: sender, targetID: 2).encoded())
        return (socket, socket.readFrame()?.kind)
    }

    @Test func heartbeatsOvertakeOnlyABacklog() {
        let queues = PeerQueues(quickConfiguration())
        queues.add(PeerCounters(id: 2))
        queues.open(2)
        queues.setControl(2, isOpen: true)
        let transfer = PeerMessage.raft(Message(from: 1, to: 2, term: 1, body: .timeoutNow))
        _ = queues.push([heartbeat(1, 2, 1), largeAppend(), heartbeat(1, 2, 2), transfer])
        let taken = queues.take(2)
        #expect(taken.map(\.message) == [heartbeat(1, 2, 1), largeAppend(), transfer])
        // The backlog lasts until the peer has read it.
        let bytes = taken.reduce(0) { $0 + $1.size }
        queues.encoded(2, messages: 3, bytes: bytes)
        _ = queues.push([heartbeat(1, 2, 3)])
        queues.confirmed(2, bytes: bytes)
        _ = queues.push([heartbeat(1, 2, 4)])
        #expect(queues.takeControl(2).map(\.message) == [heartbeat(1, 2, 2), heartbeat(1, 2, 3)])
        #expect(queues.take(2).map(\.message) == [heartbeat(1, 2, 4)])
        // Without a control connection they wait like the rest.
        queues.setControl(2, isOpen: false)
        _ = queues.push([largeAppend(), heartbeat(1, 2, 5)])
        #expect(queues.take(2).count == 2)
    }

    /// A backlog is noticed by its size, or by the time that it takes.
    @Test(arguments: [200_000, 20_000]) func heartbeatsArriveWhileDataIsStuck(bytes: Int) throws {
        var configuration = quickConfiguration()
        configuration.pingTimeout = .minutes(1)
        if bytes < configuration.maxBacklogBytes { configuration.maxBacklogTime = .milliseconds(100) }
        let one = try TestPeer(1, configuration: configuration)
        let two = try acceptor()
        let relay = try Relay(to: two.port, firstConnectionBytes: bytes / 2)
        defer { one.close(); relay.close(); two.close() }
        one.transport.setMembers([Member(id: 2, name: "n2", peerURLs: [relay.url], clientURLs: [])], removed: [])
        try #require(eventually { one.inbox.now.reachable == [2] })
        one.transport.send([largeAppend(bytes: bytes)])
        #expect(
            eventually {
                one.transport.send([heartbeat(1, 2, 1)])
                return two.inbox.now.messages.first == heartbeat(1, 2, 1)
            })
        #expect(!two.inbox.now.messages.contains(largeAppend(bytes: bytes)))
    }

    @Test func aPartOfAMessageIsASignOfLifeForBothSides() throws {
        var configuration = quickConfiguration()
        configuration.pingInterval = .nanoseconds(1)
        let two = try acceptor(configuration)
        defer { two.close() }
        let (socket, _) = connect(.messages, to: two)
        socket.send(Array(frame(.message, largeAppend().encoded()).prefix(1000)))
        #expect(eventually { two.inbox.now.signsOfLife == [1] })
        #expect(socket.readFrame()?.kind == .pong)
        #expect(two.inbox.now.messages.isEmpty)
    }

    @Test func aPingTimesOutOnlyWithoutAnyInput() {
        let start = NIODeadline.uptimeNanoseconds(1)
        var pinger = Pinger()
        _ = pinger.ping(at: start, interval: .seconds(1))
        #expect(pinger.hasTimedOut(at: start + .seconds(6), lastReadAt: start, timeout: .seconds(5)))
        #expect(!pinger.hasTimedOut(at: start + .seconds(6), lastReadAt: start + .seconds(2), timeout: .seconds(5)))
    }

    @Test func aControlConnectionBelongsToTheFirstConnectionOfItsProcess() throws {
        let two = try acceptor()
        defer { two.close() }
        #expect(connect(.control, to: two).1 == .rejection)
        let (first, _) = connect(.messages, to: two)
        #expect(connect(.control, to: two, run: 6).1 == .rejection)
        let (control, response) = connect(.control, to: two)
        #expect(response == .welcome)
        control.send(.message, heartbeat(1, 2, 1).encoded())
        #expect(eventually { two.inbox.now.messages == [heartbeat(1, 2, 1)] })
        first.send(.snapshotChunk, [1])
        #expect(control.readToEnd() != nil)
    }
}

/// Host names that do not resolve.
@Suite struct PeerNameTests {
    private func configuration() -> PeerConfiguration {
        var configuration = quickConfiguration()
        configuration.names.lookUp = { _ in .failure(NameFailure("no name server")) }
        return configuration
    }

    @Test func aPeerWithoutAnAddressIsDialledWhereItCameFrom() throws {
        let one = try TestPeer(1, configuration: configuration())
        let two = try TestPeer(2)
        defer { one.close(); two.close() }
        let named = Member(id: 2, name: "n2", peerURLs: ["http://n2.test:\(two.port)"], clientURLs: [])
        one.transport.setMembers([named], removed: [])
        #expect(eventually { one.inbox.hasNote("cannot resolve n2.test: no name server") })
        two.transport.setMembers([one.member], removed: [])
        #expect(eventually { one.inbox.now.reachable == [2] })
        #expect(one.inbox.now.notes.count { $0.hasPrefix("cannot resolve") } == 1)
    }

    @Test func aJoinerDoesNotWaitForASilentName() throws {
        let two = try TestPeer(2)
        defer { two.close() }
        let isDone = NIOLockedValueBox(false)
        let hasEnded = NIOLockedValueBox(false)
        var configuration = quickConfiguration()
        configuration.names.lookUp = { _ in
            _ = eventually { isDone.withLockedValue { $0 } }
            hasEnded.withLockedValue { $0 = true }
            return .failure(NameFailure("no response"))
        }
        let urls = ["http://silent.test:1", two.url]
        #expect(try lookupCluster(at: urls, identity: identity(1), configuration: configuration) == two.inbox.cluster)
        #expect(!hasEnded.withLockedValue { $0 })
        isDone.withLockedValue { $0 = true }
    }
}

/// Passes connections on to a port. On the first connection, nothing more arrives after a number of bytes.
private final class Relay {
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
    private let channel: any Channel

    init(to port: Int, firstConnectionBytes: Int) throws {
        let limits = NIOLockedValueBox([firstConnectionBytes])
        channel = try ServerBootstrap(group: group)
            .childChannelInitializer { near in
                let limit = limits.withLockedValue { $0.popLast() } ?? .max
                return ClientBootstrap(group: near.eventLoop).connect(host: "127.0.0.1", port: port).flatMapThrowing {
                    try $0.pipeline.syncOperations.addHandler(Copy(to: near, limit: .max))
                    try near.pipeline.syncOperations.addHandler(Copy(to: $0, limit: limit))
                }
            }
            .bind(host: "127.0.0.1", port: 0).wait()
    }

    var url: String { "http://127.0.0.1:\(channel.localAddress?.port ?? 0)" }

    func close() { try? group.syncShutdownGracefully() }

    private final class Copy: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        private let target: any Channel
        private var left: Int

        init(to target: any Channel, limit: Int) {
            self.target = target
            left = limit
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let bytes = unwrapInboundIn(data)
            left -= bytes.readableBytes
            if left >= 0 { target.writeAndFlush(bytes, promise: nil) }
        }
    }
}
