import Logging
import MoonraftPeering
import MoonraftReplica
import MoonraftSettings
import MoonraftTLS
import MoonraftTOML
import MoonraftText
import NIOCore

/// TLS between members: certificates, their verification rules, and the handshake thread.
final class PeerTLS: Sendable {
    /// Names of one certificate that are resolved to find its address.
    private static let maxResolvedNames = 16

    /// The credentials presented to members that connect to this one; nil if it listens without TLS.
    private let server: TLSCredentials?
    /// The credentials presented to members that this one connects to; nil if the settings name none. While a cluster
    /// migrates to TLS, the others may use it before this member does.
    private let client: TLSCredentials?
    private let checksHosts: Bool
    /// Members connect rarely, and clients must not delay their handshakes. Nil if there is nothing to encrypt.
    private let threads: HandshakeThreads?

    /// - Throws: the error in a file, with the setting that names it.
    init(_ loaded: LoadedConfiguration, logger: Logger?) throws(ConfigurationError) {
        let settings = loaded.configuration
        let files = settings.peerTLS
        let isListening = settings.peers.listen.contains(where: \.isSecure)
        server = isListening ? try TLSCredentials(.peer, .server, protocols: [], of: loaded, logger: logger) : nil
        let isUsed = isListening || !files.isDefault
        // If both sides use the same files, one report of each change is enough.
        let isReported = isListening && files.clientCertificate.isEmpty
        client =
            isUsed
            ? try TLSCredentials(.peer, .client, protocols: [], of: loaded, logger: isReported ? nil : logger) : nil
        threads = isUsed ? HandshakeThreads(count: 1) : nil
        checksHosts = files.asksForCertificates && !settings.peers.skipsAddressCheck
    }

    /// Why a member with the same files as this one could not connect to it.
    func problems(at urls: [EndpointURL]) -> [String] {
        guard let client, let server else { return [] }
        return urls.filter(\.isSecure).compactMap { url in
            TLSContext.checkHandshake(client: client.newest(), server: server.newest(), host: url.host).map {
                side, reason in
                side == .client
                    ? "members that connect to \(url) will reject --peer-cert-file: \(reason)"
                    : "members will reject the certificate with which this one connects: \(reason)"
            }
        }
    }

    /// For metrics.
    var credentials: [TLSCredentials] { [server, client].compactMap { $0 } }

    func stop() { threads?.stop() }

    /// Encrypts one connection.
    func secure(_ channel: any Channel, _ side: PeerSide) throws -> PeerSecurity {
        let credentials = side == .accepting ? server : client
        guard let credentials, let threads else { throw NoCertificates() }
        var transport = TLSTransport(side == .accepting ? .server : .client, on: threads) { credentials.newest() }
        transport.sessions = credentials.sessions
        if case .dialling(let host) = side { transport.host = host }
        transport.rejected = { rejection in
            channel.pipeline.fireUserInboundEventTriggered(Self.explained(rejection))
        }
        let handler = transport.makeHandler()
        guard checksHosts, side == .accepting else { return PeerSecurity(handlers: [handler]) }
        let certificate = PeerCertificateCheck { host in
            // As in etcd, a certificate that names no host is valid for all hosts.
            handler.withPeerCertificate { !$0.hasHosts || $0.isValid(for: host) } ?? false
        } names: {
            handler.withPeerCertificate { $0.hostNames(limit: Self.maxResolvedNames) } ?? []
        }
        return PeerSecurity(handlers: [handler], certificate: certificate)
    }

    /// OpenSSL prefixes the peer's alert with `tlsv1 alert` or similar.
    private static func explained(_ rejection: TLSRejection) -> PeerSecurityRejection {
        let text = rejection.description
        guard let alert = text.firstRange(of: " alert ").map({ text[$0.upperBound...] }) else {
            return PeerSecurityRejection(
                "TLS: \(text)", etcdLine: rejection.reason == .certificate ? .certificateRejected : nil)
        }
        let concernsCertificate = ["bad certificate", "unknown ca"].contains { alert.hasPrefix($0) }
        return PeerSecurityRejection(
            "TLS: the other side ended the handshake: \(alert)", etcdLine: concernsCertificate ? .badCertificate : nil)
    }

    private struct NoCertificates: Error, CustomStringConvertible {
        let description = "this member has no certificates for TLS (--peer-trusted-ca-file, --peer-cert-file)"
    }
}
