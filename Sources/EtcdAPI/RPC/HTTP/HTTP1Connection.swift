import NIOCore
import NIOHTTP1

/// One HTTP/1.1 connection. It collects a whole request, passes it to the handler, and then waits for the next request.
///
/// If a client sends more requests before the response, they wait in ``HTTP1InputGuard``, and reading stops.
final class HTTP1Connection: ChannelInboundHandler, SweptConnection, HTTPResponseWriter {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    private enum Phase {
        case head(since: NIODeadline)
        case body(HTTPRequestHead, since: NIODeadline)
        case responding
        case upgraded(WebSocket)
        /// The last response is being sent. Input is ignored.
        case finishing(since: NIODeadline)
        /// Everything has been sent, and the client gets time to read it.
        case ending(since: NIODeadline)
    }

    private let loop: ServerLoop
    private let peer: PeerAddress
    private let share: ClientShare
    var payer: Client { share.client }
    private let isSecure: Bool
    private let handler: HTTPRequestHandler
    private let input: HTTP1InputGuard
    private var context: ChannelHandlerContext?
    private var phase: Phase
    private var body: [UInt8] = []
    /// The memory of the request, until its response begins.
    private var memory: MemoryCharge
    /// Set while a large body waits for its reservation.
    private var memoryWaiter: MemoryAccount.Waiter?
    private var lastReadAt: NIODeadline
    /// Set while an unauthenticated request is being read or served.
    private var unauthenticatedCall: ServerCall?
    private var responder: HTTPResponder?
    /// The request of `responder`, while the channel is not writable.
    private var waiting: HTTPRequest?
    private var isDraining = false
    private var isInputClosed = false
    private var hasResponded = false
    private var unwritableSince: NIODeadline?

    private init(
        loop: ServerLoop, peer: PeerAddress, share: ClientShare, isSecure: Bool, acceptedAt: NIODeadline,
        handler: @escaping HTTPRequestHandler, input: HTTP1InputGuard
    ) {
        self.loop = loop
        self.peer = peer
        self.share = share
        self.isSecure = isSecure
        self.handler = handler
        self.input = input
        memory = MemoryCharge(share.memory)
        lastReadAt = acceptedAt
        phase = .head(since: acceptedAt)
    }

    static func install(
        loop: ServerLoop, peer: PeerAddress, share: ClientShare, isSecure: Bool, acceptedAt: NIODeadline,
        handler: @escaping HTTPRequestHandler, after sniffer: any ChannelHandler,
        _ channel: any Channel
    ) throws {
        // A client may half-close after the request and still wait for the response.
        try channel.syncOptions?.setOption(.allowRemoteHalfClosure, value: true)
        // Parallel requests need a connection each, and SwiftNIO keeps one buffer for each read of a cycle.
        try channel.syncOptions?.setOption(.maxMessagesPerRead, value: 1)
        let operations = channel.pipeline.syncOperations
        let input = HTTP1InputGuard(
            limit: loop.configuration.maxHTTPHeadBytes, acceptedAt: acceptedAt)
        try operations.addHandler(input, position: .after(sniffer))
        try operations.configureHTTPServerPipeline(position: .after(input))
        try operations.addHandler(
            HTTP1Connection(
                loop: loop, peer: peer, share: share, isSecure: isSecure, acceptedAt: acceptedAt, handler: handler,
                input: input))
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        loop.add(self)
        if loop.isDraining { isDraining = true }
        input.inputEnded = { [unowned self] in
            responder?.onInputEnd?()
            closeIfAbandoned()
        }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        closed()
        self.context = nil
    }

    func channelInactive(context: ChannelHandlerContext) {
        closed()
        context.fireChannelInactive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        loop.now = .now()
        lastReadAt = loop.now
        switch (phase, unwrapInboundIn(data)) {
        case (.head, .head(let head)):
            input.headComplete()
            let length = head.headers.first(name: "content-length").flatMap(Int.init) ?? 0
            if length > loop.configuration.maxHTTPBodyBytes {
                reject(head, .payloadTooLarge)
                return
            }
            phase = .body(head, since: loop.now)
            let token = head.headers.first(name: "sec-websocket-protocol").flatMap(WebSocket.authorization)
            unauthenticatedCall = .placeholder(
                share, peer, authorization: token ?? head.headers.first(name: "authorization"))
            if head.headers.first(name: "expect")?.lowercased() == "100-continue" {
                input.write(ByteBuffer(string: "HTTP/1.1 100 Continue\r\n\r\n"))
            }
            if length > RPCServerConfiguration.largeMessageBytes { reserveBody(of: head) }
        case (.body(let head, _), .body(let bytes)):
            if body.count + bytes.readableBytes > loop.configuration.maxHTTPBodyBytes {
                reject(head, .payloadTooLarge)
                return
            }
            if unauthenticatedCall?.reserve(bytes.readableBytes) == false {
                return reject(head, .tooManyRequests)
            }
            body.append(contentsOf: bytes.readableBytesView)
            memory.setIncomplete(body.count)
            // A chunked body has no length. Its first bytes always fit, because a connection has one request at a time.
            if body.count > RPCServerConfiguration.largeMessageBytes { reserveBody(of: head) }
        case (.body(let head, _), .end):
            respond(head)
        default:
            break
        }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        unwritableSince = context.channel.isWritable ? nil : .now()
        if context.channel.isWritable {
            if case .upgraded(let webSocket) = phase { webSocket.onWritable?() }
            if case .finishing = phase { phase = .finishing(since: .now()) }
            if let request = waiting.take() { serve(request) } else { responder?.onWritable?() }
        }
        context.fireChannelWritabilityChanged()
    }

    /// Handles the client's half-close.
    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard event as? ChannelEvent == .inputClosed else { return context.fireUserInboundEventTriggered(event) }
        switch phase {
        case .responding where responder?.endsWithInput == false: isInputClosed = true
        case .head:
            // The last response may still be unsent.
            endOutput()
        case .finishing, .ending: break
        case .responding, .body, .upgraded: context.close(promise: nil)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // NIO's error handler has responded to a malformed request with 400. Give the peer time to read the response.
        if error is HTTPParserError {
            phase = .ending(since: .now())
            context.close(mode: .output, promise: nil)
        } else {
            context.close(promise: nil)
        }
    }

    /// Stops reading until there is memory for the whole body. Unauthenticated clients have limits of their own.
    private func reserveBody(of head: HTTPRequestHead) {
        guard !memory.hasBody, memoryWaiter == nil, unauthenticatedCall?.proveIdentity() ?? true else { return }
        let bytes = head.headers.first(name: "content-length").flatMap(Int.init) ?? loop.configuration.maxHTTPBodyBytes
        let demand = MemoryAccount.Demand(bodyBytes: bytes)
        if share.memory.hasCapacity(for: demand) { return memory.reserveBody(bytes) }
        input.isPaused = true
        memoryWaiter = share.memory.wait(for: demand) { [self] in
            memoryWaiter = nil
            memory.reserveBody(bytes)
            if case .body = phase { phase = .body(head, since: loop.now) }
            share.scheduleTransfer { [self] in
                lastReadAt = loop.now
                input.isPaused = memoryWaiter != nil
            }
        }
    }

    private func releaseMemory() {
        if let waiter = memoryWaiter.take() { _ = share.memory.remove(waiter) }
        memory.reset(to: share.memory)
    }

    private func respond(_ head: HTTPRequestHead) {
        phase = .responding
        input.bodyComplete()
        let request = HTTPRequest(
            method: head.method.rawValue, uri: head.uri,
            headers: head.headers.map { ($0.name, $0.value) }, body: body, peer: peer, isSecure: isSecure,
            share: share)
        body = []
        memory.setIncomplete(0)
        let responder = HTTPResponder(
            self, loop: loop, isHead: head.method == .HEAD,
            keepsAlive: head.isKeepAlive && !isDraining, version: head.version)
        self.responder = responder
        serve(request)
    }

    /// Passes a request to the handler once the client has read earlier responses. Otherwise they would pile up.
    private func serve(_ request: HTTPRequest) {
        guard let responder else { return }
        guard unwritableSince == nil else { return waiting = request }
        handler(request, loop, responder)
        closeIfAbandoned()
    }

    /// An unbounded response, such as a watch, must not outlive its client.
    private func closeIfAbandoned() {
        if input.hasInputEnded, responder?.endsWithInput == true { context?.close(promise: nil) }
    }

    private func reject(_ request: HTTPRequestHead, _ status: HTTPResponseStatus) {
        loop.refused(.malformed, peer, "HTTP/1.1 body too large")
        body = []
        let rejection = BodyRejection(status)
        var head = rejection.head(request.version)
        head.headers.add(name: "connection", value: "close")
        send(head)
        send(rejection.body)
        finish(keepsAlive: false)
    }

    // MARK: Called by the responder

    /// The WebSocket's handlers go in front of the HTTP handlers and take all input. The response goes around the HTTP
    /// handlers, so NIO's pipeline handler keeps holding whatever followed the request, and they never write again.
    func upgrade(_ headers: [(String, String)]) -> WebSocket? {
        guard case .responding = phase, let context else { return nil }
        let webSocket = WebSocket(
            share.memory, reserve: unauthenticatedCall.take().map { call in { call.reserve($0) } })
        do { try webSocket.install(after: input, in: context.pipeline) } catch { return nil }
        releaseMemory()
        responder = nil
        phase = .upgraded(webSocket)
        input.webSocket = webSocket
        let lines = headers.map { "\($0): \($1)\r\n" }.joined()
        let response = "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\(lines)\r\n"
        input.write(ByteBuffer(string: response))
        input.readOn()
        return webSocket
    }

    var isWritable: Bool { context?.channel.isWritable ?? false }

    /// The connection has one response at a time, and reads no further unauthenticated request until that response has
    /// been sent.
    func reserve(_ bytes: Int) -> Bool { true }

    /// Closes this side once everything has been sent.
    private func endOutput() {
        phase = .finishing(since: .now())
        input.whenSent { [self] in
            guard case .finishing = phase else { return }
            phase = .ending(since: .now())
            context?.close(mode: .output, promise: nil)
        }
    }

    func send(_ head: HTTPResponseHead) {
        // The response may be a stream without an end.
        releaseMemory()
        context?.write(wrapOutboundOut(.head(head)), promise: nil)
    }

    func send(_ bytes: ByteBuffer) {
        loop.statistics.bytesOut &+= UInt64(bytes.readableBytes)
        let count = bytes.readableBytes
        let part = wrapOutboundOut(.body(.byteBuffer(bytes)))
        guard let context else { return }
        guard count > RPCServerConfiguration.largeMessageBytes else { return context.write(part, promise: nil) }
        share.memory.add(count, as: .responses)
        context.write(part).assumeIsolated().whenComplete { [share] _ in share.memory.add(-count, as: .responses) }
    }

    func flush() { context?.flush() }

    func finish(keepsAlive: Bool) {
        responder = nil
        unauthenticatedCall = nil
        input.isPaused = false
        guard let context else { return }
        hasResponded = true
        let stays = keepsAlive && !isDraining && !isInputClosed
        phase = .head(since: .now())
        // Pipelined requests may follow at once.
        if !stays { phase = .finishing(since: .now()) }
        input.responseComplete(keepsAlive: stays) { context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil) }
        if !stays { endOutput() }
    }

    // MARK: Time and end

    /// Since when the client has read nothing of its response, or sent nothing of its body.
    private func stalledSince(_ context: ChannelHandlerContext, now: NIODeadline) -> NIODeadline? {
        if case .body = phase, !input.isPaused { return lastReadAt }
        let unsent = (try? context.channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0
        return unsent > 0 ? context.channel.outputStalled(since: unwritableSince ?? lastReadAt, now: now) : nil
    }

    func sweep(now: NIODeadline) {
        guard let context else { return }
        let limits = loop.configuration
        if let unwritableSince, unwritableSince + limits.stalledConnectionTimeout <= now {
            return context.close(promise: nil)
        }
        if share.memory.mustEvict(now: now, stalledSince: { stalledSince(context, now: now) }) {
            loop.refused(.stalled, peer)
            return context.close(promise: nil)
        }
        if unwritableSince == nil { share.memory.reportStarvation(now: now) }
        let isLate: Bool
        switch phase {
        case .head(let since):
            let begun = input.headBegunAt ?? (hasResponded ? nil : since)
            if let begun {
                isLate = begun + limits.handshakeTimeout <= now
            } else {
                isLate = since + limits.idleTimeout <= now
            }
        case .body(_, let since):
            isLate = memoryWaiter == nil && since + limits.requestReceiveTimeout <= now
        case .responding: isLate = false
        case .upgraded(let webSocket):
            isLate = webSocket.sweep(now: now)
        case .finishing(let since):
            isLate = (unwritableSince ?? since) + limits.stalledConnectionTimeout <= now
        case .ending(let since):
            isLate = since + limits.lingerTimeout <= now
        }
        if isLate { context.close(promise: nil) }
    }

    func beginDrain() {
        isDraining = true
        if case .upgraded(let webSocket) = phase { webSocket.onDrain?() }
        responder?.onDrain?()
        guard case .head = phase, input.headBegunAt == nil else { return }
        // The last response may still be unsent.
        phase = .finishing(since: .now())
        input.whenSent { [self] in context?.close(promise: nil) }
    }

    var summary: ConnectionSummary {
        let isServing = responder != nil || input.webSocket != nil
        return share.summary(of: peer, lastReadAt: lastReadAt, openCalls: isServing ? 1 : 0)
    }

    func closeNow() { context?.close(promise: nil) }

    private func closed() {
        loop.remove(self)
        input.inputEnded = nil
        waiting = nil
        unauthenticatedCall = nil
        releaseMemory()
        if case .upgraded(let webSocket) = phase {
            input.webSocket = nil
            phase = .responding
            webSocket.closed()
        }
        responder?.connectionClosed()
        responder = nil
    }
}
