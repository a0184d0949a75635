import MoonraftRPC
import MoonraftTLS
import NIOCore

/// The certificates with which commands connect, and the rules for when they use TLS.
struct ClientSecurity: Sendable {
    /// The protocol inside TLS, by its ALPN name.
    enum ApplicationProtocol: String, Sendable {
        case http1 = "http/1.1"
        case http2 = "h2"
    }

    private let options: TLSContext.Options
    private let files: TLSFiles
    /// Whether a flag asks for TLS. Then endpoints that do not name a protocol use it as well.
    private let isAsked: Bool
    /// The name for which all servers' certificates must be valid. Nil: each for the host of its endpoint.
    private let commonHost: String?
    /// One is enough, because a command connects to one endpoint at a time.
    private static let threads = HandshakeThreads(count: 1)

    /// Reads the files once, to reject them before anything is sent.
    init(_ flags: GlobalFlags) throws(CommandError) {
        var files = TLSFiles()
        files.certificate = try Self.path("cert", flags.cert)
        files.key = try Self.path("key", flags.key)
        files.authorities = try Self.path("cacert", flags.cacert)
        if files.certificate.isEmpty != files.key.isEmpty {
            throw .badArguments(
                "KeyFile and CertFile must both be present[key: \(files.key), cert: \(files.certificate)]")
        }
        self.files = files
        var options = TLSContext.Options(.client)
        options.verifiesPeer = flags.insecureSkipTlsVerify != true
        self.options = options
        // A forged DNS response must not choose the name.
        let domain = flags.discoverySrv ?? ""
        commonHost = domain.isEmpty || flags.insecureDiscovery != false ? nil : domain
        isAsked = files != TLSFiles() || !options.verifiesPeer || flags.insecureTransport == false
        guard isAsked else { return }
        do throws(TLSFiles.Problem) {
            _ = try TLSCredentials(options, files: files)
        } catch {
            throw .badArguments(error.description)
        }
    }

    private static func path(_ flag: String, _ path: String?) throws(CommandError) -> String {
        if path == "" { throw .badArguments("empty string is passed to --\(flag) option") }
        return path ?? ""
    }

    /// Prepares TLS for one connection to `endpoint`. Nil if it needs none.
    func handshake(
        with endpoint: Endpoint, speaking spoken: ApplicationProtocol, on loop: any EventLoop
    ) throws(ConnectError) -> Handshake? {
        guard endpoint.protection == .required || endpoint.protection == .asAsked && isAsked else { return nil }
        var options = options
        options.protocols = [spoken.rawValue]
        do throws(TLSFiles.Problem) {
            let credentials = try TLSCredentials(options, files: files)
            var transport = TLSTransport(.client, on: Self.threads) { credentials.newest() }
            transport.host = commonHost ?? endpoint.host
            return Handshake(transport, on: loop)
        } catch {
            throw ConnectError("\(endpoint.text): \(error.description)")
        }
    }
}

/// One TLS handshake that is in progress.
struct Handshake: Sendable {
    let transport: TransportHandlers
    private let outcome: EventLoopPromise<Void>

    fileprivate init(_ transport: TLSTransport, on loop: any EventLoop) {
        let outcome = loop.makePromise(of: Void.self)
        var transport = transport
        transport.opened = { _ in outcome.succeed() }
        transport.rejected = { outcome.fail($0) }
        self.outcome = outcome
        self.transport = { [transport] _ in [transport.makeHandler()] }
    }

    /// Waits until the handshake is complete. Fails if it takes longer than `timeout` or the connection closes.
    func complete(before closed: EventLoopFuture<Void>, timeout: TimeAmount) async throws {
        closed.whenComplete { _ in
            outcome.fail(
                HandshakeFailure("the server ended the TLS handshake. It may ask for a certificate (--cert, --key)"))
        }
        let timer = outcome.futureResult.eventLoop.scheduleTask(in: timeout) {
            outcome.fail(HandshakeFailure("the TLS handshake took too long"))
        }
        defer { timer.cancel() }
        try await outcome.futureResult.get()
    }

    /// Ends a handshake whose connection could not be made.
    func cancel() { outcome.fail(HandshakeFailure("not connected")) }
}

struct HandshakeFailure: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}
