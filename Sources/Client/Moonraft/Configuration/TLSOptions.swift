/// The certificates with which a client connects.
///
/// Files are read again for each new connection, so renewed certificates need no restart.
public struct TLSOptions: Sendable {
    /// Certificates or a key, in PEM format.
    public enum Source: Sendable {
        case file(String)
        case pem(String)
    }

    /// What the client shows to a member that asks for a certificate (mutual TLS).
    public struct Identity: Sendable, CustomReflectable {
        /// The client's certificate, followed by those of intermediate authorities.
        public var certificateChain: Source
        /// Without a passphrase.
        public var privateKey: Source

        /// The key must belong to the first certificate.
        public init(certificateChain: Source, privateKey: Source) {
            self.certificateChain = certificateChain
            self.privateKey = privateKey
        }

        /// Keeps the key out of logs.
        public var customMirror: Mirror { Mirror(self, children: ["certificateChain": certificateChain]) }
    }

    /// The authorities that sign the certificates of members, whether roots or intermediates, or these certificates themselves.
    /// Nil stands for those of the system.
    public var trustRoots: Source?
    /// Nil for no client certificate.
    public var identity: Identity?
    /// The name for which the certificates of all members must be valid. Nil: each for the host of its endpoint.
    public var serverName: String?
    /// Accepts any certificate, so anybody on the path can read and change the requests.
    public var insecureSkipVerify = false

    /// Options that verify the members' certificates.
    public init(trustRoots: Source? = nil, identity: Identity? = nil, serverName: String? = nil) {
        self.trustRoots = trustRoots
        self.identity = identity
        self.serverName = serverName
    }
}
