import AsyncAlgorithms
import GRPCCore
import GRPCNIOTransportHTTP2TransportServices
import MoonraftBase
import NIOCore
import NIOHTTP2
import Synchronization

/// One gRPC connection to one member. It never reconnects and never repeats a call, so its owner always knows whether a
/// request has left the client.
package final class Connection: Sendable {
    package typealias Transport = HTTP2ClientTransport.WrappedChannel

    /// As in etcd's Go client. grpc-swift applies the limit for requests to responses too.
    private static let maxMessageBytes = Int(Int32.max)
    /// If a request has not been written this long after its deadline, the connection is closed.
    private static let stalledWriteTime = Duration.milliseconds(500)

    let endpoint: Endpoint
    private let transport: Transport
    private let channel: any Channel
    private let state: ConnectionState
    private let userAgent: String
    private let maxCalls: Int

    /// Returns when the server has begun to speak HTTP/2.
    init(to endpoint: Endpoint, _ configuration: ClientConfiguration) async throws(ConnectError) {
        let deadline = configuration.connectTimeout.fromNow
        let dialer = Dialer(tls: configuration.tls, group: configuration.eventLoopGroup)
        let usesTLS = dialer.usesTLS(endpoint)
        let connected = OneShot<(any Channel, ConnectionState)>()
        do {
            let options = Self.transportOptions(
                endpoint, usesTLS: usesTLS, windowBytes: configuration.streamWindowBytes)
            transport = try await Transport.wrapping(config: options) { configure in
                let (configured, state) = try await dialer.connect(
                    to: endpoint, applicationProtocol: "h2", timeout: configuration.connectTimeout
                ) { channel in
                    // First, because the HTTP/2 handler writes the preface as soon as it is added.
                    channel.eventLoop.makeCompletedFuture {
                        try channel.pipeline.syncOperations.addHandler(PingAckDelayHandler())
                    }.flatMap {
                        configure(channel)
                    }.flatMapThrowing { configured in
                        let pipeline = channel.pipeline.syncOperations
                        let state = ConnectionState()
                        let http2 = try pipeline.handler(type: NIOHTTP2Handler.self)
                        try pipeline.addHandler(ConnectionObserver(state, usesTLS: usesTLS), position: .after(http2))
                        return (configured, state)
                    }
                }
                connected.resolve((configured.channel, state))
                return configured
            }
        } catch {
            throw ConnectError(error).at(endpoint)
        }
        guard let parts = connected.value else { preconditionFailure("a transport without a channel to \(endpoint)") }
        (channel, state) = parts
        self.endpoint = endpoint
        userAgent = configuration.userAgent
        maxCalls = configuration.maxCallsPerConnection
        // Both tasks end when the socket is closed.
        Task { [transport] in try await transport.connect() }
        guard await state.readiness.wait(until: deadline) == true else {
            close(because: "the server accepts connections, but does not respond")
            throw (failure ?? ConnectError("closed")).at(endpoint)
        }
        let monitoring = Task { try await monitor(configuration.keepaliveTime, configuration.keepaliveTimeout) }
        onClose { monitoring.cancel() }
    }

    private static func transportOptions(_ endpoint: Endpoint, usesTLS: Bool, windowBytes: Int) -> Transport.Config {
        .defaults { options in
            options.http2.authority = endpoint.authority
            options.http2.targetWindowSize = windowBytes
            // It would delay each request.
            options.connection.flushCoalescing = nil
            guard usesTLS else { return }
            options.channelDebuggingCallbacks.onCreateHTTP2Stream = { stream in
                stream.eventLoop.makeCompletedFuture {
                    try stream.pipeline.syncOperations.addHandler(HTTPSSchemeHandler(), position: .first)
                }
            }
        }
    }

    // MARK: Lifetime

    var eventLoop: any EventLoop { channel.eventLoop }
    var acceptsCalls: Bool { state.facts.withLock { $0.acceptsCalls } }

    var isRetired: Bool { state.facts.withLock { $0.isRetired } }

    private var failure: ConnectError? { state.facts.withLock { $0.failure } }

    func onClose(_ body: @escaping @Sendable () -> Void) { channel.closeFuture.whenComplete { _ in body() } }

    /// Closes the connection after its open calls have ended.
    func retire() {
        let isIdle = state.facts.withLock {
            $0.isRetired = true
            return $0.openCalls == 0
        }
        if isIdle { channel.close(promise: nil) }
    }

    /// Ends all open calls.
    func close(because reason: String) {
        state.fail(ConnectError(reason))
        // From the head of the pipeline, because the handlers would first try to write to a peer that may not read.
        channel.eventLoop.execute { [channel] in
            channel._channelCore.close0(error: ChannelError.ioOnClosedChannel, mode: .all, promise: nil)
        }
    }

    /// Closes the connection if the member stays silent while calls are open.
    private func monitor(_ time: Duration, _ timeout: Duration) async throws {
        while true {
            let facts = state.facts.withLock { $0 }
            let lastRead = facts.lastRead
            if lastRead + time > .now {
                try await Task.sleep(until: lastRead + time)
                continue
            }
            if facts.openCalls > 0, facts.openCalls < facts.maxStreams {
                // Any response will do, even an error.
                _ = try? await exchange(.healthCheck, ByteBuffer(), headers: [], until: timeout.fromNow) { _ in }
                if state.facts.withLock({ $0.lastRead }) == lastRead {
                    return close(because: "the server has stopped responding")
                }
            } else {
                try await Task.sleep(for: min(time, .seconds(1)))
            }
        }
    }

    // MARK: Calls

    /// Sends one request and passes each response to `receive`.
    ///
    /// - Parameter isLiftedByResponse: whether the deadline applies only to the first response.
    /// - Returns: the warnings of plugins.
    /// - Throws: a ``CallError``, or the error of `receive`.
    @discardableResult
    func call(
        _ method: Method, _ request: ByteBuffer, headers: [(name: String, value: String)],
        until deadline: ContinuousClock.Instant?, isLiftedByResponse: Bool = false,
        moreRequests: [ByteBuffer] = [], laterRequests: AsyncChannel<ByteBuffer>? = nil,
        receive: (ByteBuffer) async throws -> Void
    ) async throws -> [String] {
        let isAccepted = state.facts.withLock {
            guard $0.acceptsCalls else { return false }
            $0.openCalls += 1
            $0.startedCalls += 1
            if $0.startedCalls == maxCalls { $0.isRetired = true }
            return true
        }
        guard isAccepted else { throw isRetired ? lost(.unsent) : .noFreeStream }
        defer {
            let isLast = state.facts.withLock {
                $0.openCalls -= 1
                return $0.isRetired && $0.openCalls == 0
            }
            if isLast { channel.close(promise: nil) }
        }
        return try await exchange(
            method, request, headers: headers, until: deadline, isLiftedByResponse: isLiftedByResponse,
            moreRequests: moreRequests, laterRequests: laterRequests, receive: receive
        )
    }

    @discardableResult
    private func exchange(
        _ method: Method, _ request: ByteBuffer, headers: [(name: String, value: String)],
        until deadline: ContinuousClock.Instant?, isLiftedByResponse: Bool = false,
        moreRequests: [ByteBuffer] = [], laterRequests: AsyncChannel<ByteBuffer>? = nil,
        receive: (ByteBuffer) async throws -> Void
    ) async throws -> [String] {
        var metadata: Metadata = ["user-agent": .string(userAgent)]
        // etcd's own name for `WithRequireLeader`.
        if method.needsLeader { metadata.addString("true", forKey: "hasleader") }
        for header in headers { metadata.addString(header.value, forKey: header.name) }
        var options = CallOptions.defaults
        options.maxRequestMessageBytes = Self.maxMessageBytes
        let descriptor = MethodDescriptor(
            fullyQualifiedService: method.service, method: method.name,
            type: method.staysOpen ? .bidirectionalStreaming : .serverStreaming)
        // grpc-swift drops the result of a stream that it cannot close cleanly, so the result does not pass through it.
        var result: Result<[String], any Error>?
        _ = try? await transport.withStream(descriptor: descriptor, options: options) { stream, _ in
            let timer = deadline.map {
                channel.eventLoop.schedule(at: $0) {
                    Task { await stream.outbound.finish(throwing: CancellationError()) }
                }
            }
            defer { timer?.cancel() }
            // The timer cannot end a stream whose write is blocked.
            let stall = deadline.map {
                channel.eventLoop.schedule(at: $0 + Self.stalledWriteTime) {
                    self.close(because: "the server has stopped reading")
                }
            }
            // If the server has ended the stream already, its status says more than the failed write.
            try? await stream.outbound.write(
                contentsOf: [.metadata(metadata)]
                    + ([request] + moreRequests).map { .message(.init($0.readableBytesView)) })
            if !method.staysOpen { await stream.outbound.finish() }
            stall?.cancel()
            let forwarding = laterRequests.map { requests in Task { await Self.forward(requests, to: stream.outbound) }
            }
            defer { forwarding?.cancel() }
            do {
                var deadline = deadline
                var parts = stream.inbound.makeAsyncIterator()
                while let part = try? await parts.next() {
                    if case .message(let bytes) = part {
                        if isLiftedByResponse, deadline.take() != nil { timer?.cancel() }
                        try await receive(bytes.withUnsafeBytes { ByteBuffer(bytes: $0) })
                    } else if case .status(let status, let trailers) = part {
                        return result = .success(try finish(status, trailers, deadline))
                    }
                }
                throw Task.isCancelled ? CallError.cancelled(.sent) : lost(.sent)
            } catch {
                result = .failure(error)
            }
        }
        guard let result else { throw Task.isCancelled ? CallError.cancelled(.unsent) : lost(.unsent) }
        return try result.get()
    }

    private static func forward(_ requests: AsyncChannel<ByteBuffer>, to stream: Transport.Outbound) async {
        for await request in requests { try? await stream.write(.message(.init(request.readableBytesView))) }
    }

    private func finish(_ status: Status, _ trailers: Metadata, _ deadline: ContinuousClock.Instant?) throws -> [String]
    {
        if status.code == .ok { return trailers[stringValues: Trailer.warning].map(percentDecoded) }
        // grpc-swift makes up this status for a stream that ends without one.
        if StreamFailure(status.message) == .closed {
            if let deadline, deadline - .now < .milliseconds(1) { throw CallError.deadlineExceeded(.sent) }
            throw lost(.sent)
        }
        var error = CallError(StatusCode(rawValue: status.code.rawValue) ?? .unknown, status.message) { name in
            trailers[stringValues: name].first { _ in true }.map(percentDecoded)
        }
        error.endpoint = endpoint
        throw error
    }

    private func lost(_ origin: CallError.Origin) -> CallError {
        CallError(
            .unavailable, "lost the connection to \((failure ?? ConnectError("closed")).at(endpoint))", origin: origin)
    }
}

/// What is known about one HTTP/2 connection. grpc-swift keeps these facts to itself.
final class ConnectionState: Sendable {
    struct Facts {
        var lastRead = ContinuousClock.now
        var openCalls = 0
        var startedCalls = 0
        /// If the server names no limit, as current etcd does, SwiftNIO keeps this one, and holds further streams back.
        var maxStreams = 100
        /// Whether new calls must use another connection.
        var isRetired = false
        /// Why the connection has failed.
        var failure: ConnectError?

        /// One stream stays free for the health check.
        var acceptsCalls: Bool { !isRetired && openCalls < max(1, maxStreams - 1) }
    }

    let facts = Mutex(Facts())
    /// True once the server's settings have arrived; false if the connection ended before.
    let readiness = OneShot<Bool>()

    /// The first reason stays.
    func fail(_ reason: ConnectError) {
        facts.withLock {
            $0.isRetired = true
            $0.failure = $0.failure ?? reason
        }
        readiness.resolve(false)
    }
}

/// Follows the HTTP/2 handler, and records the connection's events.
final class ConnectionObserver: ChannelInboundHandler {
    typealias InboundIn = HTTP2Frame

    private let state: ConnectionState
    private let usesTLS: Bool

    init(_ state: ConnectionState, usesTLS: Bool) {
        self.state = state
        self.usesTLS = usesTLS
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data).payload {
        case .settings(.settings(let settings)):
            if let limit = settings.last(where: { $0.parameter == .maxConcurrentStreams }) {
                state.facts.withLock { $0.maxStreams = limit.value }
            }
            state.readiness.resolve(true)
        case .goAway: state.facts.withLock { $0.isRetired = true }
        default: break
        }
        context.fireChannelRead(data)
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        state.facts.withLock { $0.lastRead = .now }
        context.fireChannelReadComplete()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if !(error is NIOHTTP2Errors.StreamError) {
            state.fail(error is any NIOHTTP2Error && state.readiness.value == nil ? closed : ConnectError(error))
        }
        context.fireErrorCaught(error)
    }

    func channelInactive(context: ChannelHandlerContext) {
        state.fail(closed)
        context.fireChannelInactive()
    }

    private var closed: ConnectError {
        guard state.readiness.value == nil else { return ConnectError("the server closed the connection") }
        let guess = usesTLS ? "a client certificate" : "TLS"
        return ConnectError(
            "the server closed the connection or does not speak gRPC; it may require \(guess), or not serve clients now"
        )
    }
}

/// Corrects the scheme of a request over TLS. grpc-swift says `http` on every connection that it has not made itself.
final class HTTPSSchemeHandler: ChannelOutboundHandler {
    typealias OutboundIn = HTTP2Frame.FramePayload
    typealias OutboundOut = HTTP2Frame.FramePayload

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard case .headers(var frame) = unwrapOutboundIn(data) else { return context.write(data, promise: promise) }
        frame.headers = .init(frame.headers.map { ($0.name, $0.name == ":scheme" ? "https" : $0.value) })
        context.write(wrapOutboundOut(.headers(frame)), promise: promise)
    }
}
