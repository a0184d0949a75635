import NIOCore
import Synchronization

/// TLS between a socket and the protocol above it. It is first in the pipeline.
///
/// Each step of the handshake usually runs on ``HandshakeThreads``, which own the session meanwhile. Afterwards the event loop
/// owns it, and encrypts and decrypts.
package final class TLSHandler: ChannelDuplexHandler {
    package typealias InboundIn = ByteBuffer
    package typealias InboundOut = ByteBuffer
    package typealias OutboundIn = ByteBuffer
    package typealias OutboundOut = ByteBuffer

    /// Bytes that the protocol may send before the handshake is complete.
    private static let maxEarlyBytes = 16 << 20
    /// After a rejection, input is discarded for this time, so that the peer can read the reason.
    private static let lingerTime = TimeAmount.seconds(1)

    private enum Phase {
        /// The handshake waits for the peer. There is no session before the first step.
        case waiting(TLSSession?)
        /// A handshake thread has the session.
        case working
        case open(TLSSession)
        /// The peer does not speak TLS and waits for a response.
        case plainText(PlainTextClient)
        /// Input is discarded until the connection closes.
        case rejected
        case closed
    }

    private let transport: TLSTransport
    private let buffers = TLSBuffers.current
    private var phase = Phase.waiting(nil)
    /// Input that the handshake has not seen yet.
    private var held = ByteBuffer()
    private var readIsPending = false
    /// Signals to the handshake threads that the connection has ended.
    private let isAbandoned = Flag()
    /// Output of the protocol that is not encrypted yet.
    private var plain = ByteBuffer()
    private var promises: [EventLoopPromise<Void>] = []

    /// Whether the peer has sent anything but an alert since this side's handshake ended. In TLS 1.3, only that tells a client
    /// that the server has accepted its certificate. Most servers send a session ticket.
    package private(set) var isConfirmed = false

    /// Whether this side's handshake has ended, and the session has not.
    package var isOpen: Bool { if case .open = phase { true } else { false } }

    init(_ transport: TLSTransport) {
        self.transport = transport
    }

    // MARK: Input

    package func handlerAdded(context: ChannelHandlerContext) {
        if context.channel.isActive { sendHello(context) }
    }

    package func channelActive(context: ChannelHandlerContext) {
        sendHello(context)
        context.fireChannelActive()
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var input = unwrapInboundIn(data)
        switch phase {
        case .open(let session): decrypt(context, session, input)
        case .waiting, .working, .plainText: held.writeBuffer(&input)
        case .rejected, .closed: break
        }
    }

    package func channelReadComplete(context: ChannelHandlerContext) {
        if held.readableBytes > 0 { advance(context) }
        context.fireChannelReadComplete()
    }

    /// Reads nothing while a handshake thread is running, so the buffered input stays small.
    package func read(context: ChannelHandlerContext) {
        if case .working = phase { readIsPending = true } else { context.read() }
    }

    package func channelInactive(context: ChannelHandlerContext) {
        end()
        context.fireChannelInactive()
    }

    package func handlerRemoved(context: ChannelHandlerContext) { end() }

    private func end() {
        // Freeing a session takes as long as several requests.
        if case .open(let session) = phase { _ = transport.threads?.run { withExtendedLifetime(session) {} } }
        if isOpen { transport.sessions?.remove(ObjectIdentifier(self)) }
        isAbandoned.store(true)
        phase = .closed
        plain = ByteBuffer()
        held = ByteBuffer()
        let waiting = promises
        promises = []
        for promise in waiting { promise.fail(ChannelError.ioOnClosedChannel) }
    }

    private func decrypt(_ context: ChannelHandlerContext, _ session: TLSSession, _ input: ByteBuffer) {
        var status = TLSSession.Status.wantsInput
        let output = buffers.decrypted(input.readableBytes) { status = session.decrypt(input, into: &$0) }
        // Responses to the peer's key updates.
        if let own = session.takeOutput() { context.writeAndFlush(wrapOutboundOut(own), promise: nil) }
        if output.readableBytes > 0 { context.fireChannelRead(wrapInboundOut(output)) }
        guard case .open = phase else { return }
        switch status {
        case .wantsInput, .done: isConfirmed = true
        case .ended:
            let mayRespond = try? context.channel.syncOptions?.getOption(.allowRemoteHalfClosure)
            if mayRespond == true {
                context.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
            } else {
                close(context: context, mode: .all, promise: nil)
            }
        case .failed: reject(context, session.rejection)
        }
    }

    /// Inspects the peer's verified certificate, on the event loop. Nil before the end of the handshake.
    package func withPeerCertificate<Result>(_ body: (borrowing TLSPeerCertificate) -> Result) -> Result? {
        guard case .open(let session) = phase else { return nil }
        return body(session.certificate)
    }

    // MARK: Handshake

    /// The client speaks first.
    private func sendHello(_ context: ChannelHandlerContext) {
        if transport.side == .client, case .waiting(nil) = phase { advance(context) }
    }

    /// Hands the session and its input to a handshake thread.
    private func advance(_ context: ChannelHandlerContext) {
        if case .plainText(let client) = phase { return respond(context, client) }
        guard case .waiting(let session) = phase else { return }
        if session == nil, transport.side == .server {
            switch PlainTextClient.guess(held) {
            case .tls: break
            case .undecided: return
            case .plainText(let client):
                transport.rejected?(client.rejection)
                return respond(context, client)
            }
        }
        let input = held
        held = ByteBuffer()
        phase = .working
        guard let threads = transport.threads else {
            return continueAfter(HandshakeStep(transport, session, input), context)
        }
        let eventLoop = context.eventLoop
        let handler = NIOLoopBound((self, context), eventLoop: eventLoop)
        let isAccepted = threads.run(isFirst: session == nil) { [transport, isAbandoned] in
            // The peer may have disconnected while this step was queued. Later steps still show why.
            if session == nil && isAbandoned.load() { return eventLoop.execute { withExtendedLifetime(handler) {} } }
            let step = HandshakeStep(transport, session, input)
            eventLoop.execute {
                let (handler, context) = handler.value
                handler.continueAfter(step, context)
            }
        }
        if !isAccepted { reject(context, TLSRejection(.busy, "too many handshakes are queued")) }
    }

    private func respond(_ context: ChannelHandlerContext, _ client: PlainTextClient) {
        var client = client
        let (bytes, isLast) = client.respond(&held)
        if bytes.readableBytes > 0 { context.writeAndFlush(wrapOutboundOut(bytes), promise: nil) }
        if isLast { linger(context) } else { phase = .plainText(client) }
    }

    private func continueAfter(_ step: HandshakeStep, _ context: ChannelHandlerContext) {
        guard case .working = phase else {
            // A peer that rejects this side's certificate sends an alert and disconnects at once.
            if case .rejected(let rejection) = step.outcome { transport.rejected?(rejection) }
            return
        }
        if let output = step.output { context.writeAndFlush(wrapOutboundOut(output), promise: nil) }
        switch step.outcome {
        case .rejected(let rejection): return reject(context, rejection)
        case .wantsInput:
            phase = .waiting(step.session)
            if held.readableBytes > 0 { advance(context) }
        case .done(let peer, var rest):
            guard let session = step.session else { return }
            phase = .open(session)
            followTrust(context)
            guard isOpen else { return }
            transport.opened?(peer)
            flush(context: context)
            rest.writeBuffer(&held)
            held = ByteBuffer()
            if rest.readableBytes > 0, case .open = phase {
                decrypt(context, session, rest)
                context.fireChannelReadComplete()
            }
        }
        if readIsPending {
            readIsPending = false
            read(context: context)
        }
    }

    private func followTrust(_ context: ChannelHandlerContext) {
        guard let sessions = transport.sessions else { return }
        let eventLoop = context.eventLoop
        let bound = NIOLoopBound((self, context), eventLoop: eventLoop)
        let review = TrustedSessions.Review { trust in
            eventLoop.execute {
                let (handler, context) = bound.value
                handler.verifyPeer(by: trust, context)
            }
        }
        if let newest = sessions.add(ObjectIdentifier(self), review) { verifyPeer(by: newest, context) }
    }

    private func verifyPeer(by trust: TLSContext, _ context: ChannelHandlerContext) {
        guard case .open(let session) = phase, !session.isTrusted(by: trust) else { return }
        reject(context, TLSRejection(.certificate, session.failure))
    }

    private func reject(_ context: ChannelHandlerContext, _ rejection: TLSRejection) {
        transport.rejected?(rejection)
        if transport.side == .server { return linger(context) }
        end()
        phase = .rejected
        context.fireErrorCaught(rejection)
        context.close(promise: nil)
    }

    /// Ends the connection, but gives the peer time to read the response.
    private func linger(_ context: ChannelHandlerContext) {
        end()
        phase = .rejected
        context.close(mode: .output, promise: nil)
        readIsPending = false
        context.read()
        context.eventLoop.assumeIsolated().scheduleTask(in: Self.lingerTime) { context.close(promise: nil) }
    }

    // MARK: Output

    package func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        var output = unwrapOutboundIn(data)
        switch phase {
        case .open: break
        case .waiting, .working:
            guard plain.readableBytes <= Self.maxEarlyBytes else {
                promise?.fail(ChannelError.ioOnClosedChannel)
                return reject(context, TLSRejection(.handshake, "too much output before the end of the handshake"))
            }
        case .plainText, .rejected, .closed:
            promise?.fail(ChannelError.ioOnClosedChannel)
            return
        }
        // Usually there is one write for each flush, and its bytes need no copy.
        if plain.readableBytes == 0 { plain = output } else { plain.writeBuffer(&output) }
        if let promise { promises.append(promise) }
    }

    package func flush(context: ChannelHandlerContext) {
        guard case .open(let session) = phase else { return }
        if plain.readableBytes > 0 || !promises.isEmpty { encrypt(context, session) }
        context.flush()
    }

    private func encrypt(_ context: ChannelHandlerContext, _ session: TLSSession) {
        let input = plain
        plain = ByteBuffer()
        var isGood = true
        let output = buffers.encrypted(input.readableBytes) { isGood = session.encrypt(input, into: &$0) }
        context.write(wrapOutboundOut(output), promise: takePromises(context.eventLoop))
        if !isGood { reject(context, session.rejection) }
    }

    /// One promise for all writes of this flush.
    private func takePromises(_ eventLoop: any EventLoop) -> EventLoopPromise<Void>? {
        if promises.count <= 1 { return promises.popLast() }
        let waiting = promises
        promises = []
        let promise = eventLoop.makePromise(of: Void.self)
        promise.futureResult.whenComplete { result in for each in waiting { each.completeWith(result) } }
        return promise
    }

    package func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        if case .open(let session) = phase, mode != .input {
            session.close()
            if let output = session.takeOutput() { context.writeAndFlush(wrapOutboundOut(output), promise: nil) }
        }
        context.close(mode: mode, promise: promise)
    }
}

extension TLSTransport {
    /// The handler for one connection.
    package func makeHandler() -> TLSHandler { TLSHandler(self) }
}

/// A flag that any thread may read and set.
private final class Flag: Sendable {
    private let value = Atomic<Bool>(false)

    func load() -> Bool { value.load(ordering: .relaxed) }
    func store(_ isSet: Bool) { value.store(isSet, ordering: .relaxed) }
}

/// Why TLS ended a connection.
package struct TLSRejection: Error, Equatable, Sendable, CustomStringConvertible {
    package enum Reason: Sendable {
        /// The two sides did not agree, or the peer broke the protocol.
        case handshake
        /// The peer's certificate did not pass the checks.
        case certificate
        /// The peer does not speak TLS.
        case plainText
        /// Too many handshakes are queued.
        case busy
    }

    package let reason: Reason
    package let description: String

    package init(_ reason: Reason, _ description: String) {
        self.reason = reason
        self.description = description
    }
}
