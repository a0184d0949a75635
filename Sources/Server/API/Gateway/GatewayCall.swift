// One call of a client that speaks JSON.

import KVCodec
import ProtoJSON
import RPC
import Text

/// Translates between a client's JSON and the messages of its call. Confined to its event loop.
final class GatewayCall: CallCarrier {
    enum Transport {
        case http(HTTPResponder)
        case webSocket(WebSocket)
    }

    static let jsonHeaders = [("Content-Type", "application/json")]
    private static let replyHeaders = jsonHeaders + [("Grpc-Metadata-Content-Type", "application/grpc")]

    private let transport: Transport
    private let route: GatewayRoute
    private let path: RequestPath
    private let begin: (GatewayCall) -> ServerCall?
    /// The text of the answer so far. For a stream it is shared by all calls of the loop, and holds one line.
    private let text: TextBuffer
    private var reply: [UInt8] = []
    private var call: ServerCall?
    private var hasBegun = false
    private var hasSent = false
    private var hasEnded = false

    /// - Parameter begin: begins the call. It may return nil.
    init(
        _ transport: Transport, _ route: GatewayRoute, _ text: TextBuffer, _ path: RequestPath,
        begin: @escaping (GatewayCall) -> ServerCall?
    ) {
        self.transport = transport
        self.route = route
        self.text = text
        self.path = path
        self.begin = begin
    }

    // MARK: The request

    /// Serves a request whose whole body has arrived.
    func serve(_ body: [UInt8], _ responder: HTTPResponder) {
        // Without the client, these would wait for ever.
        responder.endsWithInput = route.method.waitsForOthers || route.method == .watch || route.method == .observe
        responder.onClose = { [self] in cancel() }
        responder.onDrain = { [self] in call?.drain() }
        responder.onWritable = { [self] in call?.carrierIsWritable() }
        receive(body, isWhole: true)
    }

    func serve(_ webSocket: WebSocket) {
        webSocket.onMessage = { [self] in receive($0, isWhole: false) }
        webSocket.onClose = { [self] in cancel() }
        webSocket.onDrain = { [self] in
            // Without a call nothing would end the connection.
            if let call { call.drain() } else { webSocket.close(.goingAway) }
        }
        webSocket.onWritable = { [self] in call?.carrierIsWritable() }
    }

    /// - Parameter isWhole: whether the request ends with these bytes.
    private func receive(_ bytes: [UInt8], isWhole: Bool) {
        if hasEnded || (hasBegun && route.method.flow != .bidirectional) { return }
        bytes.withUnsafeBytes { body in
            let cost = path.requiresLogin ? DecodingCost(json: body) : .low
            if cost == .low { return translate(body, isWhole: isWhole) }
            start()
            guard let call else { return }
            if isWhole || route.method.flow != .bidirectional {
                guard call.reserve(body.count) else { return call.finish(.strangerLimit) }
                path.screen(call, body, cost) { [self] in translate($0, isWhole: isWhole) }
            } else if path.screenAtOnce(call, cost) {
                // Later messages of a WebSocket must not overtake this one, so it cannot wait.
                translate(body, isWhole: false)
            }
        }
    }

    private func translate(_ body: UnsafeRawBufferPointer, isWhole: Bool) {
        do {
            try read(body, isWhole: isWhole)
        } catch {
            let call = call
            end(RPCStatus(.invalidArgument, error.text), [])
            call?.cancel()
        }
    }

    /// All messages of a body are served in one turn, so a stranger may send only a few.
    private static let maxStrangerMessages = 32

    private func read(_ body: UnsafeRawBufferPointer, isWhole: Bool) throws(JSONProblem) {
        var reader = MessageReader(body)
        guard route.method.flow == .bidirectional else {
            // As in etcd, an empty body is an empty message, and only the first message counts.
            return take(try reader.next(route.request, prefix: 5) ?? [0, 0, 0, 0, 0], ends: true)
        }
        var count = 0
        while let message = try reader.next(route.request, prefix: 5) {
            take(message, ends: false)
            guard let call, call.isOpen else { return }
            count += 1
            if count == Self.maxStrangerMessages, !call.proveIdentity() { return call.finish(.strangerLimit) }
        }
        guard isWhole else { return }
        start()
        call?.endCarriedRequest()
    }

    private func start() {
        if hasBegun { return }
        hasBegun = true
        call = begin(self)
    }

    private func take(_ message: consuming [UInt8], ends: Bool) {
        start()
        call?.receive(framed: message, ends: ends)
    }

    private func cancel() {
        hasEnded = true
        call?.cancel()
        call = nil
    }

    // MARK: The answer

    var isWritable: Bool {
        switch transport {
        // The one reply of a call does not wait for itself.
        case .http(let responder): !route.isStream || responder.isWritable
        case .webSocket(let webSocket): !route.isStream || webSocket.isWritable
        }
    }

    func send(_ message: UnsafeRawBufferPointer) {
        if hasEnded { return }
        text.clear(keeping: Self.keptTextBytes)
        if route.isStream { text.add("{\"result\":") }
        do throws(DecodeError) {
            try MessageWriter().write(message, route.reply, to: text)
        } catch {
            return end(RPCStatus(.internal, "moonraft: a reply cannot be decoded: \(error.text)"), [])
        }
        guard route.isStream else {
            reply = text.copy
            return
        }
        text.add(byte: UInt8(ascii: "}"))
        sendLine()
    }

    /// Memory that is kept for the next text.
    private static let keptTextBytes = 256 << 10

    private func sendLine() {
        switch transport {
        case .http(let responder):
            if !hasSent { responder.begin(200, headers: Self.jsonHeaders) }
            text.add(byte: UInt8(ascii: "\n"))
            responder.write(text.copy)
        case .webSocket(let webSocket): webSocket.send(text: text.copy)
        }
        hasSent = true
    }

    func finish(_ status: RPCStatus, trailers: [(String, String)]) {
        call = nil
        end(status, trailers)
    }

    private func end(_ status: RPCStatus, _ trailers: [(String, String)]) {
        if hasEnded { return }
        hasEnded = true
        call = nil
        if status.code != .ok {
            text.clear(keeping: Self.keptTextBytes)
            if route.isStream { status.writeStreamJSON(to: text) } else { status.writeJSON(to: text) }
        }
        switch transport {
        case .http(let responder):
            (responder.onClose, responder.onDrain, responder.onWritable) = (nil, nil, nil)
            if hasSent {
                if status.code != .ok { sendLine() }
                return responder.end()
            }
            var headers = status.code == .ok && !route.isStream ? Self.replyHeaders : Self.jsonHeaders
            if !trailers.isEmpty { headers += trailers.map { ("Grpc-Trailer-\($0)", $1) } }
            responder.respond(status.httpStatus, headers: headers, body: status.code == .ok ? reply : text.copy)
        case .webSocket(let webSocket):
            if status.code != .ok {
                sendLine()
            } else if !route.isStream {
                webSocket.send(text: reply)
            }
            webSocket.close()
        }
    }
}
