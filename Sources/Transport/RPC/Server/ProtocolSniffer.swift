import NIOCore

/// Reads the first bytes of a connection to distinguish HTTP/2 from HTTP/1, and then builds the rest of the pipeline.
/// etcd serves both on one port, too (server/embed/serve.go).
///
/// With TLS, the TLS handler comes first, so these are decrypted bytes.
final class ProtocolSniffer: ChannelInboundHandler, RemovableChannelHandler, SweptConnection {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// The HTTP/2 preface begins with a method that HTTP/1 does not have.
    private static let prefaceStart: [UInt8] = Array("PRI ".utf8)
    /// A TLS connection begins with a record of the type "handshake" and the major version 3.
    private static let handshakeStart: [UInt8] = [0x16, 0x03]

    private let loop: ServerLoop
    private let sessions: ServerConnection.Shared
    private let http: HTTPRequestHandler?
    private let client: AcceptedClient
    private var context: ChannelHandlerContext?
    private var buffered = ByteBuffer()
    /// Whether the pipeline has been built. If the first response cannot be written, NIO reads the rest of the input
    /// before that write returns. So more bytes can arrive before this handler has been removed.
    private var hasDecided = false
    /// After a rejection, input is discarded until this time, so the peer can read the response.
    private var lingersUntil: NIODeadline?

    init(
        loop: ServerLoop, sessions: ServerConnection.Shared, http: HTTPRequestHandler?, client: AcceptedClient
    ) {
        self.loop = loop
        self.sessions = sessions
        self.http = http
        self.client = client
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        loop.add(self)
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        loop.remove(self)
        self.context = nil
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if hasDecided { return context.fireChannelRead(data) }
        guard lingersUntil == nil else { return }
        var bytes = unwrapInboundIn(data)
        buffered.writeBuffer(&bytes)
        guard buffered.readableBytes >= Self.prefaceStart.count else { return }
        if buffered.readableBytesView.starts(with: Self.handshakeStart) { return rejectTLS(context) }
        hasDecided = true
        let isHTTP2 = buffered.readableBytesView.starts(with: Self.prefaceStart)
        let pipeline = context.pipeline.syncOperations
        do {
            let peer = client.peer
            let acceptedAt = client.acceptedAt
            if isHTTP2 {
                try pipeline.addHandler(
                    ServerConnection(
                        loop: loop, shared: sessions, peer: peer, share: client.share, acceptedAt: acceptedAt,
                        pages: client.isSecure ? http : nil),
                    position: .after(self))
            } else if let http {
                try HTTP1Connection.install(
                    loop: loop, peer: peer, share: client.share, isSecure: client.isSecure, acceptedAt: acceptedAt,
                    handler: http, after: self, context.channel)
            } else {
                context.close(promise: nil)
                return
            }
        } catch {
            context.close(promise: nil)
            return
        }
        // The new handler has counted the same connection again.
        loop.statistics.connectionsAccepted &-= 1
        context.fireChannelRead(wrapInboundOut(buffered))
        buffered = ByteBuffer()
        pipeline.removeHandler(self, promise: nil)
    }

    /// Responds to a client that expects TLS here. Go clients recognize this response and report the cause.
    private func rejectTLS(_ context: ChannelHandlerContext) {
        client.refused(.scheme, "a TLS handshake on a port without TLS")
        lingersUntil = .now() + loop.configuration.lingerTimeout
        let response = "HTTP/1.0 400 Bad Request\r\n\r\nClient sent a TLS handshake to an HTTP server.\n"
        context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: response)), promise: nil)
        context.close(mode: .output, promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        loop.remove(self)
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.close(promise: nil)
    }

    func sweep(now: NIODeadline) {
        let end = lingersUntil ?? client.acceptedAt + loop.configuration.handshakeTimeout
        guard end <= now else { return }
        client.refused(.handshake, "")
        context?.close(promise: nil)
    }

    func beginDrain() { context?.close(promise: nil) }

    func closeNow() { context?.close(promise: nil) }
}
