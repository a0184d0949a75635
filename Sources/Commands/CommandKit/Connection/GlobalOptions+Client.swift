import Logging
import Moonraft
import MoonraftDNS
import MoonraftText

extension GlobalOptions {
    private var hasTokenCommand: Bool { if case .command = credentials?.kind { true } else { false } }

    /// A channel that tries the endpoints in their order.
    ///
    /// - Parameter waits: whether calls go on trying until their timeout while no endpoint accepts a connection.
    package func channel(to endpoints: [Endpoint], waits: Bool = false) -> ClusterChannel {
        var configuration = ClientConfiguration(endpoints: endpoints, credentials: credentials, tls: tls)
        configuration.requestTimeout = commandTimeout
        configuration.connectTimeout = dialTimeout
        // Zero means no keepalive to etcdctl.
        configuration.keepaliveTime = keepaliveTime > .zero ? keepaliveTime : .maxWait
        configuration.keepaliveTimeout = keepaliveTimeout > .zero ? keepaliveTimeout : .maxWait
        configuration.waitsForConnection = waits
        // Other credentials of a command line cannot change.
        if !hasTokenCommand { configuration.credentialsGracePeriod = .zero }
        configuration.shufflesEndpoints = false
        configuration.userAgent = Program.name
        var logger = Logger(label: Program.name, factory: StreamLogHandler.standardError(label:))
        logger.logLevel = isDebug ? .debug : .critical
        return ClusterChannel(configuration, logger: logger)
    }

    /// Nil unless a flag asks for TLS. Reads the files once, to reject them before anything is sent.
    package static func tls(_ flags: GlobalFlags) throws(CommandError) -> TLSOptions? {
        for (flag, path) in [("cert", flags.cert), ("key", flags.key), ("cacert", flags.cacert)] where path == "" {
            throw .badArguments("empty string is passed to --\(flag) option")
        }
        var tls = TLSOptions(trustRoots: flags.cacert.map { .file($0) })
        if let cert = flags.cert, let key = flags.key {
            tls.identity = .init(certificateChain: .file(cert), privateKey: .file(key))
        } else if flags.cert != nil || flags.key != nil {
            throw .badArguments(
                "KeyFile and CertFile must both be present[key: \(flags.key ?? ""), cert: \(flags.cert ?? "")]")
        }
        tls.insecureSkipVerify = flags.insecureSkipTlsVerify == true
        // A forged DNS response must not choose the name.
        if let domain = flags.discoverySrv, !domain.isEmpty, flags.insecureDiscovery == false {
            tls.serverName = domain
        }
        let isAsked = tls.trustRoots != nil || tls.identity != nil || tls.insecureSkipVerify || tls.serverName != nil
        guard isAsked || flags.insecureTransport == false else { return nil }
        do throws(ConnectError) {
            try tls.validate()
        } catch {
            throw .badArguments(error.description)
        }
        return tls
    }
}

extension Endpoint {
    package init(argument text: String) throws(CommandError) {
        do throws(MoonraftError) {
            try self.init(text)
        } catch {
            throw .badArguments(error.message)
        }
    }

    /// The part that two spellings of the same endpoint have in common: host and port, or a path.
    package static func place(_ text: String) -> String {
        guard let endpoint = try? Endpoint(text) else { return text }
        return if case .unix(let path) = endpoint.address { path } else { endpoint.authority }
    }
}

/// Finds the endpoints of a cluster in DNS, by the names that etcd uses (client/pkg/srv).
enum Discovery {
    /// - Parameters:
    ///   - service: an addition to the name of the service, for several clusters in one domain; may be empty.
    ///   - acceptsPlain: whether endpoints without TLS are accepted. If there are some with TLS, the others are left
    ///     out: a handshake that fails must not lead to plain text.
    static func endpoints(
        _ domain: String, service: String, acceptsPlain: Bool
    ) throws(CommandError) -> [String] {
        let suffix = service.isEmpty ? "" : "-\(service)"
        let secure = urls("https", at: "_etcd-client-ssl\(suffix)._tcp.\(domain)")
        let plain = urls("http", at: "_etcd-client\(suffix)._tcp.\(domain)")
        let found = secure.isEmpty && acceptsPlain ? plain : secure
        if found.isEmpty {
            let reason = plain.isEmpty ? "no SRV records" : "only insecure SRV records"
            throw CommandError(.error, "\(reason) for etcd clients in the domain \(domain)")
        }
        return found
    }

    private static func urls(_ scheme: String, at name: String) -> [String] {
        ServiceRecord.query(name).map { "\(scheme)://\($0.host):\($0.port)" }
    }
}
