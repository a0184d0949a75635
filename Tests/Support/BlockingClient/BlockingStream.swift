import DequeModule
import MoonraftBase
import MoonraftText
import NIOConcurrencyHelpers
import NIOCore
import NIOHPACK
import NIOHTTP2

/// An open call. It reads only while a thread waits in ``receive(timeout:)``, so otherwise the server stops sending when
/// the flow control window is full.
package final class BlockingStream: Sendable {
    package enum Received: Sendable {
        case message([UInt8])
        /// Every later call returns this again.
        case closed(RPCStatus, trailers: [(name: String, value: String)])
        case timedOut
    }

    private let inbox = Inbox()
    private let channel: EventLoopFuture<any Channel>

    init(_ multiplexer: NIOHTTP2Handler.StreamMultiplexer, _ headers: HPACKHeaders, _ failure: FailureRecorder) {
        channel = multiplexer.createStreamChannel { [inbox] channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.syncOptions?.setOption(.autoRead, value: false)
                try channel.pipeline.syncOperations.addHandler(Reader(inbox, failure))
            }
        }
        channel.whenFailure { [inbox] _ in inbox.add(.closed(failure.status, trailers: [])) }
        write(.headers(.init(headers: headers)))
    }

    package func receive(timeout: TimeAmount = .hours(24)) -> Received {
        if inbox.isEmpty { channel.whenSuccess { $0.read() } }
        return inbox.take(timeout: timeout)
    }

    /// Waits for the only message and the status.
    package func response() -> Result<UnaryResponse, RPCStatus> {
        var message: [UInt8]?
        while true {
            switch receive() {
            case .message(let bytes): message = bytes
            case .timedOut: continue
            case .closed(let status, let trailers):
                guard status.code == .ok else { return .failure(status) }
                return message.map { .success(UnaryResponse(message: $0, trailers: trailers)) }
                    ?? .failure(RPCStatus(.internal, "the server sent no message"))
            }
        }
    }

    package func send(_ message: [UInt8], isLast: Bool = false) {
        var frame = ByteBuffer(bytes: [0])
        frame.writeInteger(UInt32(message.count))
        frame.writeBytes(message)
        write(.data(.init(data: .byteBuffer(frame), endStream: isLast)))
    }

    package func closeSend() { write(.data(.init(data: .byteBuffer(ByteBuffer()), endStream: true))) }

    /// The call closes with Cancelled unless it has already ended.
    package func cancel() { end(RPCStatus(.cancelled, "context canceled")) }

    func end(_ status: RPCStatus) {
        inbox.add(.closed(status, trailers: []))
        channel.whenSuccess { $0.close(promise: nil) }
    }

    private func write(_ payload: HTTP2Frame.FramePayload) {
        channel.whenSuccess { $0.writeAndFlush(payload, promise: nil) }
    }
}

// Unchecked: `lock` guards `events`. Its value says whether there is something to receive.
private final class Inbox: @unchecked Sendable {
    private let lock = ConditionLock(value: false)
    private var events: Deque<BlockingStream.Received> = []

    var isEmpty: Bool { !lock.value }

    func add(_ event: BlockingStream.Received) {
        lock.lock()
        events.append(event)
        lock.unlock(withValue: true)
    }

    func take(timeout: TimeAmount) -> BlockingStream.Received {
        guard lock.lock(whenValue: true, timeoutSeconds: Double(timeout.nanoseconds) / 1e9) else { return .timedOut }
        defer { lock.unlock(withValue: !events.isEmpty) }
        return if case .closed = events[0] { events[0] } else { events.removeFirst() }
    }
}

/// Cuts the data of a stream into messages.
private final class Reader: ChannelInboundHandler {
    typealias InboundIn = HTTP2Frame.FramePayload

    private let inbox: Inbox
    private let failure: FailureRecorder
    private var buffer = ByteBuffer()

    init(_ inbox: Inbox, _ failure: FailureRecorder) {
        self.inbox = inbox
        self.failure = failure
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .data(let frame):
            guard case .byteBuffer(let bytes) = frame.data else { return }
            buffer.writeImmutableBuffer(bytes)
            while let length = buffer.getInteger(at: buffer.readerIndex + 1, as: UInt32.self),
                let message = buffer.readBytes(length: 5 + Int(length))
            {
                inbox.add(.message(Array(message.dropFirst(5))))
            }
            buffer.discardReadBytes()
        case .headers(let frame):
            guard let code = frame.headers.first(name: "grpc-status").flatMap({ RPCCode(rawValue: .init($0) ?? 2) })
            else { return }
            let text = Percent.decode(Array((frame.headers.first(name: "grpc-message") ?? "").utf8))
            let trailers = frame.headers.map { (name: $0.name, value: $0.value) }
                .filter { ![":status", "content-type", "grpc-status", "grpc-message"].contains($0.name) }
            inbox.add(.closed(RPCStatus(code, text), trailers: trailers))
        default: break
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) { if inbox.isEmpty { context.read() } }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        let isCancelled = (error as? NIOHTTP2Errors.StreamClosed)?.errorCode == .cancel
        inbox.add(.closed(isCancelled ? RPCStatus(.cancelled, "\(error)") : failure.status, trailers: []))
    }

    func channelInactive(context: ChannelHandlerContext) {
        inbox.add(.closed(failure.status, trailers: []))
    }
}
