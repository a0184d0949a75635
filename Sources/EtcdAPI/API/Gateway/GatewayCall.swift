// One call of a JSON client.

import MoonraftBase
import MoonraftRPC
import MoonraftText
import NIOHTTP1

/// Translates between a client's JSON and the messages of its call. Confined to its event loop.
final class GatewayCall: CallTransport {
    enum Transport {
        case http(HTTPResponder)
        case webSocket(WebSocket)
    }

    static let jsonHeaders = [("Content-Type", "application/json")]
    /// Without this header, nginx holds events back until its buffer is full.
    private static let streamHeaders = jsonHeaders + [("X-Accel-Buffering", "no")]
    private static let responseHeaders = jsonHeaders + [("Grpc-Metadata-Content-Type", "application/grpc")]
    private static let resultPrefix = Array(#"{"result":"#.utf8)

    private let transport: Transport
    private let route: GatewayRoute
    private let path: RequestPath
    private let begin: (GatewayCall) -> ServerCall?
    /// The response of a unary call, until the call ends.
    private var response: [UInt8] = []
    /// Set while a response arrives in parts.
    private var parts: PartialJSON?
    private var call: ServerCall?
    private var hasBegun = false
    private var hasSent = false
    private var hasEnded = false

    /// - Parameter begin: begins the call. It may return nil.
    init(
        _ transport: Transport, _ route: GatewayRoute, _ path: RequestPath,
        begin: @escaping (GatewayCall) -> ServerCall?
    ) {
        self.transport = transport
        self.route = route
        self.path = path
        self.begin = begin
    }

    // MARK: The request

    /// Serves a request whose whole body has arrived.
    func serve(_ body: [UInt8], _ responder: HTTPResponder) {
        // Without the client, these would wait forever.
        responder.endsWithInput = route.method.waitsForOthers || route.method == .watch || route.method == .observe
        responder.onClose = { [self] in cancel() }
        responder.onInputEnd = { [self] in inputEnded() }
        responder.onDrain = { [self] in call?.drain() }
        responder.onWritable = { [self] in call?.transportIsWritable() }
        receive(body, isWhole: true)
    }

    func serve(_ webSocket: WebSocket) {
        webSocket.onMessage = { [self] in receive($0, isWhole: false) }
        webSocket.onClose = { [self] in cancel() }
        webSocket.onDrain = { [self] in
            // Without a call nothing would end the connection.
            if let call { call.drain() } else { webSocket.close(.goingAway) }
        }
        webSocket.onWritable = { [self] in call?.transportIsWritable() }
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
                guard call.reserve(body.count) else { return call.finish(.unauthenticatedLimit) }
                Admission(Request(call, path), route.method, [.decodingCost], cost: cost).run(body) {
                    [self] request, rejection, body in
                    if let rejection { request.reject(rejection) } else { translate(body, isWhole: isWhole) }
                }
            } else if let rejection = path.screeningRejection(call, cost) {
                // Later messages of a WebSocket must not overtake this one, so it cannot wait.
                path.rejectUndecoded(call, rejection)
            } else {
                translate(body, isWhole: false)
            }
        }
    }

    private func translate(_ body: UnsafeRawBufferPointer, isWhole: Bool) {
        do {
            try read(body, isWhole: isWhole)
        } catch {
            let call = call
            end(error, [])
            call?.cancel()
        }
    }

    /// All messages of a body are served in one turn, so an unauthenticated client may send only a few.
    private static let maxUnauthenticatedMessages = 32

    private func read(_ body: UnsafeRawBufferPointer, isWhole: Bool) throws(RPCStatus) {
        var reader = JSONRequestReader(body, route.request)
        guard route.method.flow == .bidirectional else {
            // As in etcd, an empty body is an empty message, and only the first message is used.
            return take(try reader.next() ?? [], ends: true)
        }
        var count = 0
        while let message = try reader.next() {
            take(message, ends: false)
            guard let call, call.isOpen else { return }
            count += 1
            if count == Self.maxUnauthenticatedMessages, !call.proveIdentity() {
                return call.finish(.unauthenticatedLimit)
            }
        }
        guard isWhole else { return }
        start()
        call?.endGatewayRequest()
    }

    private func start() {
        if hasBegun { return }
        hasBegun = true
        call = begin(self)
    }

    private func take(_ message: [UInt8], ends: Bool) {
        start()
        call?.receive(framed: [0, 0, 0, 0, 0] + message, ends: ends)
    }

    /// A client that has gone looks like one that has half-closed. But a half-close follows the request at once.
    private func inputEnded() {
        if let call, Instant.now - Instant(call.arrivedAt) > Duration.milliseconds(50) { call.abandonWrite() }
    }

    private func cancel() {
        hasEnded = true
        call?.cancel()
        call = nil
    }

    // MARK: The response

    var isWritable: Bool {
        switch transport {
        // Flow control does not apply to a response that is sent as a whole.
        case .http(let responder): !(route.isStream || hasSent) || responder.isWritable
        case .webSocket(let webSocket): !(route.isStream || hasSent) || webSocket.isWritable
        }
    }

    func send(_ message: UnsafeRawBufferPointer) {
        if hasEnded { return }
        do {
            let json = try route.json(ofResponse: message)
            if route.isStream { send(json: Self.resultPrefix + json + "}".utf8) } else { response = json }
        } catch {
            end(RPCStatus(.internal, "moonraft: a response cannot be decoded: \(error)"), [])
        }
    }

    func send(part: UnsafeRawBufferPointer, isLast: Bool) {
        if hasEnded { return }
        var json = parts == nil && route.isStream ? Self.resultPrefix : []
        var converter = parts ?? PartialJSON(route.method == .watch ? .watch : route.method == .txn ? .txn : .range)
        do {
            json += try converter.convert(part)
        } catch {
            return end(RPCStatus(.internal, "moonraft: a response cannot be decoded: \(error)"), [])
        }
        if isLast { json += converter.finish() + (route.isStream ? "}" : "").utf8 }
        parts = isLast ? nil : converter
        send(json: json, isLast: isLast)
    }

    /// - Parameter isLast: whether a message ends with these bytes.
    private func send(json: [UInt8], isLast: Bool = true) {
        switch transport {
        case .http(let responder):
            if !hasSent { responder.begin(200, headers: route.isStream ? Self.streamHeaders : Self.responseHeaders) }
            responder.write(isLast && route.isStream ? json + "\n".utf8 : json)
        case .webSocket(let webSocket): webSocket.send(text: json, isLast: isLast)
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
        let error = status.code == .ok ? nil : route.isStream ? status.streamJSON : status.json
        switch transport {
        case .http(let responder):
            responder.onClose = nil
            responder.onInputEnd = nil
            responder.onDrain = nil
            responder.onWritable = nil
            if hasSent {
                // After an error, a response in parts stays incomplete, so no client can take it for a result.
                if let error { send(json: error) }
                return responder.end()
            }
            var headers = status.code == .ok && !route.isStream ? Self.responseHeaders : Self.jsonHeaders
            if !trailers.isEmpty { headers += trailers.map { ("Grpc-Trailer-\($0)", $1) } }
            responder.respond(status.httpStatus, headers: headers, body: error ?? response)
        case .webSocket(let webSocket):
            if parts != nil { return webSocket.close(.goingAway) }
            if let error {
                send(json: error)
            } else if !route.isStream, !hasSent {
                webSocket.send(text: response)
            }
            webSocket.close()
        }
    }
}

// Errors in the form of etcd's JSON gateway.

extension RPCStatus {
    /// The HTTP status for this code.
    var httpStatus: Int {
        switch code {
        case .ok: 200
        case .cancelled: 499
        case .invalidArgument, .failedPrecondition, .outOfRange: 400
        case .deadlineExceeded: 504
        case .notFound: 404
        case .alreadyExists, .aborted: 409
        case .permissionDenied: 403
        case .unauthenticated: 401
        case .resourceExhausted: 429
        case .unimplemented: 501
        case .unavailable: 503
        case .unknown, .internal, .dataLoss: 500
        }
    }

    /// Clients of etcd 3.5 read `error`, later ones `message`. Some compare the text, in the order of 3.4.
    var json: [UInt8] {
        let text = message.quotedForJSON
        return Array(#"{"error":\#(text),"message":\#(text),"code":\#(code.rawValue)}"#.utf8)
    }

    /// The error that ends a stream: the fields of 3.5 and of later versions in one object.
    var streamJSON: [UInt8] {
        let codes = #""grpc_code":\#(code.rawValue),"http_code":\#(httpStatus),"code":\#(code.rawValue)"#
        let phrase = HTTPResponseStatus(statusCode: httpStatus).reasonPhrase.quotedForJSON
        return Array(#"{"error":{\#(codes),"message":\#(message.quotedForJSON),"http_status":\#(phrase)}}"#.utf8)
    }
}
