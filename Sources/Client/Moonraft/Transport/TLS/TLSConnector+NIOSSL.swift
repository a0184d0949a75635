#if NIOSSL && !OpenSSL
    import NIOCore
    import NIOSSL

    /// TLS with SwiftNIO SSL, which contains BoringSSL.
    struct TLSConnector {
        private let options: TLSOptions
        private let context: NIOSSLContext

        /// Reads the certificates and the key.
        ///
        /// - Parameter applicationProtocol: the protocol inside TLS, by its ALPN name.
        init(_ options: TLSOptions, applicationProtocol: String) throws(ConnectError) {
            self.options = options
            var configuration = TLSConfiguration.makeClientConfiguration()
            configuration.applicationProtocols = [applicationProtocol]
            configuration.minimumTLSVersion = .tlsv12
            configuration.certificateVerification = options.insecureSkipVerify ? .none : .fullVerification
            // BoringSSL leaves out Ed25519 and P-521 by default. Go and OpenSSL accept both.
            configuration.verifySignatureAlgorithms = [
                .ecdsaSecp256R1Sha256, .ecdsaSecp384R1Sha384, .ecdsaSecp521R1Sha512, .ed25519, .rsaPssRsaeSha256,
                .rsaPssRsaeSha384, .rsaPssRsaeSha512, .rsaPkcs1Sha256, .rsaPkcs1Sha384, .rsaPkcs1Sha512,
            ]
            // The client closes a connection when its member is silent, so it must not wait for that member's goodbye.
            configuration.shutdownTimeout = .milliseconds(1)
            if let all = try options.trustRoots?.certificates().filter({ $0.isAuthority && $0.isForServers }) {
                // BoringSSL would take the first authority that fits, even if the file also has its renewed certificate.
                let valid = all.filter(\.isValidNow)
                configuration.trustRoots = .certificates((valid.isEmpty ? all : valid).map(\.asTrustAnchor))
            }
            if let identity = options.identity {
                configuration.certificateChain = try identity.certificateChain.certificates().map { .certificate($0) }
                configuration.privateKey = .privateKey(try identity.privateKey.privateKey())
            }
            do {
                context = try NIOSSLContext(configuration: configuration)
            } catch {
                throw options.identity?.mismatch
                    ?? ConnectError("cannot use the trusted certificates: \(error)", isTLS: true)
            }
        }

        func prepare(for host: String, timeout: Duration, open: Open) async throws -> MakeHandlers {
            let own = try trustedCertificates(of: host)
            // As in Go, the server's own certificate can be a trust root. BoringSSL only looks for issuers, and a callback replaces
            // its whole verification. So a first connection finds out which of the two is needed.
            let isOwn = own.isEmpty ? false : try await certificate(of: host, timeout, open).map(own.contains) ?? false
            let verify: NIOSSLHandshakeHandler.Verification = { chain, verdict in
                verdict.succeed(chain.first.map(own.contains) == true ? .certificateVerified : .failed)
            }
            return { [context, verifies = !options.insecureSkipVerify] in
                try NIOSSLHandshakeHandler.makeHandlers(
                    context, host: host, verifies: verifies, by: isOwn ? verify : nil)
            }
        }

        /// The trust roots that could be the certificate of this server itself.
        private func trustedCertificates(of host: String) throws(ConnectError) -> [NIOSSLCertificate] {
            if options.insecureSkipVerify { return [] }
            return try options.trustRoots?.certificates().filter { $0.isValidNow && $0.isForServers && $0.names(host) }
                ?? []
        }

        /// The certificate that a server shows, unverified; nil if the handshake fails. Nothing else is sent.
        private func certificate(of host: String, _ timeout: Duration, _ open: Open) async throws -> NIOSSLCertificate?
        {
            let shown = OneShot<NIOSSLCertificate?>()
            let channel = try await open { [context] channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandlers(
                        NIOSSLHandshakeHandler.makeHandlers(context, host: host, verifies: false) { chain, verdict in
                            // A rejection would leave a warning in the server's log.
                            verdict.succeed(.certificateVerified)
                            channel.eventLoop.execute { shown.resolve(chain.first) }
                        })
                    return channel
                }
            }
            channel.closeFuture.whenComplete { _ in shown.resolve(nil) }
            defer { channel.close(promise: nil) }
            return await shown.wait(until: timeout.fromNow) ?? nil
        }
    }

    extension TLSOptions.Source {
        fileprivate func certificates() throws(ConnectError) -> [NIOSSLCertificate] {
            let bytes = try bytes(ifEmpty: lacksCertificate)
            guard let certificates = try? NIOSSLCertificate.fromPEMBytes(bytes), !certificates.isEmpty else {
                throw lacksCertificate
            }
            return certificates
        }

        fileprivate func privateKey() throws(ConnectError) -> NIOSSLPrivateKey {
            let bytes = try bytes(ifEmpty: lacksKey)
            guard let key = try? NIOSSLPrivateKey(bytes: bytes, format: .pem) else { throw lacksKey }
            return key
        }
    }
#endif
