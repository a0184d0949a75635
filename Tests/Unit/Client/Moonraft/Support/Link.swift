import Moonraft
import MoonraftTesting
import NIOCore
import NIOPosix
import Synchronization

/// A TCP proxy between one client and one member, which can fail while other clients go on.
final class Link: Sendable {
    enum Fault {
        /// Connections are closed, and so are new ones.
        case cut
        /// Connections stay open, and carry nothing.
        case silent
        /// Requests arrive, but responses do not.
        case losesResponses
    }

    private final class State: Sendable {
        let fault = Mutex<Fault?>(nil)
        let channels = Mutex<[any Channel]>([])
    }

    let endpoint: Endpoint
    private let state = State()
    private let listener: any Channel

    init(to member: TestMember) async throws {
        guard case .tcp(let host, let port) = member.endpoint.address else { throw CancellationError() }
        listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton).childChannelInitializer {
            [state] near in
            if state.fault.withLock({ $0 == .cut }) { return near.close() }
            state.channels.withLock { $0.append(near) }
            return ClientBootstrap(group: near.eventLoop)
                .channelInitializer { $0.pipeline.addHandler(Pump(to: near, state, carriesResponses: true)) }
                .connect(host: host, port: port)
                .flatMap { near.pipeline.addHandler(Pump(to: $0, state, carriesResponses: false)) }
        }.bind(host: "127.0.0.1", port: 0).get()
        endpoint = try Endpoint("127.0.0.1:\(listener.localAddress?.port ?? 0)")
    }

    deinit {
        fail(.cut)
        listener.close(promise: nil)
    }

    /// Grows with each connection.
    var channelCount: Int { state.channels.withLock { $0.count } }

    func fail(_ fault: Fault) {
        state.fault.withLock { $0 = fault }
        if fault == .cut { for channel in state.channels.withLock({ $0 }) { channel.close(promise: nil) } }
    }

    /// The old connections have lost bytes, so they are closed.
    func repair() {
        fail(.cut)
        state.fault.withLock { $0 = nil }
    }

    private final class Pump: ChannelInboundHandler, Sendable {
        typealias InboundIn = ByteBuffer

        private let other: any Channel
        private let state: State
        private let carriesResponses: Bool

        init(to other: any Channel, _ state: State, carriesResponses: Bool) {
            self.other = other
            self.state = state
            self.carriesResponses = carriesResponses
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let fault = state.fault.withLock { $0 }
            if fault == nil || fault == .losesResponses && !carriesResponses {
                other.writeAndFlush(unwrapInboundIn(data), promise: nil)
            }
        }

        func channelInactive(context: ChannelHandlerContext) { other.close(promise: nil) }
    }
}
