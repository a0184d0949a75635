import NIOCore
import NIOHTTP1

/// The client side of one HTTP/1.1 connection, with one request at a time. Its owner connects and sets timeouts.
///
/// Unchecked: its owner creates it before the channel exists. From then on, the channel's event loop is the owner.
package final class HTTPClientConnection: ChannelInboundHandler, @unchecked Sendable {
    package typealias InboundIn = HTTPClientResponsePart
    package typealias OutboundOut = HTTPClientRequestPart

    package struct Response: Sendable {
        package let head: HTTPResponseHead
        package fileprivate(set) var body: [UInt8] = []
    }

    package enum Failure: String, Error, CustomStringConvertible {
        /// The server may have closed an idle connection before it saw the request.
        case closed = "the connection was closed without a response"
        case malformed = "the response is incomplete or not HTTP"
        case tooLong = "the response is too long"

        package var description: String { rawValue }
    }

    private let limit: ResponseLimit
    private var context: ChannelHandlerContext?
    private var completion: ((Result<Response, any Error>) -> Void)?
    /// The response that is being received.
    private var response: Response?
    private var failure: (any Error)?
    private var isOpen = true

    /// - Parameter maxResponseBytes: a longer response, with its head, closes the connection.
    package init(maxResponseBytes: Int) {
        limit = ResponseLimit(maxResponseBytes)
    }

    /// The handlers for the pipeline, this one last.
    package func makeHandlers() -> [any ChannelHandler] {
        [
            limit, HTTPRequestEncoder(), ByteToMessageHandler(HTTPResponseDecoder(leftOverBytesStrategy: .dropBytes)),
            self,
        ]
    }

    package func send(
        _ head: HTTPRequestHead, body: ByteBuffer = ByteBuffer(),
        completion: @escaping (Result<Response, any Error>) -> Void
    ) {
        context?.eventLoop.assertInEventLoop()
        guard let context, isOpen else { return completion(.failure(failure ?? Failure.closed)) }
        self.completion = completion
        limit.receivedBytes = 0
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        context.write(wrapOutboundOut(.body(.byteBuffer(body))), promise: nil)
        context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
    }

    package func handlerAdded(context: ChannelHandlerContext) { self.context = context }
    package func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head):
            response = Response(head: head)
            if !head.isKeepAlive { isOpen = false }
        case .body(let chunk):
            response?.body += chunk.readableBytesView
        case .end:
            // After a failure, the end of the connection is not the end of the body.
            if let whole = response.take(), failure == nil { complete(.success(whole)) }
            if !isOpen { context.close(promise: nil) }
        }
    }

    package func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if failure == nil { failure = error is HTTPParserError ? Failure.malformed : error }
        isOpen = false
        context.close(promise: nil)
    }

    package func channelInactive(context: ChannelHandlerContext) {
        isOpen = false
        complete(.failure(failure ?? Failure.closed))
    }

    private func complete(_ result: Result<Response, any Error>) { completion.take()?(result) }
}

/// Precedes the decoder, so that heads and chunk framing count too.
private final class ResponseLimit: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer

    private let maxBytes: Int
    var receivedBytes = 0

    init(_ maxBytes: Int) { self.maxBytes = maxBytes }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        receivedBytes += unwrapInboundIn(data).readableBytes
        if receivedBytes > maxBytes {
            context.fireErrorCaught(HTTPClientConnection.Failure.tooLong)
        } else {
            context.fireChannelRead(data)
        }
    }
}
