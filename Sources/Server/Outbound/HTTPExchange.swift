import NIOCore
import NIOHTTP1

/// The result of one request on a connection.
enum ExchangeResult {
    case answer(HTTPResponseHead)
    /// Without any byte of an answer, the receiver may have closed an idle connection before it saw the request.
    case lost(String, isSilent: Bool)
}

/// One HTTP/1.1 connection to a receiver, with one request at a time. Only the head of an answer counts, so an endless
/// body does no harm.
///
/// Unchecked: it is Sendable only so that closures can carry it to its event loop.
final class HTTPExchange: ChannelInboundHandler, @unchecked Sendable {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundOut = HTTPClientRequestPart

    private var context: ChannelHandlerContext?
    private let limit: AnswerLimit
    private var done: ((ExchangeResult) -> Void)?
    private var problem: String?
    private var isOpen = true
    /// Whether parts of the last request or of its answer are still to come.
    private var isSending = false
    private var isAnswering = false
    /// Whether a request was answered here.
    private(set) var isUsed = false

    init(_ limit: AnswerLimit) { self.limit = limit }

    /// What a pipeline needs for one exchange after the other.
    static func handlers(_ exchange: HTTPExchange) -> [any ChannelHandler] {
        [
            exchange.limit, HTTPRequestEncoder(),
            ByteToMessageHandler(HTTPResponseDecoder(leftOverBytesStrategy: .dropBytes)),
            exchange,
        ]
    }

    /// Whether the next request can use this connection.
    var isFree: Bool { isOpen && !isSending && !isAnswering && done == nil }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }
    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func send(_ request: HTTPRequestHead, _ body: ByteBuffer, _ done: @escaping (ExchangeResult) -> Void) {
        guard let context, isOpen else { return done(.lost("the connection was closed", isSilent: true)) }
        self.done = done
        limit.restart()
        isSending = true
        context.write(wrapOutboundOut(.head(request)), promise: nil)
        context.write(wrapOutboundOut(.body(.byteBuffer(body))), promise: nil)
        context.writeAndFlush(wrapOutboundOut(.end(nil))).assumeIsolated().whenSuccess { self.isSending = false }
    }

    func close() {
        isOpen = false
        done = nil
        context?.close(promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head):
            isAnswering = true
            isUsed = true
            if !head.isKeepAlive { isOpen = false }
            finish(.answer(head))
        case .body: break
        case .end:
            isAnswering = false
            if !isOpen { context.close(promise: nil) }
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        problem = error is HTTPParserError ? "the answer is not HTTP" : Dialer.reason(error)
        isOpen = false
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        isOpen = false
        finish(.lost(problem ?? "the connection was closed without an answer", isSilent: problem == nil))
    }

    private func finish(_ result: ExchangeResult) {
        let done = done
        self.done = nil
        done?(result)
    }
}

/// Ends a connection whose answer is too long.
final class AnswerLimit: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer

    struct Exceeded: Error, CustomStringConvertible { let description = "the answer is too long" }

    private static let maximumBytes = 1 << 20
    private var bytes = 0

    /// The next answer begins.
    func restart() { bytes = 0 }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        bytes += unwrapInboundIn(data).readableBytes
        if bytes > Self.maximumBytes {
            context.fireErrorCaught(Exceeded())
        } else {
            context.fireChannelRead(data)
        }
    }
}
