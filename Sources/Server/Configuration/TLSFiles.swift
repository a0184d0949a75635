extension NodeConfiguration {
    /// The files that one kind of connection uses: those of clients, or those of members. Empty means none.
    package struct TLSFiles: Equatable, Sendable {
        package var certificate = ""
        package var key = ""
        /// Verify the other side.
        package var authorities = ""
        package var revocations = ""
        package var requiresClientCertificate = false
        /// Shown where this node connects to others.
        package var clientCertificate = ""
        package var clientKey = ""
        package var allowedNames: [String] = []
        package var allowedHosts: [String] = []
        package var isAutomatic = false

        package init() {}

        /// Whether there is a certificate to serve with. As in etcd, half of one counts.
        package var isGiven: Bool { !certificate.isEmpty || !key.isEmpty }

        /// Whether those who connect must show a certificate. As in etcd, naming authorities is enough.
        package var asksForCertificates: Bool { requiresClientCertificate || !authorities.isEmpty }
    }

    /// Rules for all TLS connections.
    package struct TLS: Equatable, Sendable {
        package enum Version: String, CaseIterable, Sendable {
            case any = ""
            case tls12 = "TLS1.2"
            case tls13 = "TLS1.3"
        }

        package var minimumVersion = Version.tls12
        package var maximumVersion = Version.any
        package var cipherSuites: [String] = []
        /// Years.
        package var selfSignedValidity = 1
    }
}
