// One TCP connection between two members, divided into frames. It does not interpret their contents.

import MoonraftDNS
import NIOCore

/// Uses a connection. All methods are called on the event loop.
protocol PeerConnectionOwner: AnyObject {
    /// Handles one frame. `payload` is valid only during the call.
    func received(_ kind: FrameKind, _ payload: UnsafeRawBufferPointer, on connection: PeerConnection)
    /// Called after all frames of one read.
    func readCompleted(on connection: PeerConnection)
    /// The socket accepts output again.
    func becameWritable(_ connection: PeerConnection)
    /// The last call. `reason` is a message for the operator.
    func closed(_ connection: PeerConnection, reason: String)
}

/// The channel handler between a socket and its owner.
///
/// Used only on its event loop.
final class PeerConnection: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// Held until the connection is closed, so the owner lives at least as long. A dialled connection gets its
    /// owner after it has been chosen, because a host name with several addresses may be dialled at more than one
    /// of them.
    private var owner: (any PeerConnectionOwner)?
    private(set) var context: ChannelHandlerContext?
    /// The largest accepted frame. It is small until the handshake is complete.
    var maxFrameBytes: Int
    private(set) var lastReadAt = NIODeadline.now()
    private(set) var bytesReceived = 0
    private var input = ByteBuffer()
    private var closeReason: String?
    /// The system's error when the connection broke.
    private var failure: String?
    /// Why encryption ended the connection.
    private(set) var securityRejection: PeerSecurityRejection?
    /// For a client that sends `GET /version` in place of its first frame; nil on a dialled connection.
    var versionPage: String?
    private(set) var hasServedVersion = false
    private var isPaused: Bool
    private var readIsPending = false
    private(set) var address: SocketAddress?

    /// Without an owner, nothing is read until `attach`.
    init(owner: (any PeerConnectionOwner)?, maxFrameBytes: Int) {
        self.owner = owner
        self.maxFrameBytes = maxFrameBytes
        isPaused = owner == nil
    }

    func attach(_ owner: any PeerConnectionOwner) {
        self.owner = owner
        resumeReading()
    }

    /// The address of the other side, for messages.
    var remote: String {
        guard let address else { return "an unknown address" }
        return "\(address.ipAddress ?? "?"):\(address.port ?? 0)"
    }

    /// The address of the other side without its port.
    var remoteHost: String { address?.ipAddress ?? "?" }

    var isOpen: Bool { context != nil && closeReason == nil && failure == nil && securityRejection == nil }

    /// Whether the first bytes of a message have arrived, and the rest is still missing.
    var isInsideMessage: Bool {
        input.getInteger(at: input.readerIndex + Frame.headerBytes - 1, as: UInt8.self) == FrameKind.message.rawValue
    }

    var isWritable: Bool { isOpen && context?.channel.isWritable == true }

    // MARK: Output

    func newBuffer(capacity: Int) -> ByteBuffer {
        context?.channel.allocator.buffer(capacity: capacity) ?? ByteBuffer()
    }

    func write(_ buffer: ByteBuffer) {
        guard isOpen, let context else { return }
        context.write(wrapOutboundOut(buffer), promise: nil)
    }

    func flush() {
        if isOpen { context?.flush() }
    }

    /// Writes a frame and flushes.
    func send(_ kind: FrameKind, _ payload: [UInt8]) {
        var buffer = newBuffer(capacity: Frame.headerBytes + payload.count)
        buffer.writeFrame(kind, payload)
        write(buffer)
        flush()
    }

    /// Writes a frame and closes the connection once the kernel has the data.
    func sendLast(_ kind: FrameKind, _ payload: [UInt8], reason: String) {
        var buffer = newBuffer(capacity: Frame.headerBytes + payload.count)
        buffer.writeFrame(kind, payload)
        sendLast(buffer, reason: reason)
    }

    private func sendLast(_ buffer: ByteBuffer, reason: String) {
        guard isOpen, let context else { return }
        closeReason = reason
        // Close only this side's output. If the socket has unread input, a full close makes the kernel send a
        // reset, which can overtake the frame. The sweep closes the connection if the peer does not.
        context.writeAndFlush(wrapOutboundOut(buffer)).assumeIsolated().whenComplete { _ in
            context.close(mode: .output, promise: nil)
        }
    }

    /// Whether this side closed the connection for its own reason, not the other side or the network.
    var isClosedHere: Bool { closeReason != nil }

    /// Closes the connection and informs the owner.
    func close(_ reason: String) {
        if closeReason == nil { closeReason = reason }
        context?.close(promise: nil)
    }

    // MARK: Input

    /// Stops reading. For a receiver that is slower than its sender.
    func pauseReading() { isPaused = true }

    func resumeReading() {
        isPaused = false
        guard readIsPending else { return }
        readIsPending = false
        context?.read()
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        address = context.channel.remoteAddress
    }

    func channelActive(context: ChannelHandlerContext) {
        address = context.channel.remoteAddress
        context.fireChannelActive()
    }

    func handlerRemoved(context: ChannelHandlerContext) { end("connection closed") }

    func channelInactive(context: ChannelHandlerContext) {
        end("connection closed by the other side")
        context.fireChannelInactive()
    }

    /// The handler below closes the connection when the other side has had time to read the reason.
    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if let rejection = event as? PeerSecurityRejection { securityRejection = rejection }
        context.fireUserInboundEventTriggered(event)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        failure = SocketFailure(error).description
        context.close(promise: nil)
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable { owner?.becameWritable(self) }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var arrived = unwrapInboundIn(data)
        bytesReceived &+= arrived.readableBytes
        lastReadAt = .now()
        guard isOpen else { return }
        // Take the input out while the owner runs, because the owner may close this connection.
        var bytes = ByteBuffer()
        swap(&bytes, &input)
        if bytes.readableBytes == 0 {
            bytes = arrived
        } else {
            bytes.writeBuffer(&arrived)
        }
        var consumed = 0
        do throws(FrameError) {
            try bytes.withUnsafeReadableBytes { raw throws(FrameError) in
                while isOpen,
                    let frame = try Frame.next(in: raw, at: consumed, maxBytes: maxFrameBytes)
                {
                    consumed = frame.end
                    owner?.received(frame.kind, frame.payload, on: self)
                }
            }
        } catch {
            if let versionPage, bytes.readableBytes == bytesReceived,
                bytes.readableBytesView.starts(with: "GET /version ".utf8)
            {
                return serve(versionPage)
            }
            let foreign = consumed == 0 ? foreignProtocol(bytes.readableBytesView) : nil
            close(foreign ?? error.message)
            return
        }
        guard isOpen else { return }
        bytes.moveReaderIndex(forwardBy: consumed)
        if bytes.readableBytes > 0 {
            bytes.discardReadBytes()
            input = bytes
        }
    }

    private func serve(_ json: String) {
        hasServedVersion = true
        let head = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: \(json.utf8.count)\r\n"
        sendLast(ByteBuffer(string: head + "Connection: close\r\n\r\n" + json), reason: "version served")
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        owner?.readCompleted(on: self)
    }

    private func end(_ reason: String) {
        context = nil
        input = ByteBuffer()
        guard let owner else { return }
        self.owner = nil
        owner.closed(self, reason: closeReason ?? securityRejection?.reason ?? failure ?? reason)
    }
}

extension PeerConnection: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer

    func read(context: ChannelHandlerContext) {
        if isPaused { readIsPending = true } else { context.read() }
    }
}

/// Names the protocol of a client that uses the wrong port, so that the log shows what to correct.
private func foreignProtocol(_ bytes: ByteBufferView) -> String? {
    if bytes.starts(with: [0x16, 0x03]) { return "a TLS handshake, while this peer port speaks without TLS" }
    if bytes.starts(with: Array("PRI * HTTP/2".utf8)) {
        return "an HTTP/2 (gRPC) client; clients belong on the client port"
    }
    if bytes.starts(with: Array("HTTP/1.".utf8)) {
        return "an HTTP response, so the server is not a member of Moonraft"
    }
    if bytes.starts(with: "GET /raft/".utf8) || bytes.starts(with: "POST /raft".utf8) {
        return "a member that still runs etcd; the two cannot talk to each other"
    }
    for method in ["GET ", "POST ", "PUT ", "HEAD "] where bytes.starts(with: Array(method.utf8)) {
        return "an HTTP request; clients belong on the client port"
    }
    return nil
}

/// The pings of a dialled connection. At most one is in flight.
struct Pinger {
    private var sentAt: NIODeadline?
    private var nextAt = NIODeadline.distantPast

    var isWaiting: Bool { sentAt != nil }

    func isDue(at now: NIODeadline) -> Bool { sentAt == nil && nextAt <= now }

    func hasWaited(_ time: TimeAmount, at now: NIODeadline) -> Bool { sentAt.map { $0 + time <= now } ?? false }

    /// Whether the peer has ignored a ping for `timeout`. A ping can wait longer behind data, but then the peer sends
    /// pongs of its own while it reads.
    func hasTimedOut(at now: NIODeadline, lastReadAt: NIODeadline, timeout: TimeAmount) -> Bool {
        sentAt.map { max($0, lastReadAt) + timeout <= now } ?? false
    }

    /// Returns the payload of a new ping.
    mutating func ping(at now: NIODeadline, interval: TimeAmount) -> [UInt8] {
        sentAt = now
        nextAt = now + interval
        return littleEndianBytes(now.uptimeNanoseconds)
    }

    /// Returns the round-trip time, if the pong responds to the ping in flight.
    mutating func pong(_ payload: UnsafeRawBufferPointer, at now: NIODeadline) -> Duration? {
        guard let sent = sentAt, payload.elementsEqual(littleEndianBytes(sent.uptimeNanoseconds)) else { return nil }
        sentAt = nil
        return Duration(now - sent)
    }
}
