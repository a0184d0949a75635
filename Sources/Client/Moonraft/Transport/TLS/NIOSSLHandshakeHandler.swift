#if NIOSSL && !OpenSSL
    import NIOCore
    import NIOSSL
    import NIOTLS

    #if canImport(FoundationEssentials)
        import FoundationEssentials
    #else
        import Foundation
    #endif

    /// Follows the TLS handler. It holds all output back until the member's certificate has passed its check, and says in
    /// words why TLS has failed.
    final class NIOSSLHandshakeHandler: ChannelDuplexHandler {
        typealias InboundIn = ByteBuffer
        typealias OutboundIn = ByteBuffer

        typealias Verification = @Sendable ([NIOSSLCertificate], EventLoopPromise<NIOSSLVerificationResult>) -> Void

        private let tls: NIOSSLHandler
        private let host: String
        /// The DNS name that the certificate must list; nil for an IP address, or if nothing is verified.
        private let requiredName: String?
        private var isComplete = false
        private var heldWrites: [(data: NIOAny, promise: EventLoopPromise<Void>?)] = []

        /// The TLS handler, and this one after it.
        ///
        /// - Parameter verify: replaces the verification of the chain, but not that of the name.
        static func makeHandlers(_ context: NIOSSLContext, host: String, verifies: Bool, by verify: Verification?)
            throws
            -> [any ChannelHandler]
        {
            // TLS has no field for an IP address. Without a name, NIOSSL compares the address of the socket.
            let name = (try? SocketAddress(ipAddress: host, port: 0)) == nil ? host : nil
            let tls =
                try verify.map {
                    try NIOSSLClientHandler(context: context, serverHostname: name, customVerificationCallback: $0)
                }
                ?? NIOSSLClientHandler(context: context, serverHostname: name)
            return [tls, NIOSSLHandshakeHandler(tls, host: host, requiredName: verifies ? name : nil)]
        }

        private init(_ tls: NIOSSLHandler, host: String, requiredName: String?) {
            self.tls = tls
            self.host = host
            self.requiredName = requiredName
        }

        func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
            if isComplete { context.write(data, promise: promise) } else { heldWrites.append((data, promise)) }
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            if isComplete { context.fireChannelRead(data) }
        }

        func handlerRemoved(context: ChannelHandlerContext) {
            for write in heldWrites { write.promise?.fail(ChannelError.ioOnClosedChannel) }
        }

        func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
            guard case TLSUserEvent.handshakeCompleted = event else {
                return context.fireUserInboundEventTriggered(event)
            }
            if let requiredName, !Self.covers(tls.peerCertificate?.dnsNames ?? [], requiredName) {
                context.fireErrorCaught(ConnectError.wrongServer(for: host))
                return context.close(promise: nil)
            }
            isComplete = true
            let writes = heldWrites
            heldWrites = []
            for write in writes { context.write(write.data, promise: write.promise) }
            context.flush()
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) {
            context.fireErrorCaught(explanation(of: error) ?? error)
        }

        // MARK: Names

        /// The rule of RFC 9525, which etcd's Go client follows too: a wildcard stands for the whole first label.
        static func covers(_ names: [String], _ host: String) -> Bool {
            let host = (host.hasSuffix(".") ? String(host.dropLast()) : host).lowercased()
            let wildcard = host.firstIndex(of: ".").map { "*" + host[$0...] }
            return names.contains { $0.lowercased() == host || $0.lowercased() == wildcard }
        }

        // MARK: Explanations

        private func explanation(of error: any Error) -> ConnectError? {
            if let error = error as? NIOSSLExtraError, error == .failedToValidateHostname {
                return .wrongServer(for: host)
            }
            guard error is NIOSSLError || error is BoringSSLError else { return nil }
            // BoringSSL's reasons are available only as text.
            let text = "\(error)"
            if text.contains("CERTIFICATE_VERIFY_FAILED") { return distrust }
            // A member that stops closes its connections in the same way.
            return .refusal(text)
                ?? ConnectError(isComplete ? "the server closed the connection" : "the server ended the TLS handshake")
        }

        private var distrust: ConnectError {
            let now = Int(Date().timeIntervalSince1970)
            if let certificate = tls.peerCertificate {
                if certificate.notValidAfter < now { return .expiredServer }
                if certificate.notValidBefore > now { return .prematureServer }
            }
            return .untrustedServer
        }
    }
#endif
