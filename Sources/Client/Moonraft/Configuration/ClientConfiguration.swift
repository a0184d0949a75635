import NIOCore
import NIOPosix

/// Where a client connects, as whom, and how long it waits.
public struct ClientConfiguration: Sendable {
    /// The members. The client uses one at a time: it begins with a random one and goes on to the next after a failure.
    public var endpoints: [Endpoint]
    /// Nil for no login.
    public var credentials: Credentials?
    /// Nil means plain text, except for `https` endpoints, which then trust the system's authorities.
    public var tls: TLSOptions?

    /// How long one request may take, with all connections, logins and retries that it needs.
    public var requestTimeout = Duration.seconds(15)
    /// How long one endpoint has to accept a connection, finish the TLS handshake and begin to speak HTTP/2.
    public var connectTimeout = Duration.seconds(2)
    /// If calls are open and nothing has arrived for this long, the client sends a health check. That is an ordinary
    /// call and no HTTP/2 ping, so a server's limit on pings does not apply, and a proxy cannot respond in its place.
    public var keepaliveTime = Duration.seconds(5)
    /// If nothing arrives for this long after the health check, the client closes the connection.
    public var keepaliveTimeout = Duration.seconds(3)
    /// Whether a request goes on trying until its timeout while no member accepts a connection. If TLS fails
    /// at all endpoints, that is reported at once.
    public var waitsForConnection = true
    /// How long watches, caches, leases and registrations go on trying after credentials that used to work have begun to
    /// fail. Their scopes then throw `unauthenticated`.
    public var credentialsGracePeriod = Duration.seconds(60)
    /// How often a cache confirms that it is current. Each time costs one read. See ``Cache/age``.
    public var cacheCheckInterval = Duration.seconds(5)
    /// How often the client reads the member list, to use the addresses that the voters advertise. It tries ``endpoints``
    /// after those. Nil for never, which is right behind a load balancer or a port forwarding.
    public var endpointSyncInterval: Duration?
    /// A prefix that the client adds to every key that it sends, and removes from every key that it receives. It applies to
    /// watches, locks, elections and services too, but not to permissions or procedures.
    public var namespace: Key = ""
    /// Runs the connections. It must be a group of NIOPosix, or one of its event loops.
    public var eventLoopGroup: any EventLoopGroup {
        get { group() }
        set { group = { newValue } }
    }
    /// A closure hides the group from `dump`, which would read the state of its loops while they change it.
    private var group: @Sendable () -> any EventLoopGroup = { MultiThreadedEventLoopGroup.singleton }

    /// A command line client uses the endpoints in the order of its flag.
    package var shufflesEndpoints = true
    package var userAgent = "moonraft-swift"
    /// How much of one call's responses may arrive before they are read, in bytes.
    package var streamWindowBytes = 4 << 20
    /// After this many calls, a new connection takes over. HTTP/2 has 2³⁰ stream ids for a client, and health checks
    /// need some, too.
    package var maxCallsPerConnection = 1 << 29

    /// A configuration with the default times.
    public init(endpoints: [Endpoint], credentials: Credentials? = nil, tls: TLSOptions? = nil) {
        self.endpoints = endpoints
        self.credentials = credentials
        self.tls = tls
    }

    /// - Parameter endpoints: in the forms that ``Endpoint/init(_:)`` reads.
    public init(endpoints: [String], credentials: Credentials? = nil, tls: TLSOptions? = nil) throws(MoonraftError) {
        var parsed: [Endpoint] = []
        for text in endpoints { parsed.append(try Endpoint(text)) }
        self.init(endpoints: parsed, credentials: credentials, tls: tls)
    }

    func validate() throws(MoonraftError) {
        if endpoints.isEmpty { throw MoonraftError(.invalidArgument, "a client needs at least one endpoint") }
        let times = [
            requestTimeout, connectTimeout, keepaliveTime, keepaliveTimeout, cacheCheckInterval,
            endpointSyncInterval ?? .maxWait,
        ]
        guard times.allSatisfy({ $0 > .zero && $0 <= .maxWait }) else {
            throw MoonraftError(.invalidArgument, "the times of a client must be positive and at most ten years")
        }
        guard ClientBootstrap(validatingGroup: eventLoopGroup) != nil else {
            throw MoonraftError(.invalidArgument, "the event loop group is not one of NIOPosix")
        }
        if tls != nil, let plain = endpoints.first(where: { !$0.usesTLS(hasOptions: true) }) {
            throw MoonraftError(.invalidArgument, "there are TLS options, but the endpoint \(plain) is not encrypted")
        }
    }
}

/// How a client proves who it is. A client certificate (``TLSOptions``) needs no credentials.
///
/// Printing a value never shows its secret.
public struct Credentials: Sendable, CustomStringConvertible, CustomReflectable {
    package enum Kind: Sendable {
        case password(user: String, provider: @Sendable () async throws -> String)
        case token(String)
        case provider(@Sendable () async throws -> String)
        /// The token command of `moonctl`. It may wait for a person, so it has a time limit of its own, and its time
        /// does not count against that of a call. It gets the last token that a member has rejected.
        case command(@Sendable (_ rejected: String?) async throws -> String)
    }

    package let kind: Kind

    package init(kind: Kind) { self.kind = kind }

    /// Logs in, and logs in again whenever a member rejects the token. It also works while authentication is off.
    public static func password(user: String, password: String) -> Credentials {
        passwordProvider(user: user) { password }
    }

    /// Like ``password(user:password:)``, but asks `provider` before each login. So the password can change while the client
    /// runs, for example in a mounted file. A call of the provider is cancelled after the request timeout.
    public static func passwordProvider(user: String, _ provider: @escaping @Sendable () async throws -> String)
        -> Credentials
    {
        Credentials(kind: .password(user: user, provider: provider))
    }

    /// Sends a token that somebody else has issued, for example a JWT.
    public static func token(_ token: String) -> Credentials { Credentials(kind: .token(token)) }

    /// Asks `provider` for a token before the first request, and whenever a member rejects the last one. A call of the
    /// provider is cancelled after the request timeout.
    public static func tokenProvider(_ provider: @escaping @Sendable () async throws -> String) -> Credentials {
        Credentials(kind: .provider(provider))
    }

    /// The kind of the credentials, without the secret.
    public var description: String {
        if case .password(let user, _) = kind { "the password of \(user)" } else { "a token" }
    }

    /// Keeps the secret out of `dump`.
    public var customMirror: Mirror { Mirror(self, children: []) }
}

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
