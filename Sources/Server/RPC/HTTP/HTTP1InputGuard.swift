import NIOCore
import NIOHTTP1

/// Counts the bytes before they reach the HTTP/1 parser. The parser does not limit the head of a request, and does not
/// tell when a head began to arrive.
final class HTTP1InputGuard: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private var context: ChannelHandlerContext?
    /// After an upgrade it gets all bytes. This handler stands between the socket and the parser, so the parser sees none
    /// of them.
    var webSocket: WebSocket?
    /// Gets simple requests. Nil once the parser has got any byte.
    var takeSimple: ((HTTP1SimpleRequest) -> Void)?
    /// Bytes that may be a simple request, or that follow one before it has been answered.
    private var held = ByteBuffer()
    private var isAnswering = false
    /// Whether the client has closed its side while bytes were held.
    private var isInputClosed = false
    /// Whether the client has closed its side. The handlers behind this one learn it only after all earlier requests.
    private(set) var hasInputEnded = false
    var inputEnded: (() -> Void)?
    /// When the first byte of an incomplete head arrived.
    private(set) var headBegunAt: NIODeadline?
    private let limit: Int
    private var headBytes = 0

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

    private var isInBody = false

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
        // The handlers behind this one have not got anything yet.
        if takeSimple == nil { context.fireChannelReadComplete() }
        if webSocket != nil { context.read() }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if let webSocket { return webSocket.receive(unwrapInboundIn(data)) }
        guard takeSimple != nil else { return forward(unwrapInboundIn(data), context) }
        if held.readableBytes == 0 {
            held = unwrapInboundIn(data)
        } else {
            var more = unwrapInboundIn(data)
            held.writeBuffer(&more)
        }
        if !isAnswering { return readHeld() }
        // Nobody sends much before the answer.
        if held.readableBytes > HTTP1SimpleRequest.maximumBytes { context.close(promise: nil) }
    }

    private func readHeld() {
        switch HTTP1SimpleRequest.read(held) {
        case .whole(let request):
            held = ByteBuffer()
            headBegunAt = nil
            isAnswering = true
            takeSimple?(request)
        case .incomplete:
            if headBegunAt == nil { headBegunAt = .now() }
        case .other: forwardHeld()
        }
    }

    /// Leaves the connection to NIO's parser. Its handlers join the pipeline only now, because each event would pass
    /// through them. Returns false if that was done before.
    @discardableResult
    func forwardHeld() -> Bool {
        guard takeSimple != nil else { return false }
        takeSimple = nil
        let bytes = held
        held = ByteBuffer()
        guard let context else { return true }
        do {
            try context.pipeline.syncOperations.configureHTTPServerPipeline(
                position: .after(self), withPipeliningAssistance: true, withErrorHandling: true)
            if bytes.readableBytes > 0 { forward(bytes, context) }
        } catch {
            context.close(promise: nil)
        }
        return true
    }

    /// The simple request has been answered.
    func answered() {
        isAnswering = false
        if held.readableBytes > 0 { readHeld() }
        guard isInputClosed else { return }
        isInputClosed = false
        context?.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard event as? ChannelEvent == .inputClosed else { return context.fireUserInboundEventTriggered(event) }
        hasInputEnded = true
        inputEnded?()
        // The held bytes come first.
        if isAnswering, held.readableBytes > 0 {
            isInputClosed = true
        } else {
            context.fireUserInboundEventTriggered(event)
        }
    }

    private func forward(_ bytes: ByteBuffer, _ context: ChannelHandlerContext) {
        if !isInBody {
            if headBytes > limit {
                context.close(promise: nil)
                return
            }
            if headBegunAt == nil { headBegunAt = .now() }
            headBytes += bytes.readableBytes
        }
        context.fireChannelRead(wrapInboundOut(bytes))
    }
}
