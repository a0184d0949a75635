#if OpenSSL
    import MoonraftTLS
    import NIOCore

    /// TLS with the system's OpenSSL, by the same code and rules as between members.
    struct TLSConnector {
        private let context: TLSContext

        /// Reads the certificates and the key.
        ///
        /// - Parameter applicationProtocol: the protocol inside TLS, by its ALPN name.
        init(_ options: TLSOptions, applicationProtocol: String) throws(ConnectError) {
            var inputs = TLSContext.Options(.client)
            inputs.protocols = [applicationProtocol]
            inputs.ciphers = .forAnyServer
            inputs.verifiesPeer = !options.insecureSkipVerify
            if let roots = options.trustRoots {
                inputs.authorities = try Self.read(roots, .authorities, ifEmpty: roots.lacksCertificate)
            }
            if let identity = options.identity {
                let chain = identity.certificateChain
                inputs.certificate = try Self.read(chain, .certificate, ifEmpty: chain.lacksCertificate)
                inputs.key = try Self.read(identity.privateKey, .key, ifEmpty: identity.privateKey.lacksKey)
            }
            do throws(TLSContext.Failure) {
                context = try TLSContext(inputs)
            } catch {
                throw Self.explanation(of: error, options)
            }
        }

        func prepare(for host: String, timeout: Duration, open: Open) async throws -> MakeHandlers {
            var transport = TLSTransport(.client, on: nil) { [context] in context }
            transport.host = host
            return { [transport] in [transport.makeHandler(), RejectionHandler(host: host)] }
        }

        private static func read(
            _ source: TLSOptions.Source, _ part: TLSFiles.Part, ifEmpty: ConnectError
        ) throws(ConnectError) -> [UInt8] {
            let bytes = try source.bytes(ifEmpty: ifEmpty)
            do {
                return try TLSFiles.cleaned(bytes, part, source.name)
            } catch {
                throw ConnectError("\(error)", isTLS: true)
            }
        }

        /// The library's own messages name no file.
        private static func explanation(of failure: TLSContext.Failure, _ options: TLSOptions) -> ConnectError {
            let isUnreadable = failure.description.contains("PEM format")
            let known: ConnectError? =
                switch failure.part {
                case .authorities where isUnreadable: options.trustRoots?.lacksCertificate
                case .certificate where isUnreadable: options.identity?.certificateChain.lacksCertificate
                case .key: isUnreadable ? options.identity?.privateKey.lacksKey : options.identity?.mismatch
                default: nil
                }
            return known ?? ConnectError("cannot use the certificates: \(failure)", isTLS: true)
        }
    }

    /// Follows the TLS handler, and says in words why TLS has failed.
    private final class RejectionHandler: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        private let host: String

        init(host: String) { self.host = host }

        func errorCaught(context: ChannelHandlerContext, error: any Error) {
            context.fireErrorCaught((error as? TLSRejection).map(explanation) ?? error)
        }

        /// OpenSSL's reasons are available only as text.
        private func explanation(of rejection: TLSRejection) -> ConnectError {
            let reason = rejection.description
            guard rejection.reason == .certificate else {
                return ConnectError.refusal(reason) ?? ConnectError("the TLS connection failed: \(reason)")
            }
            return switch reason {
            case "hostname mismatch", "IP address mismatch": .wrongServer(for: host)
            case "certificate has expired": .expiredServer
            case "certificate is not yet valid": .prematureServer
            default: ConnectError("\(ConnectError.untrustedServer) (\(reason))", isTLS: true)
            }
        }
    }
#endif
