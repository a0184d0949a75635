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
    /// Charges input to the stranger that has opened the WebSocket. Returns false if it has no room.
    private var reserve: ((_ bytes: Int) -> Bool)?
    private var isPongUnsent = false
    /// The payload of the newest ping that arrived while a pong was unsent.
    private var unansweredPing: [UInt8]?
    private(set) var isClosing = false
    private(set) var lastReadAt: NIODeadline
    private var pingSentAt: NIODeadline?
    private var closingSince: NIODeadline?

    init(_ input: HTTP1InputGuard, _ loop: ServerLoop, reserve: ((Int) -> Bool)?) {
        self.reserve = reserve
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
        if !isClosing { input?.write(frame(opcode, payload)) }
    }

    /// Only one pong waits for the socket. Of the pings that arrive meanwhile, the newest is answered (RFC 6455, section
    /// 5.5.3).
    private func answer(ping payload: [UInt8]) {
        if isClosing { return }
        if isPongUnsent { return unansweredPing = payload }
        isPongUnsent = true
        input?.write(payload.withUnsafeBytes { frame(.pong, $0) }) { [self] in
            isPongUnsent = false
            if let next = unansweredPing.take() { answer(ping: next) }
        }
    }

    private func frame(_ opcode: WebSocketFrames.Opcode, _ payload: UnsafeRawBufferPointer) -> ByteBuffer {
        let head = WebSocketFrames.head(opcode, payload.count)
        var bytes = ByteBuffer()
        bytes.reserveCapacity(head.count + payload.count)
        bytes.writeBytes(head)
        bytes.writeBytes(payload)
        loop.statistics.bytesOut &+= UInt64(bytes.readableBytes)
        return bytes
    }

    func receive(_ bytes: ByteBuffer) {
        loop.now = .now()
        lastReadAt = loop.now
        pingSentAt = nil
        if isClosing { return }
        loop.statistics.bytesIn &+= UInt64(bytes.readableBytes)
        do throws(WebSocketFrames.Problem) {
            if reserve?(bytes.readableBytes) == false {
                throw .init(code: 1013, text: RPCStatus.strangerLimit.message)
            }
            try frames.receive(bytes.readableBytesView) { event in
                switch event {
                case .message(let message): onMessage?(message)
                case .ping(let payload): answer(ping: payload)
                case .pong: break
                case .close: end()
                }
            }
            charge(frames.heldBytes)
            if loop.exceedsPartialBytes(own: charged) {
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
        reserve = nil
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

extension WebSocket {
    /// A browser cannot set headers on a WebSocket, so its token comes as a list of protocols: "Bearer, TOKEN".
    ///
    /// - Returns: the same as a value for `Authorization`; nil if the list has no token.
    package static func authorization(protocols: String) -> String? {
        let names = protocols.split(separator: ",").map { $0.filter { $0 != " " } }
        return names.count == 2 && names[0] == "Bearer" ? "Bearer \(names[1])" : nil
    }
}
