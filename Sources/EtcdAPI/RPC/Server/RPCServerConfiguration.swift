import MoonraftBase
import NIOCore

/// Every limit of the server. Those that operators can set have their defaults in `ConnectionLimits`.
package struct RPCServerConfiguration: Sendable {
    // MARK: Messages

    /// Longest request message in bytes. Longer messages are rejected with ResourceExhausted.
    package var maxReceiveMessageBytes: Int
    /// Longer messages need a reservation, and wait in queues of their own.
    package static let largeMessageBytes = 64 << 10
    /// The error for a message of this length in bytes, if the method never takes one. It spares the client a wait for memory.
    package var sizeError: (@Sendable (MethodID, Int) -> RPCStatus?)?

    // MARK: Memory

    /// The memory of all clients. Copies of the configuration share it.
    package var memory = MemoryPool { 1 << 30 }
    /// While others get no memory, a connection or stream that has made no progress for this long is ended.
    package var evictionTimeout = TimeAmount.seconds(5)

    // MARK: Streams and windows

    /// Open streams per connection, at most. `BackPressure` advertises fewer, and smaller windows, if memory is short.
    package var maxConcurrentStreams: Int
    /// Receive window of each stream in bytes. It grows to the size of a larger request once there is memory for that.
    package var initialWindowBytes = 64 << 10
    /// Receive window of each connection in bytes.
    package var connectionWindowBytes = 4 << 20
    /// Size of the header list of one request (RFC 9113, section 6.5.2: names, values, and 32 bytes for each header).
    package var maxHeaderListBytes: Int

    // MARK: Output

    /// Above this many unsent bytes a streaming call reports that it is not writable.
    package var writeBufferHighWaterBytes: Int
    /// Below this many unsent bytes it becomes writable again.
    package var writeBufferLowWaterBytes: Int
    /// Unsent response bytes per connection. Large responses wait above half of it. Those that cannot wait
    /// are dropped above all of it.
    package var maxBufferedBytesPerConnection: Int
    /// A stream that has sent none of its pending bytes for this long is reset.
    package var stalledStreamTimeout = TimeAmount.minutes(5)
    /// A connection whose socket has accepted no output for this long is closed.
    package var stalledConnectionTimeout = TimeAmount.minutes(2)

    // MARK: Turns (`Scheduler`, `ReadPacer`)

    package var weights = ClientWeights()
    /// Called for each request that was delayed or rejected, on its event loop.
    package var throttled: (@Sendable (Throttling) -> Void)?
    /// How long clients may occupy the loop before it polls its sockets again.
    package var quantum = TimeAmount.milliseconds(2)
    /// The time is checked after this many bytes of input.
    package var sliceBytes = 16 << 10

    // MARK: Unauthenticated connections (`ClientShare`)

    /// `quantum` and `sliceBytes` for unauthenticated clients.
    package var unauthenticatedQuantum = TimeAmount.milliseconds(1)
    package var unauthenticatedSliceBytes = 512
    /// Together, the unauthenticated clients of one loop get about 1/`unauthenticatedTimeDivisor` of its time.
    package var unauthenticatedTimeDivisor = 8
    /// The longest pause of an unauthenticated client between two quanta.
    package var maxUnauthenticatedPause = TimeAmount.seconds(2)
    /// Memory of one unauthenticated client's requests and responses. The longest request fits, in JSON and as a
    /// message.
    package var maxBytesPerUnauthenticatedClient = 6 << 20
    /// The same for all unauthenticated clients of the server. Each connection may still use its guaranteed minimum.
    package var maxUnauthenticatedBytes = 16 << 20
    package var reservedBytesPerUnauthenticatedClient = 64 << 10
    /// The overhead that is charged for a call and for a message. The first also limits the streams of unauthenticated
    /// clients.
    package var unauthenticatedCallBytes = 4 << 10
    package var unauthenticatedMessageBytes = 1 << 10
    /// Longest compressed message of an unauthenticated client, before and after decompression.
    package var maxUnauthenticatedGzipBytes = 64 << 10

    // MARK: Ping policy (etcd: grpc-keepalive-*)

    /// A ping that follows the previous one sooner than this is a strike. After more than two strikes the connection
    /// ends with ENHANCE_YOUR_CALM "too_many_pings". The strikes are cleared when the server sends headers or data.
    package var keepaliveMinInterval: TimeAmount
    /// Whether clients may ping at that rate without an open stream. If not, their pings must be 2 hours apart.
    package var keepalivePermitWithoutStream = false
    /// The server pings after this time without input.
    package var keepaliveInterval: TimeAmount
    /// The connection is closed if the ping is not acknowledged in this time.
    package var keepaliveTimeout: TimeAmount

    // MARK: Time limits

    /// Time for a new connection to send a complete HTTP/2 preface with SETTINGS, or a complete HTTP/1 request head. It
    /// also limits each later HTTP/1 head and HTTP/2 header block, from its first byte.
    package var handshakeTimeout = TimeAmount.seconds(10)
    /// Time from the head of a request to its complete message (unary) or body (HTTP/1).
    package var requestReceiveTimeout: TimeAmount
    /// A connection without a stream or request for this long is closed gracefully.
    package var idleTimeout: TimeAmount
    /// How long a drain waits for open calls before it closes their connections.
    package var drainTimeout: TimeAmount
    /// After an error, input is discarded for this time, so the peer can read the GOAWAY.
    package var lingerTimeout = TimeAmount.seconds(1)
    /// How often the time limits above are checked, and so their precision.
    package var sweepInterval = TimeAmount.seconds(1)

    // MARK: Abuse, per connection

    /// Calls that the peer may cancel within `earlyCancelTime` and before any response: the burst, and the rate per
    /// second. No ordinary client cancels a thousand calls per second on one connection.
    package var maxResetBurst = 3_000
    package var resetsPerSecond = 1_000
    /// A call that was open for longer had to wait for the server. Its client may cancel it freely.
    package var earlyCancelTime = TimeAmount.milliseconds(100)
    /// While this process is paused, the deadlines of its clients pass. Afterwards it reads all their cancellations at
    /// once. A connection therefore saves its unused rate for this many seconds.
    package var savedResetSeconds = 60
    /// Streams that the server may have to reset because of the peer's errors: the burst, and the rate per second.
    package var maxProvokedResetBurst = 200
    package var provokedResetsPerSecond = 10
    /// SETTINGS, PING, PRIORITY, WINDOW_UPDATE, unknown, empty and tiny DATA frames: the burst, and the rate per
    /// second. Each frame that the server sends allows `controlFrameCredit` more.
    package var maxControlFrameBurst = 10_000
    package var controlFramesPerSecond = 5_000
    package var controlFrameCredit = 4
    /// DATA frames below this size that complete no message count as control frames.
    package var tinyDataFrameBytes = 64
    /// CONTINUATION frames after one HEADERS frame.
    package var maxContinuationFrames = 8
    /// Entries in one SETTINGS frame.
    package var maxSettingsEntries = 32

    // MARK: Connections

    /// Accepted connections. If nil, it is the limit on open files minus 150, as in etcd, but at most `affordableConnections`.
    package var maxConnections: Int? = nil
    /// For how many connections there is memory outside the pool.
    package var affordableConnections = Int.max
    /// Called for each refused connection, on its event loop.
    package var connectionRefused: (@Sendable (RefusedConnection) -> Void)?
    /// Length of the kernel's queue of connections that are not accepted yet.
    package var listenBacklog: Int32 = 1024

    // MARK: HTTP/1.1 on the same port

    /// Bytes of request line and headers.
    package var maxHTTPHeadBytes = 64 << 10
    /// Bytes of request body. The longest message fits in JSON, where bytes take a third more.
    package var maxHTTPBodyBytes: Int

    package init(
        _ limits: ConnectionLimits = ConnectionLimits(), _ keepalive: KeepaliveLimits = KeepaliveLimits(),
        requestBytes: Int = MessageLimits.requestBytes, streamBufferBytes: Int = MessageLimits.streamBufferBytes
    ) {
        maxReceiveMessageBytes = requestBytes + MessageLimits.overheadBytes
        maxHTTPBodyBytes = maxReceiveMessageBytes + maxReceiveMessageBytes / 3 + (64 << 10)
        maxConcurrentStreams = limits.maxConcurrentStreams
        maxHeaderListBytes = limits.headerListBytes
        writeBufferHighWaterBytes = streamBufferBytes
        writeBufferLowWaterBytes = streamBufferBytes / 4
        maxBufferedBytesPerConnection = limits.unreadBytes
        keepaliveMinInterval = TimeAmount(keepalive.minimumTime)
        keepaliveInterval = Self.orNever(keepalive.interval)
        keepaliveTimeout = Self.orNever(keepalive.timeout)
        requestReceiveTimeout = TimeAmount(limits.requestTimeout)
        idleTimeout = Self.orNever(limits.idleTimeout)
        drainTimeout = TimeAmount(limits.drainTimeout)
    }

    private static func orNever(_ duration: Duration) -> TimeAmount {
        duration == .zero ? .hours(24 * 365) : TimeAmount(duration)
    }
}
