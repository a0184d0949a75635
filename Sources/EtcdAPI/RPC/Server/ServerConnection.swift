// The server has its own HTTP/2 framing, and takes only HPACK from nghttp2, whose session allocates for each frame. A
// server without push or priorities needs only a frame reader, windows, and two queues of streams.

import NIOCore

/// One HTTP/2 connection, between a socket and its calls.
///
/// It handles frames as soon as they are read. Calls only queue their responses. The connection writes all of them at
/// once: when the read cycle ends, or else at the end of the loop's iteration. The payload of DATA frames goes straight from
/// the queue of a call into the outgoing buffer.
///
/// The extensions handle the frames of the connection (`+Control`), requests (`+Requests`), responses (`+Responses`),
/// back-pressure (`+Memory`) and the end (`+Ending`).
final class ServerConnection: ChannelDuplexHandler, SweptConnection, FlushedConnection {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = Never
    typealias OutboundIn = Never
    typealias OutboundOut = ByteBuffer

    /// What the HTTP/2 connections of one event loop share.
    struct Shared {
        let routes: RouteTable
        let calls = ReusePool<ServerCall>(capacity: 1024)
    }

    enum Phase {
        case open
        /// The first GOAWAY has been sent. The second follows when a ping is acknowledged, at the latest at this time.
        case drainAnnounced(NIODeadline)
        /// Open calls may finish until this time.
        case draining(NIODeadline)
        /// The server has sent everything. Input is discarded until this time.
        case lingering(NIODeadline)
        case closed
    }

    let loop: ServerLoop
    let shared: Shared
    let peer: PeerAddress
    let share: ClientShare
    var payer: Client { share.client }
    /// Handles plain HTTP requests. Nil on connections without TLS, where etcd serves only gRPC over HTTP/2.
    let pages: HTTPRequestHandler?
    /// Belongs to handlers, see `ServerCall.connectionState`.
    var userState: AnyObject?
    private(set) var context: ChannelHandlerContext?
    var phase = Phase.open
    var peerGuard: ConnectionGuard
    /// The first reason to end the connection. After it, nothing is read or sent.
    private(set) var violation: Violation?

    // Input.

    private var reader: FrameReader
    let decoder = HeaderDecoder()
    var streams = StreamTable<ServerCall>()
    /// The highest id that the peer has used, and the highest that became a call.
    var lastStream: Int32 = 0
    var lastServedStream: Int32 = 0
    /// The highest stream that the server has ended before the client did. Late frames up to it are ignored. The client has
    /// closed all higher streams itself, so DATA or HEADERS on those are errors (RFC 9113, section 5.1).
    var lastAbandonedStream: Int32 = 0
    var backPressure: BackPressure
    /// Whether the peer has acknowledged the server's SETTINGS. Until then it may rely on the defaults.
    var areSettingsKnown = false
    var unacknowledgedSettings = 0
    /// Whether the peer has sent GOAWAY.
    var isPeerLeaving = false
    private var isReading = false
    private var readIsPending = false

    // Output.

    let encoder = HeaderEncoder()
    /// Frames that belong to no response. They go first.
    var control = ByteBuffer()
    /// Streams that have something new to send.
    var ready = CircularBuffer<Int32>()
    /// Streams that take turns to send one DATA frame each, as far as `sendWindow` allows.
    var sending = CircularBuffer<Int32>()
    var sendWindow = FlowControl.initialWindow
    /// The peer's SETTINGS_INITIAL_WINDOW_SIZE.
    var peerStreamWindow = FlowControl.initialWindow
    /// Long chunks of output that the socket has not taken completely.
    var unwrittenChunks = 0
    /// Streams that fell below their low-water mark while output was written.
    var becameWritable: [ServerCall] = []
    private var isFlushing = false
    private var isMarked = false
    private var isFlushScheduled = false
    private var isSocketWritable = true

    // Times for the limits.

    let acceptedAt: NIODeadline
    private(set) var lastReadAt: NIODeadline
    /// Whether the loop's sweeps leave it out.
    var isAsleep = false
    /// When the last DATA frame was written.
    var lastSentAt: NIODeadline
    var idleSince: NIODeadline
    private(set) var unwritableSince: NIODeadline?
    /// When the incomplete header block began.
    private(set) var headersSince: NIODeadline?
    var pingSentAt: NIODeadline?

    init(
        loop: ServerLoop, shared: Shared, peer: PeerAddress, share: ClientShare, acceptedAt: NIODeadline,
        pages: HTTPRequestHandler? = nil
    ) {
        self.pages = pages
        self.loop = loop
        self.shared = shared
        self.peer = peer
        self.share = share
        self.acceptedAt = acceptedAt
        lastReadAt = acceptedAt
        lastSentAt = acceptedAt
        idleSince = acceptedAt
        backPressure = BackPressure(loop.configuration)
        peerGuard = ConnectionGuard(loop.configuration, now: acceptedAt)
        reader = FrameReader(maxContinuationFrames: loop.configuration.maxContinuationFrames)
    }

    var hasPreface: Bool { reader.hasPreface }

    /// Whether frames are still read and written. While the connection lingers, its streams are gone.
    var isTalking: Bool {
        switch phase {
        case .open, .drainAnnounced, .draining: true
        case .lingering, .closed: false
        }
    }

    /// Ends the connection at the end of the read cycle or at the next flush.
    func violate(_ reason: Violation?) {
        if violation == nil { violation = reason }
    }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        isSocketWritable = context.channel.isWritable
        loop.add(self)
        applyBackPressure()
        if loop.isDraining { beginDrain() }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        tearDown()
        self.context = nil
    }

    func channelInactive(context: ChannelHandlerContext) {
        tearDown()
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // Only socket errors arrive here.
        context.close(promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let buffer = unwrapInboundIn(data)
        loop.statistics.bytesIn &+= UInt64(buffer.readableBytes)
        loop.now = .now()
        lastReadAt = loop.now
        wakeForSweeps()
        isReading = true
        buffer.withUnsafeReadableBytes { bytes in
            do throws(Violation) { try readFrames(bytes) } catch { violate(error) }
        }
        if violation == nil, isTalking { applyBackPressure() }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        isReading = false
        flushOutput()
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        isSocketWritable = context.channel.isWritable
        if isSocketWritable {
            unwritableSince = nil
            loop.now = .now()
            // Nothing was read in the meantime, which is not the peer's fault.
            if headersSince != nil { headersSince = loop.now }
            flushOutput()
            if isSocketWritable, readIsPending {
                readIsPending = false
                context.read()
            }
        } else {
            unwritableSince = .now()
        }
    }

    /// If the peer does not read the output, its input is not read either.
    func read(context: ChannelHandlerContext) {
        if isSocketWritable { context.read() } else { readIsPending = true }
    }

    // MARK: Input

    private func readFrames(_ bytes: UnsafeRawBufferPointer) throws(Violation) {
        var input = bytes
        while violation == nil, isTalking, let (header, frame) = try reader.next(from: &input) {
            switch frame {
            case .headers(let block):
                headersSince = nil
                try receivedHeaders(header, block)
            case .data(let payload): try receivedData(header, payload)
            case .reset: try receivedReset(header.stream)
            case .windowUpdate(let increment): try receivedWindowUpdate(header.stream, increment)
            case .settings(let entries): try receivedSettings(header, entries)
            case .ping(let data): try receivedPing(header, data)
            case .goAway:
                try peerGuard.controlFrame(now: loop.now)
                isPeerLeaving = true
            case .ignored: try peerGuard.controlFrame(now: loop.now)
            }
        }
        if headersSince == nil, reader.isInsideHeaders { headersSince = loop.now }
    }

    // MARK: Output

    /// Requests a flush at the end of the current read cycle or iteration of the loop.
    @inline(__always)
    func wantFlush() {
        if isReading || isFlushing || isMarked { return }
        isMarked = true
        loop.markDirty(self)
    }

    func flushMarked() {
        isMarked = false
        flushOutput()
    }

    /// Leaves bulk output to a turn of the client, if the loop has no time for it now.
    private func postponesOutput() -> Bool {
        guard share.memory.usage.responses > RPCServerConfiguration.largeMessageBytes, !loop.scheduler.mayRun else {
            return false
        }
        if isFlushScheduled { return true }
        isFlushScheduled = true
        share.scheduleTransfer { [self] in
            isFlushScheduled = false
            flushOutput(hasTurn: true)
        }
        return true
    }

    /// - Parameter hasTurn: whether the scheduler has chosen this connection. It then writes at least one chunk.
    private func flushOutput(hasTurn: Bool = false) {
        guard !isFlushing, !isReading, let context, isTalking else { return }
        wakeForSweeps()
        if violation != nil { return endForViolation(context) }
        guard isSocketWritable else { return }
        isFlushing = true
        var hasTurn = hasTurn
        while hasOutput, isSocketWritable, isTalking, exchange(&hasTurn, with: false) || !postponesOutput() {
            var out = loop.takeScratch(context.channel.allocator)
            collectOutput(&out)
            loop.returnScratch(out)
            loop.statistics.bytesOut &+= UInt64(out.readableBytes)
            if out.readableBytes > 0 { write(out, context) }
            notifyWritableCalls()
        }
        isFlushing = false
        if violation != nil {
            endForViolation(context)
        } else if streams.count == 0, control.readableBytes == 0, takesNoMoreCalls {
            linger(context)
        }
    }

    private var takesNoMoreCalls: Bool {
        if case .draining = phase { true } else { isPeerLeaving }
    }

    private func notifyWritableCalls() {
        if becameWritable.isEmpty { return }
        let calls = becameWritable
        becameWritable.removeAll(keepingCapacity: calls.count <= 64)
        for call in calls where call.isOpen { call.handler?.writable(call) }
    }
}
