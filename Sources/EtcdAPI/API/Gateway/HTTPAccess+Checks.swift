// CORS and host checks. They apply to all paths of the client port, as in etcd (server/embed/serve.go,
// accessController).

import MoonraftAPIOptions
import MoonraftRPC
import NIOCore

extension HTTPAccess {
    private static let corsHeaders = [
        ("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE"),
        ("Access-Control-Allow-Headers", "accept, content-type, authorization"),
    ]
    private static let openHeaders = corsHeaders + [("Access-Control-Allow-Origin", "*")]
    static let foreignOrigin = "moonraft: this origin is not in clients.cors"

    /// Whether the page that makes a request may reach this member. Clients other than browsers send no origin.
    func mayCall(_ request: HTTPRequest) -> Bool {
        if allowsAllOrigins { return true }
        guard let origin = request.header("origin") else { return true }
        return origins.contains(origin) || Self.isOwnPage(request)
    }

    /// Whether the header `Authorization` of a request can be trusted. A proxy in front of this server's pages adds the user's
    /// token to every request of the browser, also to those that a page of another site has caused.
    func maySendAuthorization(_ request: HTTPRequest) -> Bool {
        guard let origin = request.header("origin") else { return true }
        return request.header("authorization") == nil || origins.contains(origin) || Self.isOwnPage(request)
    }

    /// Whether a request comes from a page of this server, or from no page at all.
    static func isOwnPage(_ request: HTTPRequest) -> Bool {
        guard let origin = request.header("origin") else { return true }
        guard let host = request.header("host"), let scheme = origin.firstRange(of: "://") else { return false }
        // Ignore the scheme, because a proxy may terminate TLS.
        return origin[scheme.upperBound...].lowercased() == host.lowercased()
    }

    /// Responds to a request that must not be routed.
    ///
    /// - Returns: whether the request proceeds.
    func admit(_ request: HTTPRequest, to page: HTTPPage, _ responder: HTTPResponder) -> Bool {
        if !request.isSecure, !allowsHost(of: request, page) {
            return Self.reject(421, Self.unknownHost(Self.hostName(request)), responder)
        }
        // The gateway rejects in its own format.
        if !page.isGateway, !mayCall(request) { return Self.reject(403, Self.foreignOrigin + "\n", responder) }
        if !page.allowsOtherOrigins { return true }
        if allowsAllOrigins {
            responder.commonHeaders = Self.openHeaders
        } else if let origin = request.header("origin"), origins.contains(origin) {
            responder.commonHeaders =
                Self.corsHeaders + [("Access-Control-Allow-Origin", origin), ("Vary", "Origin")]
        }
        guard request.method == "OPTIONS" else { return true }
        responder.respond(200)
        return false
    }

    private static func reject(_ status: Int, _ text: String, _ responder: HTTPResponder) -> Bool {
        responder.respond(
            status, headers: [("Content-Type", "text/plain; charset=utf-8"), ("X-Content-Type-Options", "nosniff")],
            body: Array(text.utf8))
        return false
    }

    /// The owner of a domain can point it to 127.0.0.1, so that a browser takes this member for the origin of the owner's page
    /// (DNS rebinding). Only the header `Host` shows that.
    private func allowsHost(of request: HTTPRequest, _ page: HTTPPage) -> Bool {
        if !hosts.isEmpty { return allowsAllHosts || hosts.contains(Self.hostName(request)) }
        guard !allowsAllOrigins, mayBeRebound(request, page), request.peer.isLocal else { return true }
        let name = Self.hostName(request).lowercased()
        return ownHosts.contains(name) || name == "localhost" || name.hasSuffix(".localhost")
            || (try? SocketAddress(ipAddress: name, port: 0)) != nil
    }

    /// Programs and proxies may use any name. A browser sends `Origin` with every request to the gateway, but not with a GET.
    private func mayBeRebound(_ request: HTTPRequest, _ page: HTTPPage) -> Bool {
        // A page with https:// can reach this port only through a proxy that has a certificate for its name.
        if let origin = request.header("origin") { return !origin.hasPrefix("https://") && !origins.contains(origin) }
        switch page {
        case .plugins: return true
        case .health, .version, .metrics, .livez, .readyz:
            return request.header("user-agent")?.hasPrefix("Mozilla/") == true
        case .gateway, .pluginReload, .added, .v2, .unknown: return false
        }
    }

    /// The `Host` header without its port.
    private static func hostName(_ request: HTTPRequest) -> String {
        let host = request.header("host") ?? ""
        if host.hasPrefix("[") { return String(host.dropFirst().prefix { $0 != "]" }) }
        guard let colon = host.lastIndex(of: ":"), host.firstIndex(of: ":") == colon else { return host }
        return String(host[..<colon])
    }

    private static func unknownHost(_ host: String) -> String {
        """

        moonraft received your request, but the Host header was unrecognized.

        To fix this, choose one of the following options:
        - Enable TLS, then any HTTPS request will be allowed.
        - Add the hostname you want to use to the whitelist in settings.
          - e.g. moonraft --host-whitelist \(host.debugDescription)

        """
    }
}
