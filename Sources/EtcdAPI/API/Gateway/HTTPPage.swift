// The paths of the client port. Access rules and the router both work from this value, so they cannot disagree about
// what a path means.

import MoonraftBase
import MoonraftRPC
import SwiftProtobuf

/// Web pages of a module, below `/NAME/` on the client port. They are served without authentication.
package struct PageDirectory: Sendable {
    /// Runs on an event loop. The file is nil for `/NAME`.
    package typealias Serve = @Sendable (_ file: String?, HTTPRequest, HTTPResponder) -> Void

    let name: String
    let usesGateway: Bool
    let serve: Serve

    /// - Parameter usesGateway: whether its scripts call the JSON gateway. A proxy may then add tokens to the requests of
    ///   browsers, so the gateway accepts tokens only from the sites that `clients.cors` names.
    package init(_ name: String, usesGateway: Bool, serve: @escaping Serve) {
        self.name = name
        self.usesGateway = usesGateway
        self.serve = serve
    }
}

/// What an HTTP request asks for.
enum HTTPPage: Equatable {
    /// A method of the JSON gateway, by its path after `/v3/`.
    case gateway(route: String)
    case health, version, metrics
    /// All checks of the probe, or only one.
    case livez(check: String?), readyz(check: String?)
    case plugins, pluginReload
    /// A file in the directory of a module; nil for that directory without the trailing slash.
    case added(directory: String, file: String?)
    case v2
    case unknown

    /// Empty segments of the path do not count. Dot segments and percent-encoded bytes are not resolved, so a path with
    /// them names no page.
    init(_ request: HTTPRequest, directories: [PageDirectory]) {
        // Most requests go to the gateway, and need no splitting.
        if let route = request.path(after: "/v3/") {
            self = .gateway(route: route)
            return
        }
        let segments = request.path.split(separator: "/")
        let rest = segments.dropFirst().joined(separator: "/")
        switch (segments.first ?? "", rest) {
        case ("v3", _), ("v3beta", _): self = .gateway(route: rest)
        case ("health", ""): self = .health
        case ("version", ""): self = .version
        case ("metrics", ""): self = .metrics
        case ("livez", _): self = .livez(check: rest.isEmpty ? nil : rest)
        case ("readyz", _): self = .readyz(check: rest.isEmpty ? nil : rest)
        case ("plugins", ""): self = .plugins
        case ("plugins", "reload"): self = .pluginReload
        case ("v2", _): self = .v2
        case (let name, _) where directories.contains { $0.name == name }:
            self = .added(directory: String(name), file: rest.isEmpty && !request.path.hasSuffix("/") ? nil : rest)
        default: self = .unknown
        }
    }

    var isGateway: Bool { if case .gateway = self { true } else { false } }

    /// Whether cross-origin requests may be allowed. Pages of other sites must not manage this member.
    var allowsOtherOrigins: Bool {
        switch self {
        case .plugins, .pluginReload, .added: false
        case .gateway, .health, .version, .metrics, .livez, .readyz, .v2, .unknown: true
        }
    }

    /// Whether the monitoring listeners serve it.
    var isForMonitoring: Bool {
        switch self {
        case .health, .metrics, .livez, .readyz: true
        case .gateway, .version, .plugins, .pluginReload, .added, .v2, .unknown: false
        }
    }
}

// `GET /plugins` and `POST /plugins/reload`. Each becomes a call of the Plugins service, which checks the caller.

/// Sends the JSON text that a call returns as the body of an HTTP response. Confined to its event loop.
final class PluginPageCall: CallTransport {
    private let responder: HTTPResponder
    private var body: [UInt8] = []

    init(_ responder: HTTPResponder) { self.responder = responder }

    var isWritable: Bool { true }

    func send(_ message: UnsafeRawBufferPointer) {
        let text: Google_Protobuf_StringValue? = try? decodeMessage(message)
        body = Array((text?.value ?? "").utf8)
    }

    func finish(_ status: RPCStatus, trailers: [(String, String)]) {
        responder.onClose = nil
        if status.code == .ok { return responder.respond(200, headers: GatewayCall.jsonHeaders, body: body) }
        responder.respond(
            status.httpStatus,
            headers: [("Content-Type", "text/plain; charset=utf-8"), ("X-Content-Type-Options", "nosniff")],
            body: Array("\(status.message)\n".utf8))
    }
}
