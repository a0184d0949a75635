// A `TLSConnector` adds TLS to the connections of a client. The traits of the package choose its implementation:
// `OpenSSL` uses the system's library, and otherwise `NIOSSL` uses SwiftNIO SSL. This file has what both share.

import NIOCore

extension TLSConnector {
    /// Makes the handlers for one connection, in the order of the pipeline.
    typealias MakeHandlers = @Sendable () throws -> [any ChannelHandler]
    /// Opens another socket to the same server, and prepares it with the given initializer.
    typealias Open = (@escaping @Sendable (any Channel) -> EventLoopFuture<any Channel>) async throws -> any Channel
}

#if !OpenSSL && !NIOSSL
    struct TLSConnector {
        private static let missing = ConnectError(
            "TLS needs the trait NIOSSL or OpenSSL of the package moonraft", isTLS: true)

        init(_ options: TLSOptions, applicationProtocol: String) throws(ConnectError) { throw Self.missing }

        func prepare(for host: String, timeout: Duration, open: Open) async throws -> MakeHandlers {
            throw Self.missing
        }
    }
#endif

extension TLSOptions {
    /// Reads the certificates and the key, and throws if they cannot be used.
    package func validate() throws(ConnectError) { _ = try TLSConnector(self, applicationProtocol: "h2") }
}

extension TLSOptions.Source {
    var name: String { if case .file(let path) = self { path } else { "the PEM text" } }

    var lacksCertificate: ConnectError { ConnectError("\(name) holds no certificate in PEM format", isTLS: true) }

    var lacksKey: ConnectError { ConnectError("\(name) holds no unencrypted private key in PEM format", isTLS: true) }

    /// - Parameter ifEmpty: the error for a source without any content.
    func bytes(ifEmpty: ConnectError) throws(ConnectError) -> [UInt8] {
        let bytes: [UInt8]
        switch self {
        case .pem(let text): bytes = Array(text.utf8)
        case .file(let path):
            do {
                bytes = try readFile(path)
            } catch {
                throw ConnectError("cannot read \(path): \(ConnectError(error))", isTLS: true)
            }
        }
        if bytes.isEmpty { throw ifEmpty }
        return bytes
    }
}

extension TLSOptions.Identity {
    var mismatch: ConnectError {
        ConnectError("\(privateKey.name) is not the key of the certificate in \(certificateChain.name)", isTLS: true)
    }
}

// MARK: Why a handshake has failed

extension ConnectError {
    static let expiredServer = ConnectError("the server's certificate has expired", isTLS: true)
    static let prematureServer = ConnectError("the server's certificate is not valid yet", isTLS: true)
    static let untrustedServer = ConnectError(
        "the server's certificate is not signed by a trusted authority, or is not meant for servers", isTLS: true)

    static func wrongServer(for host: String) -> ConnectError {
        ConnectError("the server's certificate is not valid for \(host)", isTLS: true)
    }

    /// Explains why the server has refused the handshake; nil if `reason` does not say so.
    ///
    /// - Parameter reason: the text of BoringSSL or OpenSSL, which use the same words in another spelling.
    static func refusal(_ reason: String) -> ConnectError? {
        let explanations = [
            ("WRONG_VERSION_NUMBER", "the server does not speak TLS"),
            ("CERTIFICATE_REQUIRED", "the server requires a client certificate"),
            ("UNKNOWN_CA", "the server does not trust the authority of the client's certificate"),
            ("CERTIFICATE_EXPIRED", "the server says that the client's certificate has expired"),
            ("CERTIFICATE_REVOKED", "the server says that the client's certificate is revoked"),
            ("CERTIFICATE", "the server rejects the client's certificate, or requires one"),
            ("HANDSHAKE_FAILURE", "the TLS handshake failed; the server may require a client certificate"),
            ("_ALERT_", "the server rejects the TLS handshake: \(reason)"),
        ]
        let words = reason.uppercased().replacing(" ", with: "_")
        return explanations.first { words.contains($0.0) }.map { ConnectError($0.1, isTLS: true) }
    }
}
