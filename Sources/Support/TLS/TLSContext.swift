import CMoonraftTLS
import NIOCore

/// The certificates and rules of one side of many connections. It never changes: when files change, a new context
/// replaces it for later connections.
package final class TLSContext: Sendable {
    package enum Side: Sendable { case server, client }

    package enum Version: String, CaseIterable, Sendable {
        case tls12 = "TLS1.2"
        case tls13 = "TLS1.3"
    }

    /// The inputs of a context. Files are given by their content, so that a context never reads half of a change.
    package struct Options: Sendable {
        package var side: Side
        /// PEM: the certificate, then its intermediates.
        package var certificate: [UInt8] = []
        package var key: [UInt8] = []
        /// PEM: the authorities that may sign the peer's certificate. Empty: those of the system.
        package var authorities: [UInt8] = []
        /// Revocation lists: one in DER, or any number in PEM.
        package var revocations: [UInt8] = []
        /// A server asks for a certificate and rejects clients without one. A client checks the server's.
        package var verifiesPeer: Bool
        package var minimumVersion = Version.tls12
        package var maxVersion: Version?
        package var ciphers = TLSCiphers()
        /// Protocols offered or accepted by ALPN, the preferred one first.
        package var protocols: [String] = []
        /// If any are given, the peer's certificate must have one of these common names.
        package var allowedNames: [String] = []
        /// If any are given, the peer's certificate must be valid for one of these hosts or addresses.
        package var allowedHosts: [String] = []

        package init(_ side: Side) {
            self.side = side
            verifiesPeer = side == .client
        }
    }

    /// Why a context could not be made.
    package struct Failure: Error, CustomStringConvertible {
        package enum Part: Sendable { case certificate, key, authorities, revocations, ciphers, other }
        package let part: Part
        package let description: String
    }

    nonisolated(unsafe) let handle: OpaquePointer
    let side: Side

    package init(_ options: Options) throws(Failure) {
        var part = CTLS_PART_OTHER
        var message = [CChar](repeating: 0, count: Int(CTLS_MESSAGE_BYTES))
        let made = options.withC { raw in
            message.withUnsafeMutableBufferPointer { message in
                message.baseAddress.flatMap { ctls_context_create(&raw, $0, &part) }
            }
        }
        guard let made else {
            throw Failure(part: Failure.Part(part), description: String(nullTerminated: message))
        }
        handle = made
        side = options.side
    }

    deinit { ctls_context_free(handle) }
}

extension TLSContext.Failure.Part {
    fileprivate init(_ part: ctls_part) {
        switch part {
        case CTLS_PART_CERTIFICATE: self = .certificate
        case CTLS_PART_KEY: self = .key
        case CTLS_PART_AUTHORITIES: self = .authorities
        case CTLS_PART_REVOCATIONS: self = .revocations
        case CTLS_PART_CIPHERS: self = .ciphers
        default: self = .other
        }
    }
}

extension TLSContext.Version {
    fileprivate var raw: ctls_version {
        switch self {
        case .tls12: CTLS_1_2
        case .tls13: CTLS_1_3
        }
    }
}

extension TLSContext.Options {
    /// The protocols as ALPN sends them: each with its length in front.
    private var protocolList: [UInt8] {
        protocols.flatMap { name in [UInt8(clamping: name.utf8.count)] + name.utf8.prefix(255) }
    }

    fileprivate func withC<Result>(_ body: (inout ctls_options) -> Result) -> Result {
        certificate.withBytes { certificate in
            key.withBytes { key in
                authorities.withBytes { authorities in
                    revocations.withBytes { revocations in
                        protocolList.withBytes { protocols in
                            withTexts(allowedNames) { names in
                                withTexts(allowedHosts) { hosts in
                                    withTexts(ciphers.lists) { lists in
                                        var raw = ctls_options()
                                        raw.is_server = side == .server ? 1 : 0
                                        raw.certificate = certificate
                                        raw.key = key
                                        raw.authorities = authorities
                                        raw.revocations = revocations
                                        raw.verification = verifiesPeer ? CTLS_VERIFY_REQUIRED : CTLS_VERIFY_NONE
                                        raw.minimum_version = minimumVersion.raw
                                        raw.maximum_version = maxVersion?.raw ?? CTLS_ANY_VERSION
                                        raw.ciphers = ciphers.upTo12.isEmpty ? nil : lists[0]
                                        raw.ciphers_tls13 = ciphers.from13.isEmpty ? nil : lists[1]
                                        raw.protocols = protocols
                                        raw.allowed_names = names.baseAddress
                                        raw.allowed_name_count = allowedNames.count
                                        raw.allowed_hosts = hosts.baseAddress
                                        raw.allowed_host_count = allowedHosts.count
                                        return body(&raw)
                                    }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

extension TLSContext {
    /// TLS 1.2 needs three rounds, and a server of TLS 1.3 that asks for another key as many.
    private static let maxRounds = 8

    /// Runs a handshake in memory, to find a mistake before another process does.
    ///
    /// - Parameter host: the name or address that the client connects to.
    /// - Returns: nil if it succeeds. Otherwise the side that has ended it, and why.
    package static func checkHandshake(client: TLSContext, server: TLSContext, host: String) -> (
        side: Side, reason: String
    )? {
        guard let dialer = TLSSession(client, host: host), let acceptor = TLSSession(server) else {
            return (.client, "out of memory")
        }
        var input = ByteBuffer()
        var done = Set<Side>()
        for _ in 0..<maxRounds {
            for (side, session) in [(Side.client, dialer), (.server, acceptor)] where !done.contains(side) {
                let status = session.handshake(&input)
                if status == .failed { return (side, session.failure) }
                if status == .done { done.insert(side) }
                input = session.takeOutput() ?? ByteBuffer()
            }
        }
        return nil
    }
}

/// The cipher suites that a connection may use. Empty lists stand for the defaults.
package struct TLSCiphers: Sendable, Equatable {
    /// OpenSSL's names.
    package private(set) var upTo12: [String] = []
    package private(set) var from13: [String] = []

    package init() {}

    /// The defaults, followed by the older suites of AES that the operator of a server may have chosen.
    package static var forAnyServer: TLSCiphers {
        var ciphers = TLSCiphers()
        ciphers.upTo12 = ["ECDHE+AESGCM", "ECDHE+CHACHA20", "ECDHE+AES", "kRSA+AESGCM", "kRSA+AES"]
        return ciphers
    }

    /// Names of etcd's list that lack the hash at their end (client/pkg/tlsutil/cipher_suites.go).
    private static let shortNames = [
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305": "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
    ]

    /// Accepts Go's names, which are the standard ones, and OpenSSL's.
    ///
    /// - Throws: the first name that is unknown.
    package init(names: [String]) throws(UnknownCipher) {
        for name in names {
            var isTLS13: Int32 = 0
            guard let found = ctls_cipher_name(Self.shortNames[name] ?? name, &isTLS13) else {
                throw UnknownCipher(name: name)
            }
            if isTLS13 != 0 { from13.append(String(cString: found)) } else { upTo12.append(String(cString: found)) }
        }
    }

    package struct UnknownCipher: Error, Equatable {
        package let name: String
    }

    /// The lists as OpenSSL takes them.
    var lists: [String] { [upTo12.joined(separator: ":"), from13.joined(separator: ":")] }

    /// Whether only TLS 1.3 can be used: the list names nothing for earlier versions.
    package var isOnlyFor13: Bool { upTo12.isEmpty && !from13.isEmpty }
}
