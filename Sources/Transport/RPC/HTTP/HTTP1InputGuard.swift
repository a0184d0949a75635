import NIOCore
import NIOHTTP1

/// Counts the bytes before they reach the HTTP/1 parser. The parser allows far longer heads than the server, and does
/// not report when a head began to arrive.
final class HTTP1InputGuard: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private var context: ChannelHandlerContext?
    /// Set after an upgrade. It counts the bytes from then on.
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

    /// Sends bytes without passing them through an encoder.
    func write(_ bytes: ByteBuffer) { context?.writeAndFlush(wrapOutboundOut(bytes), promise: nil) }

    /// Calls `body` once everything has been sent.
    func whenSent(_ body: @escaping () -> Void) {
        context?.writeAndFlush(wrapOutboundOut(ByteBuffer())).assumeIsolated().whenComplete { _ in body() }
    }

    /// NIO's pipeline handler stops reading while a request waits for its response. A WebSocket must keep reading.
    func readOn() { context?.read() }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let byteCount = unwrapInboundIn(data).readableBytes
        if let webSocket {
            guard webSocket.admit(byteCount) else { return }
        } else if !isInBody {
            guard headBytes <= limit else { return context.close(promise: nil) }
            if headBegunAt == nil { headBegunAt = .now() }
            headBytes += byteCount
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
