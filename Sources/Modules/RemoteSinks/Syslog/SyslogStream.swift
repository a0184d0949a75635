import Glibc
import MoonraftDNS
import MoonraftPluginSinks
import MoonraftTLS
import NIOCore

/// Sends messages to a syslog server over TCP (RFC 6587), optionally with TLS (RFC 5425). Confined
/// to its event loop.
///
/// Syslog has no acknowledgements. A message counts as received when the peer's TCP stack has acknowledged its bytes.
/// The stack also does that on a connection that the server is about to refuse, so a new connection first waits for a refusal.
/// In TLS 1.3 that can come late. A server may not keep an idle connection for so long, so the rest of that wait follows the batch.
final class SyslogStream: ExportTransport {
    /// How often the socket is polled for unacknowledged bytes.
    private static let checkInterval = TimeAmount.milliseconds(5)
    /// A list of allowed senders, or a proxy without a server, closes a connection within this time.
    private static let refusalTime = TimeAmount.milliseconds(500)

    private let dialer: Dialer
    private let host: String
    private let port: Int
    private let isSecure: Bool
    private let framing: SyslogTarget.Framing
    private var connection: SyslogConnection?
    private var work: (number: Int, count: Int, timer: Scheduled<Void>, done: (ExportOutcome) -> Void)?
    private var number = 0
    /// The batch that the peer has acknowledged.
    private var acknowledged = 0
    private var nextCheck = NIODeadline.distantPast
    /// For a batch, including its connection.
    private var timeout: TimeAmount
    let receipt = "sent; syslog has no responses"

    init(_ host: String, _ port: Int, isSecure: Bool, _ framing: SyslogTarget.Framing, _ dialer: Dialer) {
        self.host = host
        self.port = port
        self.isSecure = isSecure
        self.framing = framing
        self.dialer = dialer
        timeout = dialer.timeout
    }

    /// Otherwise the wait for a session ticket, which not every server sends, would outlast a test.
    func limitTimeout(to limit: TimeAmount) { timeout = min(timeout, limit) }

    func send(_ batch: ExportBatch, _ done: @escaping (ExportOutcome) -> Void) {
        number += 1
        let number = number
        let timer = dialer.loop.assumeIsolated().scheduleTask(in: timeout) { [self] in
            fail(number, "the server takes no messages")
        }
        work = (number, batch.count, timer, done)
        let frames = frames(of: batch)
        guard let connection, connection.isOpen else { return connect(writing: frames, number) }
        guard dialer.loop.now >= nextCheck else { return write(frames, to: connection, number) }
        // A server may go on accepting messages after its name has moved, or after the certificates have been replaced.
        nextCheck = dialer.loop.now + HostResolver.refreshInterval
        dialer.resolver.resolve(host, port: port, on: dialer.loop).assumeIsolated().whenComplete { [self] result in
            guard work?.number == number else { return }
            let hasMoved = (try? result.get())?.contains { $0 == connection.address } == false
            guard hasMoved || connection.certificates !== dialer.certificates else {
                return write(frames, to: connection, number)
            }
            self.connection.take()?.close()
            connect(writing: frames, number)
        }
    }

    private func connect(writing frames: ByteBuffer, _ number: Int) {
        let connection = SyslogConnection()
        connection.certificates = dialer.certificates
        connection.closed = { [self] problem in
            // A server that refuses sends an alert, or resets the connection because it has not read the batch.
            if problem == nil, let work, work.number == acknowledged { finish(.received(work.count)) }
            fail(self.number, problem ?? "the server closed the connection")
        }
        dialer.connect(host, port, isSecure: isSecure) { [connection] }.assumeIsolated().whenComplete { [self] result in
            guard work?.number == number else { return connection.close() }
            switch result {
            case .success:
                self.connection = connection
                whenAccepted(connection) { self.write(frames, to: connection, number) }
            case .failure(let error): fail(number, Dialer.reason(error))
            }
        }
    }

    func close() {
        work?.timer.cancel()
        work = nil
        connection?.close()
        connection = nil
    }

    private func frames(of batch: ExportBatch) -> ByteBuffer {
        if framing == .newline { return ByteBuffer(bytes: batch.bytes) }
        var frames = ByteBuffer()
        frames.reserveCapacity(batch.bytes.count + batch.count * 6)
        batch.forEach { line in
            frames.writeString("\(line.count) ")
            frames.writeBytes(line)
        }
        return frames
    }

    /// Calls `body` once the server has had its time to refuse a new connection, and never if it does.
    ///
    /// - Parameter handshakeEnd: nil until this side's handshake has ended.
    private func whenAccepted(
        _ connection: SyslogConnection, handshakeEnd: NIODeadline? = nil, _ body: @escaping () -> Void
    ) {
        guard connection.isOpen else { return }
        let now = dialer.loop.now
        let start = handshakeEnd ?? (connection.tls?.isOpen == false ? nil : now)
        // The other half of the timeout is for the batch.
        let longest = TimeAmount.nanoseconds(timeout.nanoseconds / 2)
        if let start, now >= start + min(Self.refusalTime, longest) {
            connection.latestRefusal = start + longest
            return body()
        }
        dialer.loop.assumeIsolated().scheduleTask(in: Self.checkInterval) { [self] in
            whenAccepted(connection, handshakeEnd: start, body)
        }
    }

    private func write(_ frames: ByteBuffer, to connection: SyslogConnection, _ number: Int) {
        connection.write(frames) { [self] in confirm(number) }
    }

    /// Waits until the peer has acknowledged everything, and can no longer refuse the connection.
    private func confirm(_ number: Int) {
        guard work?.number == number, let connection else { return }
        if connection.isAcknowledged { acknowledged = number }
        let mayRefuse = connection.tls?.isConfirmed == false && dialer.loop.now < connection.latestRefusal
        guard acknowledged == number, !mayRefuse else {
            dialer.loop.assumeIsolated().scheduleTask(in: Self.checkInterval) { [self] in confirm(number) }
            return
        }
        finish(.received(work?.count ?? 0))
    }

    private func fail(_ number: Int, _ reason: String) {
        connection?.close()
        connection = nil
        if work?.number == number { finish(.failed(reason, after: nil)) }
    }

    private func finish(_ outcome: ExportOutcome) {
        let work = work
        self.work = nil
        work?.timer.cancel()
        work?.done(outcome)
    }
}

/// The end of the pipeline to a syslog server. Confined to its event loop.
final class SyslogConnection: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private var context: ChannelHandlerContext?
    private var problem: String?
    private(set) var isOpen = true
    var closed: ((_ problem: String?) -> Void)?
    var latestRefusal = NIODeadline.distantPast
    var certificates: TLSContext?

    var address: SocketAddress? { context?.remoteAddress }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }
    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    var tls: TLSHandler? { try? context?.pipeline.syncOperations.handler(type: TLSHandler.self) }

    func write(_ bytes: ByteBuffer, _ done: @escaping () -> Void) {
        guard let context else { return }
        context.writeAndFlush(wrapOutboundOut(bytes)).assumeIsolated().whenSuccess(done)
    }

    /// Whether the peer has acknowledged every byte that was written. False if the system does not report it.
    var isAcknowledged: Bool {
        // TIOCOUTQ is SIOCOUTQ of tcp(7). Unlike `tcpi_unacked`, it includes bytes that a closed window holds back.
        let isEmpty = try? context?.pipeline.syncOperations.withUnsafeTransportIfAvailable(of: CInt.self) { socket in
            var count: CInt = 0
            return ioctl(socket, UInt(TIOCOUTQ), &count) == 0 && count == 0
        }
        return isEmpty == true
    }

    func close() {
        isOpen = false
        closed = nil
        context?.close(promise: nil)
    }

    /// Servers send nothing.
    func channelRead(context: ChannelHandlerContext, data: NIOAny) {}

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        problem = Dialer.reason(error)
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        isOpen = false
        let closed = closed
        self.closed = nil
        closed?(problem)
    }
}
