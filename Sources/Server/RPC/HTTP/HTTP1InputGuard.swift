import NIOCore
import NIOHTTP1

/// Counts the bytes before they reach the HTTP/1 parser. The parser allows far longer heads than the server, and does
/// not tell when a head began to arrive.
final class HTTP1InputGuard: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private var context: ChannelHandlerContext?
    /// After an upgrade it gets all bytes. This handler stands between the socket and the parser, so the parser sees none
    /// of them.
    var webSocket: WebSocket?
    /// Whether the client has closed its side. The handlers behind this one learn it only after all earlier requests.
    private(set) var hasInputEnded = false
    var inputEnded: (() -> Void)?
    /// When the first byte of an incomplete head arrived.
    private(set) var headBegunAt: NIODeadline?
    private let limit: Int
    private var headBytes = 0
    private var isInBody = false

    init(limit: Int, acceptedAt: NIODeadline) {
        self.limit = limit
        headBegunAt = acceptedAt
    }

    /// The parser has seen a whole head.
    func headComplete() {
        headBegunAt = nil
        headBytes = 0
        isInBody = true
    }

    /// The body is complete, so the next bytes begin a new head. The body has its own limit.
    func bodyComplete() {
        isInBody = false
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }
    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    var isWritable: Bool { context?.channel.isWritable ?? false }

    func write(_ bytes: ByteBuffer) { context?.writeAndFlush(wrapOutboundOut(bytes), promise: nil) }

    /// Calls `body` once the socket has taken `bytes`.
    func write(_ bytes: ByteBuffer, then body: @escaping () -> Void) {
        context?.writeAndFlush(wrapOutboundOut(bytes)).assumeIsolated().whenComplete { _ in body() }
    }

    /// Calls `body` once everything has been sent.
    func whenSent(_ body: @escaping () -> Void) { write(ByteBuffer(), then: body) }

    /// Ends the server's side once everything has been sent.
    func closeOutput() { whenSent { [weak self] in self?.context?.close(mode: .output, promise: nil) } }

    /// NIO's pipeline handler stops reading while a request waits for its answer. A WebSocket reads on.
    func readOn() { context?.read() }

    func channelReadComplete(context: ChannelHandlerContext) {
        context.fireChannelReadComplete()
        if webSocket != nil { context.read() }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if let webSocket { return webSocket.receive(unwrapInboundIn(data)) }
        if !isInBody {
            guard headBytes <= limit else { return context.close(promise: nil) }
            if headBegunAt == nil { headBegunAt = .now() }
            headBytes += unwrapInboundIn(data).readableBytes
        }
        context.fireChannelRead(data)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event as? ChannelEvent == .inputClosed {
            hasInputEnded = true
            inputEnded?()
        }
        context.fireUserInboundEventTriggered(event)
    }
}
