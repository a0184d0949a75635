// etcd's JSON gateway: the API as JSON over HTTP. A request becomes a call of the same method that gRPC clients use, so
// users, limits, plugins and metrics are the same.

import MoonraftAPIOptions
import MoonraftBase
import MoonraftCryptography
import MoonraftRPC
import MoonraftText

/// The gateway of one event loop.
final class Gateway {
    private let path: RequestPath
    private let routes: RouteTable
    private let jsonRoutes: [String: GatewayRoute]
    let directories: [PageDirectory]
    /// The name of the pages that use this gateway; nil if there are none.
    private let ownPages: String?

    /// - Parameter methods: those of `routes`.
    init(_ path: RequestPath, _ routes: RouteTable, _ methods: [Method], _ directories: [PageDirectory]) {
        self.path = path
        self.routes = routes
        self.directories = directories
        jsonRoutes = GatewayRoute.all(of: methods)
        ownPages = directories.first(where: \.usesGateway)?.name
    }

    /// - Parameter route: the path after `/v3/`.
    func serve(_ route: String, _ request: HTTPRequest, _ loop: ServerLoop, _ responder: HTTPResponder) {
        guard let route = jsonRoutes[route] else {
            return reject(RPCStatus(.notFound, "Not Found"), responder)
        }
        if route.method.isForOwnPages, !HTTPAccess.isOwnPage(request) {
            let message = "moonraft: only the \(ownPages ?? "pages") of this server may ask"
            return reject(RPCStatus(.permissionDenied, message), responder)
        }
        // Browsers send simple requests without a CORS preflight, and would hide only the response.
        guard path.context.options.http.mayCall(request) else {
            return reject(RPCStatus(.permissionDenied, HTTPAccess.foreignOrigin), responder)
        }
        if let ownPages, !path.context.options.http.maySendAuthorization(request) {
            let message =
                "moonraft: while the \(ownPages) is on, clients.cors must name an origin that sends Authorization"
            return reject(RPCStatus(.permissionDenied, message), responder)
        }
        if request.method == "GET", request.header("upgrade")?.lowercased() == "websocket" {
            return upgrade(route, request, loop, responder)
        }
        guard request.method == "POST" else {
            return reject(RPCStatus(.unimplemented, "Method Not Allowed"), responder)
        }
        let metadata = Self.metadata(request)
        if isCertificateMisleading(route, request, metadata) { return reject(.ignoredCertificate, responder) }
        let call = call(.http(responder), route, request, metadata, loop)
        call.serve(request.body, responder)
    }

    /// Serves a page under `/plugins` by its method. Web pages of other sites can neither change nor read anything
    /// here, so the client's certificate is accepted.
    func servePage(_ method: Method, _ request: HTTPRequest, _ loop: ServerLoop, _ responder: HTTPResponder) {
        let call = ServerCall.begin(
            method.id, routes, on: loop, transport: PluginPageCall(responder), metadata: Self.metadata(request),
            timeout: request.timeout, peer: request.peer, share: request.share)
        responder.onClose = { call?.cancel() }
        call?.receive(framed: [0, 0, 0, 0, 0], ends: true)
    }

    private func call(
        _ transport: GatewayCall.Transport, _ route: GatewayRoute, _ request: HTTPRequest,
        _ metadata: [(name: [UInt8], value: [UInt8])], _ loop: ServerLoop
    ) -> GatewayCall {
        // Without the request, whose body is no longer needed then.
        let timeout = request.timeout
        let share = request.share
        // A browser presents its certificate for any web page that triggers a request, so the certificate does not
        // identify the caller. The calls of the server's own pages are the exception; they need it only while there are no users.
        // A dry run must have the same caller as the write that follows it.
        let usesCertificate = route.method.isForOwnPages && route.method != .dryRun && !path.access.isAuthEnabled
        let peer = usesCertificate ? request.peer : request.peer.anonymous
        return GatewayCall(transport, route, path) { [routes] callTransport in
            ServerCall.begin(
                route.id, routes, on: loop, transport: callTransport, metadata: metadata,
                timeout: timeout,
                peer: peer, share: share)
        }
    }

    private func reject(_ status: RPCStatus, _ responder: HTTPResponder) {
        responder.respond(status.httpStatus, headers: GatewayCall.jsonHeaders, body: status.json)
    }

    /// As in etcd, the common name of a certificate does not authenticate a user here. A client that relies on it gets
    /// an explanation.
    private func isCertificateMisleading(
        _ route: GatewayRoute, _ request: HTTPRequest, _ metadata: [(name: [UInt8], value: [UInt8])]
    ) -> Bool {
        guard let name = request.peer.certificateName, !name.isEmpty, path.needsUser(route.method) else { return false }
        return metadata.isEmpty
    }

    /// The metadata of the call: the token, and headers that begin with `Grpc-Metadata-`.
    private static func metadata(_ request: HTTPRequest) -> [(name: [UInt8], value: [UInt8])] {
        var metadata: [(name: [UInt8], value: [UInt8])] = []
        for (name, value) in request.headers {
            // Most requests have neither, so the length decides first.
            if name.utf8.count == 13, name.lowercased() == "authorization" {
                metadata.append((Array("authorization".utf8), Array(value.utf8)))
            } else if name.utf8.count > 14, name.utf8.first.map({ $0 | 0x20 }) == UInt8(ascii: "g") {
                let name = name.lowercased()
                guard name.hasPrefix("grpc-metadata-") else { continue }
                metadata.append((Array(name.utf8.dropFirst(14)), Array(value.utf8)))
            }
        }
        return metadata
    }

    // MARK: WebSocket

    private func upgrade(
        _ route: GatewayRoute, _ request: HTTPRequest, _ loop: ServerLoop, _ responder: HTTPResponder
    ) {
        var metadata = Self.metadata(request)
        guard let key = request.header("sec-websocket-key"), request.header("sec-websocket-version") == "13" else {
            responder.respond(400, headers: [("Sec-WebSocket-Version", "13")])
            return
        }
        // RFC 6455, section 1.3.
        let accept = HashFunction.sha1.hash(Array((key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11").utf8))
        var headers = [("Sec-WebSocket-Accept", Base64.encode(accept.bytes))]
        if let token = request.header("sec-websocket-protocol").flatMap(WebSocket.authorization) {
            metadata.append((Array("authorization".utf8), Array(token.utf8)))
            headers.append(("Sec-WebSocket-Protocol", "Bearer"))
        }
        if isCertificateMisleading(route, request, metadata) { return reject(.ignoredCertificate, responder) }
        guard let webSocket = responder.upgrade(headers: headers) else {
            return reject(RPCStatus(.unimplemented, "moonraft: a WebSocket needs HTTP/1.1"), responder)
        }
        let call = call(.webSocket(webSocket), route, request, metadata, loop)
        call.serve(webSocket)
    }
}

extension RPCStatus {
    /// etcd's error message (server/embed/serve.go).
    fileprivate static let ignoredCertificate = RPCStatus(
        .invalidArgument,
        "CommonName of client sending a request against gateway will be ignored and not used as expected")
}
