import NIOCore
import NIOHTTP2
import Synchronization

/// What is known about one HTTP/2 connection. grpc-swift keeps these facts to itself.
final class ConnectionState: Sendable {
    struct Facts {
        var lastRead = ContinuousClock.now
        var openCalls = 0
        var startedCalls = 0
        /// If the server names no limit, as current etcd does, SwiftNIO keeps this one, and holds further streams back.
        var maxStreams = 100
        /// Whether new calls must use another connection.
        var isRetired = false
        /// Why the connection has failed.
        var failure: ConnectError?

        /// One stream stays free for the health check.
        var acceptsCalls: Bool { !isRetired && openCalls < max(1, maxStreams - 1) }
    }

    let facts = Mutex(Facts())
    /// True once the server's settings have arrived; false if the connection ended before.
    let readiness = OneShot<Bool>()

    /// The first reason stays.
    func fail(_ reason: ConnectError) {
        facts.withLock {
            $0.isRetired = true
            $0.failure = $0.failure ?? reason
        }
        readiness.resolve(false)
    }
}

/// Follows the HTTP/2 handler, and records the connection's events.
final class ConnectionObserver: ChannelInboundHandler {
    typealias InboundIn = HTTP2Frame

    private let state: ConnectionState
    private let usesTLS: Bool

    init(_ state: ConnectionState, usesTLS: Bool) {
        self.state = state
        self.usesTLS = usesTLS
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data).payload {
        case .settings(.settings(let settings)):
            if let limit = settings.last(where: { $0.parameter == .maxConcurrentStreams }) {
                state.facts.withLock { $0.maxStreams = limit.value }
            }
            state.readiness.resolve(true)
        case .goAway: state.facts.withLock { $0.isRetired = true }
        default: break
        }
        context.fireChannelRead(data)
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        state.facts.withLock { $0.lastRead = .now }
        context.fireChannelReadComplete()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if !(error is NIOHTTP2Errors.StreamError) {
            state.fail(error is any NIOHTTP2Error && state.readiness.value == nil ? closed : ConnectError(error))
        }
        context.fireErrorCaught(error)
    }

    func channelInactive(context: ChannelHandlerContext) {
        state.fail(closed)
        context.fireChannelInactive()
    }

    private var closed: ConnectError {
        guard state.readiness.value == nil else { return ConnectError("the server closed the connection") }
        let guess = usesTLS ? "a client certificate" : "TLS"
        return ConnectError(
            "the server closed the connection or does not speak gRPC; it may require \(guess), or not serve clients now"
        )
    }
}

/// Corrects the scheme of a request over TLS. grpc-swift says `http` on every connection that it has not made itself.
final class HTTPSSchemeHandler: ChannelOutboundHandler {
    typealias OutboundIn = HTTP2Frame.FramePayload
    typealias OutboundOut = HTTP2Frame.FramePayload

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard case .headers(var frame) = unwrapOutboundIn(data) else { return context.write(data, promise: promise) }
        frame.headers = .init(frame.headers.map { ($0.name, $0.name == ":scheme" ? "https" : $0.value) })
        context.write(wrapOutboundOut(.headers(frame)), promise: promise)
    }
}
