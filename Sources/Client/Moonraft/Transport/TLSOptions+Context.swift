import NIOCore
import NIOSSL

extension TLSOptions {
    /// Reads the certificates and the key.
    ///
    /// - Parameter applicationProtocol: the protocol inside TLS, by its ALPN name.
    package func makeContext(applicationProtocol: String = "h2") throws(ConnectError) -> NIOSSLContext {
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.applicationProtocols = [applicationProtocol]
        configuration.minimumTLSVersion = .tlsv12
        configuration.certificateVerification = insecureSkipVerify ? .none : .fullVerification
        // BoringSSL leaves out Ed25519 and P-521 by default. Go and OpenSSL accept both.
        configuration.verifySignatureAlgorithms = [
            .ecdsaSecp256R1Sha256, .ecdsaSecp384R1Sha384, .ecdsaSecp521R1Sha512, .ed25519, .rsaPssRsaeSha256,
            .rsaPssRsaeSha384, .rsaPssRsaeSha512, .rsaPkcs1Sha256, .rsaPkcs1Sha384, .rsaPkcs1Sha512,
        ]
        // The client closes a connection when its member is silent, so it must not wait for that member's goodbye.
        configuration.shutdownTimeout = .milliseconds(1)
        if let all = try trustRoots?.certificates().filter({ $0.isAuthority && $0.isForServers }) {
            // BoringSSL would take the first authority that fits, even if the file also has its renewed certificate.
            let valid = all.filter(\.isValidNow)
            configuration.trustRoots = .certificates((valid.isEmpty ? all : valid).map(\.asTrustAnchor))
        }
        if let identity {
            configuration.certificateChain = try identity.certificateChain.certificates().map { .certificate($0) }
            configuration.privateKey = .privateKey(try identity.privateKey.privateKey())
        }
        do {
            return try NIOSSLContext(configuration: configuration)
        } catch {
            guard let identity else { throw ConnectError("cannot use the trusted certificates: \(error)", isTLS: true) }
            throw ConnectError(
                "\(identity.privateKey.name) is not the key of the certificate in \(identity.certificateChain.name)",
                isTLS: true)
        }
    }

    /// The trust roots that could be the certificate of this server itself.
    func trustedCertificates(of host: String) throws(ConnectError) -> [NIOSSLCertificate] {
        if insecureSkipVerify { return [] }
        return try trustRoots?.certificates().filter { $0.isValidNow && $0.isForServers && $0.names(host) } ?? []
    }
}

extension TLSOptions.Source {
    fileprivate var name: String { if case .file(let path) = self { path } else { "the PEM text" } }

    fileprivate func certificates() throws(ConnectError) -> [NIOSSLCertificate] {
        let bytes = try bytes()
        guard !bytes.isEmpty, let certificates = try? NIOSSLCertificate.fromPEMBytes(bytes), !certificates.isEmpty
        else {
            throw ConnectError("\(name) holds no certificate in PEM format", isTLS: true)
        }
        return certificates
    }

    fileprivate func privateKey() throws(ConnectError) -> NIOSSLPrivateKey {
        let bytes = try bytes()
        guard !bytes.isEmpty, let key = try? NIOSSLPrivateKey(bytes: bytes, format: .pem) else {
            throw ConnectError("\(name) holds no unencrypted private key in PEM format", isTLS: true)
        }
        return key
    }

    private func bytes() throws(ConnectError) -> [UInt8] {
        switch self {
        case .pem(let text): return Array(text.utf8)
        case .file(let path):
            do {
                return try readFile(path)
            } catch {
                throw ConnectError("cannot read \(path): \(ConnectError(error))", isTLS: true)
            }
        }
    }
}
