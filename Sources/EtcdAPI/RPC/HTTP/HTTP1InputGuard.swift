import MoonraftBase
import NIOCore
import NIOHTTP1

/// Decides which bytes reach the HTTP/1 parser.
///
/// The parser allows far longer heads than the server, and does not report when a head began to arrive. It also parses
/// all pipelined requests at once, which take many times the memory of their bytes. So input waits here, unparsed, while
/// a response is in progress.
final class HTTP1InputGuard: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// The parser gets input in slices of this size, so it runs at most this far ahead of the current request.
    static let sliceBytes = 1024

    private enum Phase { case head, body, responding, discarding }

    private var context: ChannelHandlerContext?
    /// Set after an upgrade. It counts the bytes from then on.
    var webSocket: WebSocket?
    /// Whether the client has closed its side. The handlers behind this one learn it only after all earlier requests.
    private(set) var hasInputEnded = false
    var inputEnded: (() -> Void)?
    /// When the first byte of an incomplete head arrived.
    private(set) var headBegunAt: NIODeadline?
    /// Set while the rest of a body must wait for memory.
    var isPaused = false {
        didSet { if oldValue, !isPaused { feedParser() } }
    }

    private let limit: Int
    private var headBytes = 0
    private var phase = Phase.head
    private var held = ByteBuffer()
    private var isFeeding = false
    private var isReadPending = false
    private var isEndPending = false

    init(limit: Int, acceptedAt: NIODeadline) {
        self.limit = limit
        headBegunAt = acceptedAt
    }

    /// The parser has seen a whole head.
    func headComplete() {
        headBegunAt = nil
        headBytes = 0
        phase = .body
    }

    /// The parser has seen a whole request.
    func bodyComplete() { phase = .responding }

    /// Calls `sendEnd`, which may start the next request, and then resumes the input.
    ///
    /// - Parameter keepsAlive: false if no further request is served. All further input is then dropped.
    func responseComplete(keepsAlive: Bool, sendEnd: () -> Void) {
        phase = keepsAlive ? .head : .discarding
        sendEnd()
        feedParser()
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }
    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    /// Sends bytes without passing them through an encoder.
    func write(_ bytes: ByteBuffer) { context?.writeAndFlush(wrapOutboundOut(bytes), promise: nil) }

    /// Calls `body` once everything has been sent.
    func whenSent(_ body: @escaping () -> Void) {
        context?.writeAndFlush(wrapOutboundOut(ByteBuffer())).assumeIsolated().whenComplete { _ in body() }
    }

    /// NIO's pipeline handler stops reading while a request waits for its response. A WebSocket must keep reading. Its
    /// client must wait for the upgrade, so earlier input is dropped.
    func readOn() {
        held = ByteBuffer()
        context?.read()
    }

    func read(context: ChannelHandlerContext) {
        isReadPending = held.readableBytes > 0
        if !isReadPending { context.read() }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = unwrapInboundIn(data)
        if let webSocket {
            if webSocket.admit(bytes.readableBytes) { context.fireChannelRead(data) }
            return
        }
        if held.readableBytes == 0 { held = bytes } else { held.writeBuffer(&bytes) }
        feedParser()
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard event as? ChannelEvent == .inputClosed else { return context.fireUserInboundEventTriggered(event) }
        hasInputEnded = true
        isEndPending = true
        inputEnded?()
        feedParser()
    }

    private func feedParser() {
        // A response that is sent at once comes back here while the parser runs.
        guard !isFeeding else { return }
        isFeeding = true
        while phase == .head || phase == .body, !isPaused, held.readableBytes > 0, let context {
            let slice = held.readSlice(length: min(held.readableBytes, Self.sliceBytes)) ?? ByteBuffer()
            if phase == .head {
                guard headBytes <= limit else { return context.close(promise: nil) }
                if headBegunAt == nil { headBegunAt = .now() }
                headBytes += slice.readableBytes
            }
            context.fireChannelRead(wrapInboundOut(slice))
        }
        isFeeding = false
        guard phase == .discarding || held.readableBytes == 0, let context else { return }
        held = ByteBuffer()
        if isEndPending, phase != .discarding {
            isEndPending = false
            context.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
        }
        if isReadPending { read(context: context) }
    }
}

/// The response to a request whose body the server does not take. Clients of the JSON gateway parse every error as JSON.
struct BodyRejection {
    private let status: HTTPResponseStatus
    let body: ByteBuffer

    init(_ status: HTTPResponseStatus) {
        self.status = status
        let message = status == .payloadTooLarge ? "etcdserver: request is too large" : "etcdserver: too many requests"
        let code = RPCCode.resourceExhausted.rawValue
        body = ByteBuffer(string: #"{"error":"\#(message)","message":"\#(message)","code":\#(code)}"#)
    }

    func head(_ version: HTTPVersion) -> HTTPResponseHead {
        HTTPResponseHead(
            version: version, status: status,
            headers: ["content-type": "application/json", "content-length": "\(body.readableBytes)"])
    }
}
