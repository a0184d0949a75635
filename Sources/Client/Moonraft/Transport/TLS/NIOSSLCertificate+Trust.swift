#if NIOSSL && !OpenSSL
    import NIOCore
    import NIOSSL

    #if canImport(FoundationEssentials)
        import FoundationEssentials
    #else
        import Foundation
    #endif

    extension NIOSSLCertificate {
        /// The key purposes id-kp-serverAuth and anyExtendedKeyUsage in DER (RFC 5280, 4.2.1.12).
        private static let serverAuth: [UInt8] = [0x06, 8, 0x2B, 6, 1, 5, 5, 7, 3, 1]
        private static let anyPurpose: [UInt8] = [0x06, 4, 0x55, 0x1D, 0x25, 0]
        /// OpenSSL's trust settings for servers in DER: `SEQUENCE { SEQUENCE { id-kp-serverAuth } }`.
        private static let trustedForServers: [UInt8] = [0x30, 12, 0x30, 10] + serverAuth

        /// Whether it may sign certificates. One without any extension is older than the flag for that, and may.
        var isAuthority: Bool {
            // BasicConstraints is a sequence that begins with the BOOLEAN `cA`, which DER omits if it is false.
            _extensions.isEmpty || extensionValue("2.5.29.19")?.dropFirst(2).starts(with: [0x01, 1, 0xFF]) == true
        }

        /// Whether its extended key usage, if it has one, allows TLS servers.
        var isForServers: Bool {
            guard let purposes = extensionValue("2.5.29.37") else { return true }
            return purposes.contains(Self.serverAuth) || purposes.contains(Self.anyPurpose)
        }

        private func extensionValue(_ identifier: String) -> [UInt8]? {
            _extensions.first { $0.objectIdentifier.description == identifier }.map { Array($0.data) }
        }

        var dnsNames: [String] {
            _subjectAlternativeNames().filter { $0.nameType == .dnsName }.map {
                String(decoding: $0.contents, as: UTF8.self)
            }
        }

        var isValidNow: Bool {
            let now = Int(Date().timeIntervalSince1970)
            return notValidBefore <= now && now <= notValidAfter
        }

        /// Whether it lists a host name or an IP address.
        func names(_ host: String) -> Bool {
            guard let address = try? SocketAddress(ipAddress: host, port: 0) else {
                return NIOSSLHandshakeHandler.covers(dnsNames, host)
            }
            return _subjectAlternativeNames().contains {
                $0.nameType == .ipAddress
                    && (try? SocketAddress(packedIPAddress: ByteBuffer(bytes: $0.contents), port: 0)) == address
            }
        }

        /// The same certificate, at which a chain may end even if it is no root. That is Go's rule for every trusted certificate.
        /// BoringSSL needs the mark of `openssl x509 -addtrust serverAuth` for it. The mark overrides the certificate's own
        /// restrictions, so check ``isAuthority`` and ``isForServers`` first.
        var asTrustAnchor: NIOSSLCertificate {
            guard let der = try? toDERBytes() else { return self }
            let text = Data(der + Self.trustedForServers).base64EncodedString(options: [
                .lineLength64Characters, .endLineWithLineFeed,
            ])
            let pem = "-----BEGIN TRUSTED CERTIFICATE-----\n\(text)\n-----END TRUSTED CERTIFICATE-----\n"
            return (try? NIOSSLCertificate.fromPEMBytes(Array(pem.utf8)).first) ?? self
        }
    }
#endif
