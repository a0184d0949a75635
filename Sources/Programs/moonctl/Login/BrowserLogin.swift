import FoundationEssentials
import Moonraft
import MoonraftAdminWire
import MoonraftCryptography
import MoonraftText
import NIOCore
import NIOHTTP1
import NIOPosix

/// The authorization code flow with PKCE, and with a redirect to the loopback interface (RFC 8252).
enum BrowserLogin {
    private static let timeout = Duration.seconds(600)

    static var hasBrowser: Bool { ["BROWSER", "DISPLAY", "WAYLAND_DISPLAY"].contains { environment($0) != nil } }

    /// Sends the user to the provider, and waits until the browser returns with a code.
    static func authorize(
        at provider: Moonraftpb_LoginProvider, port: UInt16, _ session: Session
    ) async throws -> Moonraftpb_ExchangeRequest.AuthorizationCode {
        // xdg-open would start other programs for other schemes.
        guard ["https://", "http://"].contains(where: provider.authorizationURL.hasPrefix) else {
            throw CommandError.loginFailed("the member knows no login page of \(provider.issuer); see its log")
        }
        let state = randomText()
        let redirect = OneShot<[String: String]>()
        let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.configureHTTPServerPipeline()
                    try channel.pipeline.syncOperations.addHandler(RedirectHandler(state: state, redirect: redirect))
                }
            }
            .bind(host: "127.0.0.1", port: Int(port)).get()
        defer { listener.close(promise: nil) }

        var grant = Moonraftpb_ExchangeRequest.AuthorizationCode()
        grant.codeVerifier = randomText()
        grant.nonce = randomText()
        grant.redirectUri = "http://127.0.0.1:\(listener.localAddress?.port ?? 0)/callback"
        let challenge = Base64URL.encode(HashFunction.sha256.hash(Array(grant.codeVerifier.utf8)).bytes)
        let url =
            "\(provider.authorizationURL)&redirect_uri=\(Percent.encodeComponent(grant.redirectUri))"
            + "&state=\(state)&nonce=\(grant.nonce)&code_challenge=\(challenge)"
        session.warn("Log in with a browser on this machine:\n\(TerminalText.escaped(url.utf8))")
        if hasBrowser { await open(url) }

        guard let query = await redirect.wait(until: .now + timeout) else {
            throw CommandError.loginFailed("the browser has not returned in time")
        }
        guard let code = query["code"] else {
            throw CommandError.loginFailed(query["error_description"] ?? query["error"] ?? "the provider sent no code")
        }
        grant.code = code
        return grant
    }

    private static func randomText() -> String { Base64URL.encode(Secret.random(32)) }

    /// The browser outlives this command. If it does not start, the user can still open the printed address.
    private static func open(_ url: String) async {
        let words = ["sh", "-c", #"${BROWSER:-xdg-open} "$0" >/dev/null 2>&1 &"#, url]
        _ = await ChildProcess.run(words.map { Array($0.utf8) }, adding: [])
    }
}

/// Passes on the query of the request that has the login's state. Any web page can send other requests to this port.
private final class RedirectHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    private let state: String
    private let redirect: OneShot<[String: String]>

    init(state: String, redirect: OneShot<[String: String]>) {
        self.state = state
        self.redirect = redirect
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard case .head(let request) = unwrapInboundIn(data) else { return }
        let items = URLComponents(string: request.uri.replacing("+", with: "%20"))?.queryItems ?? []
        let query = items.reduce(into: [String: String]()) { $0[$1.name] = $1.value }
        let isExpected = Secret.equal(Array(query["state", default: ""].utf8), Array(state.utf8))
        let text = isExpected ? "You can close this page and return to moonctl.\n" : "This is not moonctl's login.\n"
        let head = HTTPResponseHead(
            version: .http1_1, status: isExpected ? .ok : .notFound,
            headers: ["Content-Type": "text/plain", "Content-Length": "\(text.utf8.count)", "Connection": "close"])
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        context.write(wrapOutboundOut(.body(.byteBuffer(ByteBuffer(string: text)))), promise: nil)
        context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
        context.close(promise: nil)
        if isExpected { redirect.resolve(query) }
    }
}
