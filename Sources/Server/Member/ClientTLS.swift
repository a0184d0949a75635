import FoundationEssentials
import Glibc
import Logging
import MoonraftMetrics
import MoonraftRPC
import MoonraftSettings
import MoonraftTLS
import MoonraftTOML
import NIOCore
import Synchronization

/// TLS on the client port: certificates, handshake threads and handshake counters.
final class ClientTLS: Sendable {
    let credentials: TLSCredentials
    private let threads: HandshakeThreads
    /// As in etcd, a certificate's common name identifies a user only with `client-cert-auth`.
    private let namesClients: Bool
    private let fullHandshakes = Atomic<UInt64>(0)
    private let resumedHandshakes = Atomic<UInt64>(0)

    /// Nil if no client URL needs it.
    ///
    /// - Throws: the error in a file, with the setting that names it.
    init?(_ loaded: LoadedConfiguration, threadCount: Int, logger: Logger) throws(ConfigurationError) {
        guard let credentials = try Self.credentials(loaded, logger) else { return nil }
        self.credentials = credentials
        threads = HandshakeThreads(count: threadCount)
        namesClients = loaded.configuration.clientTLS.requiresClientCertificate
    }

    /// Loads the files of the settings once, as a start would.
    ///
    /// - Returns: why clients would reject the certificate, even if they trust its authority.
    static func check(_ loaded: LoadedConfiguration) throws(ConfigurationError) -> [String] {
        let settings = loaded.configuration
        guard let server = try credentials(loaded, nil), settings.clientTLS.isGiven else { return [] }
        var options = TLSContext.Options(.client)
        options.authorities = Array(try ConfigurationFile.read(settings.clientTLS.certificate).utf8)
        guard let client = try? TLSContext(options) else { return [] }
        return settings.clients.advertise.filter { $0.isSecure && !$0.isUnixSocket }.compactMap { url in
            // The server may want a certificate, which this client lacks.
            guard
                case (.client, let reason)? = TLSContext.checkHandshake(
                    client: client, server: server.newest(), host: url.host)
            else { return nil }
            return "clients that connect to \(url) will reject --cert-file: \(reason)"
        }
    }

    private static func credentials(
        _ loaded: LoadedConfiguration, _ logger: Logger?
    ) throws(ConfigurationError) -> TLSCredentials? {
        let settings = loaded.configuration
        let urls = settings.clients.listeners + settings.metrics.listen
        guard urls.contains(where: \.isSecure) else { return nil }
        // As in etcd, these files must be valid, although they are never presented.
        if !settings.clientTLS.clientCertificate.isEmpty {
            _ = try TLSCredentials(.client, .client, protocols: [], of: loaded, logger: nil)
        }
        return try TLSCredentials(.client, .server, protocols: ["h2", "http/1.1"], of: loaded, logger: logger)
    }

    /// Creates the handlers of a connection.
    var transport: ServerTransport {
        let credentials = credentials
        let base = TLSTransport(.server, on: threads) { credentials.newest() }
        return { [self] _, client in
            var transport = base
            transport.sessions = credentials.sessions
            transport.rejected = { rejection in
                client.refused(ConnectionRefusal(rejection.reason), rejection.description)
            }
            transport.opened = { [self] peer in
                if peer.isResumed {
                    resumedHandshakes.add(1, ordering: .relaxed)
                } else {
                    fullHandshakes.add(1, ordering: .relaxed)
                }
                if namesClients, let name = peer.commonName { client.verified(certificateName: name) }
                if namesClients, let id = peer.spiffeID {
                    client.identify(as: WorkloadCertificate(spiffeID: id.uri, expires: id.expires))
                }
            }
            return [transport.makeHandler()]
        }
    }

    func stop() { threads.stop() }

    func writeMetrics(to out: inout Exposition) {
        let counts = [
            ("full", fullHandshakes.load(ordering: .relaxed)), ("resumed", resumedHandshakes.load(ordering: .relaxed)),
        ]
        out.write(
            .counter("moonraft_tls_handshakes_total", "TLS handshakes with clients. Resumed ones cost little."), counts
        ) {
            ([("kind", $0)], Double($1))
        }
        out.write(
            .gauge("moonraft_tls_handshakes_waiting", "Steps of TLS handshakes that wait for a thread."),
            threads.waiting)
    }
}

extension ConnectionRefusal {
    init(_ reason: TLSRejection.Reason) {
        switch reason {
        case .handshake: self = .tls
        case .certificate: self = .certificate
        case .plainText: self = .scheme
        case .busy: self = .busy
        }
    }
}

/// The self-signed certificate of a node (`auto-tls`), in the files that etcd uses: `DATA/fixtures/client/cert.pem`.
struct AutomaticCertificate {
    let certificate: String
    let key: String

    private static let secondsPerYear: Int64 = 365 * 86_400

    /// Uses the files of an earlier start, or generates new ones.
    init(_ use: TLSUse, _ loaded: LoadedConfiguration) throws(ConfigurationError) {
        let settings = loaded.configuration
        let directory = "\(settings.member.dataDirectory)/fixtures/\(use.rawValue)"
        certificate = directory + "/cert.pem"
        key = directory + "/key.pem"
        if Self.isUsable(certificate, key) { return }
        let urls =
            use == .client
            ? settings.clients.listeners + settings.clients.advertise
            : settings.peers.listen + settings.peers.advertise
        var hosts = ["localhost", "127.0.0.1"]
        for url in urls where !url.isUnixSocket && !url.isUnspecified && !hosts.contains(url.host) {
            hosts.append(url.host)
        }
        do {
            try FileManager.default.createDirectory(
                atPath: directory, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
            let made = try CertifiedKey(
                hosts: hosts, validFor: Int64(settings.tls.selfSignedValidity) * Self.secondsPerYear)
            // Restrict the directory's permissions before the key is written.
            guard chmod(directory, 0o700) == 0 else { throw CocoaError(.fileWriteNoPermission) }
            try Data(made.key).write(to: URL(filePath: key), options: .atomic)
            guard chmod(key, 0o600) == 0 else { throw CocoaError(.fileWriteNoPermission) }
            try Data(made.certificate).write(to: URL(filePath: certificate), options: .atomic)
        } catch {
            throw loaded.failure("\(use.section).auto", "cannot make a certificate in \(directory): \(error)")
        }
    }

    /// Whether both files exist, match, and have not expired.
    private static func isUsable(_ certificate: String, _ key: String) -> Bool {
        var files = TLSFiles()
        files.certificate = certificate
        files.key = key
        guard let found = try? TLSCredentials(TLSContext.Options(.server), files: files) else { return false }
        return found.certificates.allSatisfy { $0.expires > time(nil) }
    }
}
