import MoonraftRPC
import MoonraftText
import MoonraftWire
import NIOCore
import SwiftProtobuf

/// Sends calls to one of several endpoints. It keeps the first connection that succeeds until that is lost, and
/// then tries the list from the beginning, or from where ``moveOn()`` has left it.
///
/// Only one task at a time may use it.
final class ClusterClient {
    let endpoints: [Endpoint]
    private let options: GlobalOptions
    private var configuration: RPCClientConfiguration
    private var client: RPCClient?
    /// The token of the user. Nil before the first authentication, and while the server needs none.
    private(set) var token: String?
    private var isAuthenticated: Bool
    private var rejections = 0
    /// The endpoint of `client`.
    private var connected: Endpoint?
    /// Its position in `endpoints`.
    private var connectedIndex = 0
    /// The position of the endpoint that is tried first.
    private var firstIndex = 0
    /// Why no server could be reached; nil after a response.
    private(set) var connectFailure: String?

    /// Whether calls wait for a server that cannot be reached yet. Commands that check each server's health do not
    /// wait.
    var waitsForServer = true

    /// Warnings of plugins about calls that succeeded, until ``takeWarnings()``.
    private var warnings: [String] = []

    /// The pause between attempts grows from the first value to the second.
    private static let pauses = (first: Duration.milliseconds(25), last: Duration.milliseconds(500))
    /// How many tokens in a row the server may reject.
    private static let maxRejections = 3

    init(_ endpoints: [Endpoint], _ options: GlobalOptions) {
        self.endpoints = endpoints
        self.options = options
        if case .password = options.credentials { isAuthenticated = false } else { isAuthenticated = true }
        if case .token(let text) = options.credentials { token = text }
        var configuration = RPCClientConfiguration()
        configuration.connectTimeout = options.dialTimeout.timeAmount
        configuration.userAgent = Program.name
        // Servers reject clients that ping more often than every five seconds.
        configuration.keepaliveInterval = max(.seconds(10), options.keepaliveTime.timeAmount)
        configuration.keepaliveTimeout = options.keepaliveTimeout.timeAmount
        self.configuration = configuration
    }

    /// A client for another endpoint of the same cluster. It uses the token of `other`.
    init(_ endpoint: Endpoint, of other: ClusterClient) {
        endpoints = [endpoint]
        options = other.options
        configuration = other.configuration
        token = other.token
        isAuthenticated = other.isAuthenticated
    }

    /// Another client of the same user for the same cluster. It tries the member of `other` first.
    ///
    /// - Parameter streamBytes: how much of a stream may arrive before it is read.
    convenience init(like other: ClusterClient, streamBytes: Int) {
        self.init(other.endpoints, other.options)
        configuration.streamWindowBytes = streamBytes
        firstIndex = other.connectedIndex
    }

    deinit { client?.close() }

    // MARK: Connecting

    /// The current connection or a new one. Throws Unavailable when no endpoint can be reached.
    func connection() async throws(RPCStatus) -> RPCClient {
        if let client {
            if client.isActive { return client }
            drop()
        }
        for offset in endpoints.indices {
            let index = (firstIndex + offset) % endpoints.count
            let endpoint = endpoints[index]
            switch await endpoint.connect(configuration, options.security) {
            case .success(let new):
                client = new
                connected = endpoint
                connectedIndex = index
                return new
            case .failure(let error): connectFailure = error.reason
            }
        }
        throw RPCStatus(.unavailable, "connection error: \(connectFailure ?? "no endpoints")")
    }

    /// Closes the connection. The next call opens a new one.
    func drop() {
        client?.close()
        client = nil
        // The server may have restarted and lost the token. Some servers then say only "permission denied" to a watch.
        if case .password = options.credentials { isAuthenticated = false }
    }

    /// Closes the connection. The next call begins with the following endpoint, because a member that accepts
    /// connections may be frozen, cut off from the others, or a learner.
    func moveOn() {
        drop()
        firstIndex = connectedIndex + 1
    }

    /// Leaves a member that rejects all calls because it is being repaired or has no data yet. Returns whether that was
    /// the error.
    @discardableResult
    func moveOn(ifTurnedAwayWith error: RPCStatus) -> Bool {
        guard error.code == .unavailable, Self.turnedAway.contains(where: error.message.contains) else { return false }
        connectFailure = "\(connected?.text ?? ""): \(error.message)"
        moveOn()
        return true
    }

    static let awaitsMigration = "waits for a migration"
    private static let turnedAway = ["is repairing its database", awaitsMigration]

    // MARK: Authentication

    /// Gets a token for the user in the options. Does this once and within the dial timeout.
    ///
    /// If authentication is disabled on the server, no token is needed, and this succeeds.
    func authenticate() async throws(RPCStatus) {
        guard let request = login() else { return }
        do throws(RPCStatus) {
            let response: Etcdserverpb_AuthenticateResponse = try await call(
                .authenticate, request, timeout: options.dialTimeout)
            token = response.token
        } catch {
            if error.message != Self.noAuthentication { throw error }
        }
        isAuthenticated = true
    }

    /// The same on the open connection, for code that may block.
    private func authenticateNow() throws(RPCStatus) {
        guard let request = login() else { return }
        do throws(RPCStatus) {
            let call = try begin(.authenticate, Self.encode(request), timeout: options.dialTimeout)
            let response: Etcdserverpb_AuthenticateResponse = try Self.decode(call.response())
            token = response.token
        } catch {
            if error.message != Self.noAuthentication { throw error }
        }
        isAuthenticated = true
    }

    private static let noAuthentication = "etcdserver: authentication is not enabled"

    /// Nil if no token is needed.
    private func login() -> Etcdserverpb_AuthenticateRequest? {
        guard !isAuthenticated, case .password(let user, let password) = options.credentials else { return nil }
        var request = Etcdserverpb_AuthenticateRequest()
        request.name = user
        request.password = password
        token = nil
        return request
    }

    /// Forgets the token if the server rejected it, so that the next call gets a new one. Returns false if the
    /// rejection has another reason, or if a new token would not help.
    ///
    /// A token can expire, or the server can lose it in a restart. There is also none if authentication was enabled a
    /// moment ago.
    func forgetToken(rejectedWith message: String) -> Bool {
        guard case .password = options.credentials, rejections < Self.maxRejections,
            Self.tokenRejections.contains(where: message.hasSuffix)
        else { return false }
        rejections += 1
        isAuthenticated = false
        return true
    }

    /// The server accepted the token. Streams report this after their first message.
    func tokenWasAccepted() { rejections = 0 }

    /// The suffixes of the messages. etcd 3.5 begins some with "auth:" instead of "etcdserver:".
    private static let tokenRejections = [
        "invalid auth token", "revision of auth store is old", "user name is empty",
    ]

    private var metadata: [(String, String)] { token.map { [("token", $0)] } ?? [] }

    // MARK: Calls

    /// Sends one message and waits for the response. Tries to connect until the timeout. Gets a new token if the server
    /// rejects the present one.
    func call<Response: SwiftProtobuf.Message>(
        _ method: Method, _ request: some SwiftProtobuf.Message, timeout: Duration? = nil
    ) async throws(RPCStatus) -> Response {
        let deadline = ContinuousClock.now + (timeout ?? options.commandTimeout)
        let bytes = try Self.encode(request)
        var pause = Self.pauses.first
        while true {
            do throws(RPCStatus) {
                let client = try await connection()
                let left = deadline - ContinuousClock.now
                if left <= .zero { throw RPCStatus(.deadlineExceeded, "context deadline exceeded") }
                let result = await client.unary(
                    method.path, bytes, metadata: metadata, timeout: left.timeAmount)
                let response = try result.get()
                connectFailure = nil
                warnings += Self.warnings(response.trailers)
                if method.needsToken { tokenWasAccepted() }
                return try Self.decode(response.message)
            } catch {
                if let client, !client.isActive {
                    // With TLS 1.3, a server that rejects the client's certificate says so after the handshake.
                    connectFailure = "\(connected?.text ?? ""): \(error.message)"
                } else if client != nil, error.code != .unavailable, error.code != .deadlineExceeded {
                    connectFailure = nil
                }
                if method.needsToken, forgetToken(rejectedWith: error.message) {
                    try await authenticate()
                    continue
                }
                // Repeat only calls that had no effect or that may be sent twice.
                let isTurnedAway = moveOn(ifTurnedAwayWith: error)
                if isTurnedAway, endpoints.count == 1 { throw error }
                let isRetried = error.code == .unavailable && (isTurnedAway || client == nil || method.isRepeatable)
                if !isRetried { throw error }
            }
            if ContinuousClock.now + pause >= deadline || client == nil && !waitsForServer {
                throw RPCStatus(.deadlineExceeded, "context deadline exceeded")
            }
            try? await Task.sleep(for: pause)
            pause = min(pause * 2, Self.pauses.last)
        }
    }

    /// The warnings of plugins since the last call of this method.
    func takeWarnings() -> [String] {
        defer { warnings = [] }
        return warnings
    }

    /// The messages of Moonraft's trailer for warnings. They are encoded like the messages of gRPC.
    static func warnings(_ trailers: [(name: String, value: String)]) -> [String] {
        trailers.filter { $0.name == "moonraft-plugin-warning" }.map { Percent.decode(Array($0.value.utf8)) }
    }

    /// Starts a call on the open connection, for code that makes many calls in a row and may block. Does not connect and
    /// does not repeat.
    func begin(
        _ method: Method, _ message: [UInt8], timeout: Duration
    ) throws(RPCStatus) -> EventLoopFuture<Result<UnaryResponse, RPCStatus>> {
        guard let client, client.isActive else { throw RPCStatus(.unavailable, "the connection was lost") }
        return client.unaryFuture(method.path, message, metadata: metadata, timeout: timeout.timeAmount)
    }

    /// Makes a call on the open connection and blocks until the response. Gets a new token if the server rejects the
    /// present one, but does not connect and does not repeat.
    func callNow(_ method: Method, _ message: [UInt8], timeout: Duration) throws(RPCStatus) -> [UInt8] {
        while true {
            do throws(RPCStatus) {
                let response = try begin(method, message, timeout: timeout).response()
                tokenWasAccepted()
                return response
            } catch {
                guard forgetToken(rejectedWith: error.message) else { throw error }
                try authenticateNow()
            }
        }
    }

    /// A plain HTTP page of the server to which the connection leads.
    func page(_ path: String) async throws(ConnectError) -> HTTPExchange.Response {
        guard let connected else { throw ConnectError("no connection") }
        return try await HTTPExchange.send("GET", path, to: connected, options.security, timeout: options.dialTimeout)
    }

    /// Opens a stream as the user in the options. Tries to connect until `deadline`, or forever without one.
    /// - Parameter failed: called each time no endpoint could be reached.
    func stream(
        _ method: Method, metadata extra: [(String, String)] = [],
        deadline: ContinuousClock.Instant? = nil, failed: (String) -> Void = { _ in }
    ) async throws(RPCStatus) -> BlockingStream {
        var pause = Self.pauses.first
        while true {
            do throws(RPCStatus) {
                let client = try await connection()
                try await authenticate()
                return try client.openStream(method.path, metadata: metadata + extra)
            } catch {
                // A server that has just started may be too slow to authenticate.
                if error.code != .unavailable && error.code != .deadlineExceeded { throw error }
                failed(connectFailure ?? error.message)
            }
            if let deadline, ContinuousClock.now + pause >= deadline {
                throw RPCStatus(.deadlineExceeded, "context deadline exceeded")
            }
            try? await Task.sleep(for: pause)
            pause = min(pause * 2, Self.pauses.last)
        }
    }

    static func encode(_ message: some SwiftProtobuf.Message) throws(RPCStatus) -> [UInt8] {
        do {
            return try message.serializedBytes()
        } catch {
            throw RPCStatus(.internal, "grpc: error while marshaling: \(error)")
        }
    }

    static func decode<Response: SwiftProtobuf.Message>(_ bytes: [UInt8]) throws(RPCStatus) -> Response {
        do {
            return try Response(serializedBytes: bytes)
        } catch {
            throw RPCStatus(.internal, "grpc: failed to unmarshal the received message: \(error)")
        }
    }
}

extension Duration {
    var timeAmount: TimeAmount { .nanoseconds(nanoseconds) }
}
