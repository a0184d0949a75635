import NIOCore

/// A WebSocket on the connection of an HTTP/1.1 request that asked for one. Only its loop may use it.
package final class WebSocket {
    /// Gets each message of the client.
    package var onMessage: (([UInt8]) -> Void)?
    package var onWritable: (() -> Void)?
    /// The server drains; end the exchange soon.
    package var onDrain: (() -> Void)?
    /// Called once when the connection has ended, unless ``close(_:_:)`` was called before.
    package var onClose: (() -> Void)?

    private let loop: ServerLoop
    private weak var input: HTTP1InputGuard?
    private var frames: WebSocketFrames
    private var charged = 0
    private(set) var isClosing = false
    private(set) var lastReadAt: NIODeadline
    private var pingSentAt: NIODeadline?
    private var closingSince: NIODeadline?

    init(_ input: HTTP1InputGuard, _ loop: ServerLoop) {
        self.input = input
        self.loop = loop
        frames = WebSocketFrames(maximumMessageBytes: loop.configuration.maxHTTPBodyBytes)
        lastReadAt = loop.now
    }

    package var isWritable: Bool { input?.isWritable ?? false }

    package func send(text: UnsafeRawBufferPointer) { send(.text, text) }

    /// Ends the exchange. The client's answer is not waited for longer than `lingerTimeout`.
    package func close(_ code: UInt16 = 1000, _ text: String = "") {
        if isClosing { return }
        WebSocketFrames.closing(code, text).withUnsafeBytes { send(.close, $0) }
        isClosing = true
        closingSince = .now()
        onClose = nil
        input?.closeOutput()
    }

    private func send(_ opcode: WebSocketFrames.Opcode, _ payload: UnsafeRawBufferPointer) {
        if isClosing { return }
        let head = WebSocketFrames.head(opcode, payload.count)
        var bytes = ByteBuffer()
        bytes.reserveCapacity(head.count + payload.count)
        bytes.writeBytes(head)
        bytes.writeBytes(payload)
        loop.statistics.bytesOut &+= UInt64(bytes.readableBytes)
        input?.write(bytes)
    }

    func receive(_ bytes: ByteBuffer) {
        loop.now = .now()
        lastReadAt = loop.now
        pingSentAt = nil
        if isClosing { return }
        loop.statistics.bytesIn &+= UInt64(bytes.readableBytes)
        do throws(WebSocketFrames.Problem) {
            try frames.receive(bytes.readableBytesView) { event in
                switch event {
                case .message(let message): onMessage?(message)
                case .ping(let payload): payload.withUnsafeBytes { send(.pong, $0) }
                case .pong: break
                case .close: end()
                }
            }
            charge(frames.heldBytes)
            if loop.partialBytes > loop.configuration.maxPartialBytesPerLoop {
                throw .init(code: 1013, text: "too many bytes of incomplete messages")
            }
        } catch {
            end(error.code, error.text)
        }
    }

    private func end(_ code: UInt16 = 1000, _ text: String = "") {
        let onClose = onClose
        close(code, text)
        onClose?()
    }

    private func charge(_ bytes: Int) {
        loop.partialBytes += bytes - charged
        charged = bytes
    }

    /// The connection has ended.
    func closed() {
        charge(0)
        isClosing = true
        let onClose = onClose
        (self.onClose, onMessage, onWritable, onDrain) = (nil, nil, nil, nil)
        onClose?()
    }

    /// Pings a client that is silent, as on HTTP/2.
    ///
    /// - Returns: whether the connection must be closed.
    func sweep(now: NIODeadline) -> Bool {
        let limits = loop.configuration
        if let closingSince { return closingSince + limits.lingerTimeout <= now }
        if let pingSentAt { return pingSentAt + limits.keepaliveTimeout <= now }
        if lastReadAt + limits.keepaliveInterval <= now {
            pingSentAt = now
            send(.ping, UnsafeRawBufferPointer(start: nil, count: 0))
        }
        return false
    }
}
