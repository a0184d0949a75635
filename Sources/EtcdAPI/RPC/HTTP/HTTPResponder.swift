import NIOCore
import NIOHTTP1

/// The destination of a response: an HTTP/1 connection or an HTTP/2 stream.
protocol HTTPResponseWriter: AnyObject {
    var isWritable: Bool { get }
    /// Charges a body to the client. Returns false if an unauthenticated client has no room for it.
    func reserve(_ bytes: Int) -> Bool
    func send(_ head: HTTPResponseHead)
    func send(_ bytes: ByteBuffer)
    func flush()
    func finish(keepsAlive: Bool)
    /// Upgrades the connection to a WebSocket. Nil if that is not possible.
    func upgrade(_ headers: [(String, String)]) -> WebSocket?
}

/// Responds to one HTTP request.
///
/// Unchecked: its event loop is the owner. Other threads may hold a reference.
///
/// Call `respond` once, or call `begin`, then `write` any number of times, then `end`. If the connection is gone, the
/// methods do nothing.
package final class HTTPResponder: @unchecked Sendable {
    private enum State {
        case waiting
        case streaming
        case ended
    }

    package let loop: ServerLoop
    /// Headers that every response gets.
    package var commonHeaders: [(String, String)] = []
    /// Called once if the connection closes before the response has ended.
    package var onClose: (() -> Void)?
    /// Called if the server drains before the response has ended.
    package var onDrain: (() -> Void)?
    /// Called when `isWritable` becomes true again.
    package var onWritable: (() -> Void)?
    /// Called if the client closes its side meanwhile. It may have gone, or still wait for the response.
    package var onInputEnd: (() -> Void)?
    /// Whether a half-close by the client cancels the response. Otherwise the response is still sent.
    package var endsWithInput = false
    /// Nil once the response has ended or the connection is gone. The connection refers to its responder until then.
    private var connection: (any HTTPResponseWriter)?
    private let isHead: Bool
    private let keepsAlive: Bool
    private let version: HTTPVersion
    private var state = State.waiting

    init(
        _ connection: any HTTPResponseWriter, loop: ServerLoop, isHead: Bool, keepsAlive: Bool,
        version: HTTPVersion
    ) {
        self.connection = connection
        self.loop = loop
        self.isHead = isHead
        self.keepsAlive = keepsAlive
        self.version = version
    }

    /// Whether anything can still be sent.
    package var isOpen: Bool { connection != nil && state != .ended }

    /// False while the channel is not writable. Wait for `onWritable` before the next `write`.
    package var isWritable: Bool { connection?.isWritable ?? false }

    /// Sends a complete response with `Content-Length`.
    package func respond(
        _ status: Int, headers: [(String, String)] = [], body: [UInt8] = []
    ) {
        loop.assertOwner()
        guard state == .waiting, let connection else { return }
        if !body.isEmpty, !connection.reserve(body.count) { return respond(429) }
        finishState()
        var head = makeHead(status, headers)
        head.headers.replaceOrAdd(name: "content-length", value: String(body.count))
        connection.send(head)
        if !isHead, !body.isEmpty { connection.send(ByteBuffer(bytes: body)) }
        connection.finish(keepsAlive: keepsAlive)
    }

    /// Begins a response of unknown length (chunked, or until close for HTTP/1.0).
    package func begin(_ status: Int, headers: [(String, String)] = []) {
        loop.assertOwner()
        guard state == .waiting, let connection else { return }
        state = .streaming
        connection.send(makeHead(status, headers))
        connection.flush()
    }

    package func write(_ bytes: [UInt8]) {
        loop.assertOwner()
        guard state == .streaming, let connection, !bytes.isEmpty, !isHead else { return }
        connection.send(ByteBuffer(bytes: bytes))
        connection.flush()
    }

    package func end() {
        loop.assertOwner()
        guard state == .streaming, let connection else { return }
        finishState()
        connection.finish(keepsAlive: keepsAlive && version.minor >= 1)
    }

    /// Accepts a WebSocket upgrade. Returns nil and sends nothing if the connection cannot be upgraded.
    package func upgrade(headers: [(String, String)]) -> WebSocket? {
        guard state == .waiting, let webSocket = connection?.upgrade(headers) else { return nil }
        finishState()
        return webSocket
    }

    private func finishState() {
        state = .ended
        connection = nil
    }

    func connectionClosed() {
        connection = nil
        guard state != .ended else { return }
        state = .ended
        onClose?()
        onClose = nil
        onWritable = nil
        onInputEnd = nil
        onDrain = nil
    }

    private func makeHead(_ status: Int, _ headers: [(String, String)]) -> HTTPResponseHead {
        var fields = HTTPHeaders()
        for (name, value) in headers {
            // NIO's encoder closes the connection if a header contains a line break.
            fields.add(name: name, value: value)
        }
        for (name, value) in commonHeaders { fields.add(name: name, value: value) }
        if !keepsAlive { fields.replaceOrAdd(name: "connection", value: "close") }
        return HTTPResponseHead(
            version: version, status: HTTPResponseStatus(statusCode: status), headers: fields)
    }
}

/// A whole HTTP request.
package struct HTTPRequest {
    /// `GET`, `POST`, …
    package let method: String
    /// Path and query as sent, for example `/health?serializable=true`.
    package let uri: String
    /// In the order of the request. Compare names case-insensitively.
    package let headers: [(name: String, value: String)]
    package let body: [UInt8]
    package let peer: PeerAddress
    /// Whether the connection is encrypted.
    package let isSecure: Bool
    /// The share of the connection.
    package let share: ClientShare

    /// The first header of that name.
    package func header(_ name: String) -> String? {
        headers.first { $0.name.utf8.count == name.utf8.count && $0.name.lowercased() == name.lowercased() }?.value
    }

    /// The timeout of a call, in gRPC's format. Nil if it is missing or malformed.
    package var timeout: TimeAmount? {
        header("grpc-timeout").flatMap { text in
            Array(text.utf8).withUnsafeBytes { RequestHead.parseTimeout($0) }
        }
    }

    /// The part before `?`.
    package var path: Substring { uri[..<(uri.utf8.firstIndex(of: UInt8(ascii: "?")) ?? uri.endIndex)] }

    /// The rest of the path after `prefix`; nil if the path does not begin with it.
    package func path(after prefix: String) -> String? {
        guard path.utf8.starts(with: prefix.utf8) else { return nil }
        return String(decoding: path.utf8.dropFirst(prefix.utf8.count), as: UTF8.self)
    }

    /// The part after `?`. Empty if there is none.
    package var query: Substring {
        guard let mark = uri.utf8.firstIndex(of: UInt8(ascii: "?")) else { return "" }
        return uri[uri.utf8.index(after: mark)...]
    }
}

/// Responds to one HTTP request on the connection's loop, immediately or later.
package typealias HTTPRequestHandler = (HTTPRequest, ServerLoop, HTTPResponder) -> Void
