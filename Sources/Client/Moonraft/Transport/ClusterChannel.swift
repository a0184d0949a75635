import AsyncAlgorithms
import Logging
import MoonraftWire
import NIOCore
import SwiftProtobuf

/// Sends calls to a cluster: it connects, logs in, and repeats what ``RetryState`` allows.
package final class ClusterChannel: Sendable {
    package struct Options: Sendable {
        /// For all attempts together; nil for no limit.
        package var timeout: Duration?
        /// Whether the timeout also applies to the responses after the first one.
        package var limitsWholeStream = true
        /// If false, only a rejected token leads to another attempt.
        package var retries = true
        package var headers: [(name: String, value: String)] = []
        /// Requests that follow the first one at once. They must be few, because no response is read until all are sent.
        package var moreRequests: [ByteBuffer] = []
        /// Further requests of a stream that stays open.
        var laterRequests: AsyncChannel<ByteBuffer>?

        package init(timeout: Duration?) { self.timeout = timeout }
    }

    package struct Completion: Sendable {
        /// The warnings of plugins.
        package var warnings: [String]
        /// An instant before the server got the request that it responded to.
        package var sentAt: ContinuousClock.Instant
    }

    package let configuration: ClientConfiguration
    package let logger: Logger
    let namespace: Namespace
    private let pool: ConnectionPool
    let tokens = TokenStore()

    package init(_ configuration: ClientConfiguration, logger: Logger) {
        self.configuration = configuration
        self.logger = logger
        namespace = Namespace(prefix: configuration.namespace)
        pool = ConnectionPool(configuration, logger: logger)
        guard let interval = configuration.endpointSyncInterval else { return }
        Task { [weak self] in
            while await self?.syncEndpoints() == true { try await Task.sleep(for: interval) }
        }
    }

    deinit { pool.close() }

    /// A channel for one member of the same cluster. It begins with this one's token, because a login needs a leader.
    package func channel(to endpoint: Endpoint) -> ClusterChannel {
        var configuration = configuration
        configuration.endpoints = [endpoint]
        configuration.waitsForConnection = false
        configuration.endpointSyncInterval = nil
        let channel = ClusterChannel(configuration, logger: logger)
        channel.tokens.adopt(from: tokens)
        return channel
    }

    /// The endpoint of the last connection.
    package var currentEndpoint: Endpoint? { pool.current?.endpoint }

    package var currentEventLoop: (any EventLoop)? { pool.current?.eventLoop }
    /// The configured endpoints, and those from the member list.
    package var endpointCount: Int { pool.endpointCount }

    /// Connects now, if there is no connection. It tries each endpoint once.
    package func connect(timeout: Duration) async throws(CallError) {
        _ = try await pool.connection(until: timeout.fromNow)
    }

    /// Makes later calls use the next endpoint.
    package func leaveMember() { pool.current?.retire() }

    /// Ends all calls, and rejects new ones.
    package func close() { pool.close() }

    /// Gives the pool the addresses of the voters. Returns false once the client is closed.
    private func syncEndpoints() async -> Bool {
        do throws(CallError) {
            let request = Etcdserverpb_MemberListRequest.with { $0.linearizable = true }
            let list: Etcdserverpb_MemberListResponse = try await call(.memberList, request)
            let advertised = list.members.filter { !$0.isLearner }.flatMap(\.clientUrls).compactMap {
                try? Endpoint($0)
            }
            // A member list must not make a client send its credentials in plain text.
            let needsTLS = configuration.endpoints.contains { $0.usesTLS(hasOptions: configuration.tls != nil) }
            pool.prefer(advertised.filter { !needsTLS || $0.usesTLS(hasOptions: configuration.tls != nil) })
        } catch {
            if error.origin == .closed { return false }
            logger.debug("cannot read the member list", metadata: ["reason": "\(error.message)"])
        }
        return true
    }

    // MARK: Calls

    /// Sends one request and returns its only response.
    package func call<Response: SwiftProtobuf.Message>(
        _ method: Method, _ request: some SwiftProtobuf.Message, timeout: Duration? = nil
    ) async throws(CallError) -> Response {
        let options = Options(timeout: timeout ?? configuration.requestTimeout)
        let bytes = try await call(method.adjusted(for: request), namespace.adding(to: request).encoded(), options)
            .response
        return namespace.removing(from: try Response(decoding: bytes))
    }

    package func call(
        _ method: Method, _ request: ByteBuffer, _ options: Options
    ) async throws(CallError) -> (response: ByteBuffer, completion: Completion) {
        var response: ByteBuffer?
        let completion: Completion
        do {
            completion = try await Telemetry.observe(method, options) { options in
                try await attempts(method, request, options, isRepeatedAfterResponse: true) { response = $0 }
            }
        } catch {
            throw error as? CallError ?? .cancelled(.sent)
        }
        guard let response else { throw CallError(.internal, "the server ended the call without a response") }
        for warning in completion.warnings {
            logger.warning("a plugin warns", metadata: ["method": "\(method.name)", "warning": "\(warning)"])
        }
        return (response, completion)
    }

    /// Sends one request and passes each response to `receive`. Once that has returned, the call is not repeated.
    ///
    /// - Throws: a ``CallError``, or the error of `receive`. If `receive` throws a ``CallError``, that counts as the
    ///   status of the call.
    package func stream(
        _ method: Method, _ request: some SwiftProtobuf.Message, _ options: Options,
        receive: (ByteBuffer) async throws -> Void
    ) async throws {
        _ = try await attempts(
            method, namespace.adding(to: request).encoded(), options, isRepeatedAfterResponse: false, receive: receive)
    }

    private func attempts(
        _ method: Method, _ request: ByteBuffer, _ options: Options, isRepeatedAfterResponse: Bool,
        receive: (ByteBuffer) async throws -> Void
    ) async throws -> Completion {
        var deadline = options.timeout?.fromNow
        var retry = RetryState(
            effect: method.effect, endpointCount: endpointCount,
            waitsForConnection: configuration.waitsForConnection, canLogIn: canLogIn && method.needsToken)
        var backoff = JitteredBackoff()
        var cause: String?
        var isInDoubt = false
        while true {
            var login: TokenStore.Login?
            var connection: Connection?
            var hasResponse = false
            var token: String?
            do {
                if Task.isCancelled { throw CallError.cancelled(.unsent) }
                var headers = options.headers
                if method.needsToken, let started = startLogin(timeout: options.timeout) {
                    login = started
                    let askedAt = ContinuousClock.now
                    token = try await self.token(of: started, until: deadline)
                    if usesTokenCommand { deadline = deadline.map { $0 + (.now - askedAt) } }
                    if let token { headers.append(("token", token)) }
                }
                let open = try await pool.connection(until: deadline)
                connection = open
                let sentAt = ContinuousClock.now
                if let deadline, sentAt >= deadline { throw CallError.deadlineExceeded(.unsent) }
                let warnings = try await open.call(
                    method, request, headers: headers, until: deadline, isLiftedByResponse: !options.limitsWholeStream,
                    moreRequests: options.moreRequests, laterRequests: options.laterRequests
                ) {
                    try await receive($0)
                    if !hasResponse { pool.noteSuccess() }
                    if !hasResponse, login != nil { tokens.noteSuccess() }
                    hasResponse = true
                }
                return Completion(warnings: warnings, sentAt: sentAt)
            } catch var error as CallError {
                if Task.isCancelled { throw CallError.cancelled(error.origin) }
                // Other calls have taken the last streams of this connection.
                if connection != nil, error.origin == .unsent, error.reason == .overloaded { continue }
                let decision = retry.failed(with: error, hadToken: token != nil)
                if error.kind == .rejected { pool.noteSuccess() }
                if decision.discardsToken, let login { tokens.discard(login) }
                if decision.suspectsToken, let login { renewToken(of: login) }
                if decision.leavesMember, let connection { leave(connection, because: error) }
                let isAllowed = (options.retries || decision.discardsToken) && (isRepeatedAfterResponse || !hasResponse)
                isInDoubt = isInDoubt || error.kind == .interrupted
                // An earlier attempt may have taken effect.
                if isInDoubt, error.origin == .unsent { error.origin = .sent }
                if error.code == .deadlineExceeded { error.cause = error.cause ?? cause }
                guard decision.retries, isAllowed, error.code != .deadlineExceeded else {
                    if usesTokenCommand, error.kind == .tokenRejected, !hasResponse {
                        error = .tokenCommand("prints tokens that the cluster rejects; the member's log says why")
                    }
                    if method.needsToken { applyGracePeriod(to: &error) }
                    throw error
                }
                Telemetry.countRetry(of: method)
                cause = connection.map { "\($0.endpoint): \(error.message)" } ?? error.message
                if decision.discardsToken { continue }
                try? await Task.sleep(until: min(backoff.next().fromNow, deadline ?? Duration.maxWait.fromNow))
            }
        }
    }

    private func leave(_ connection: Connection, because error: CallError) {
        if connection.isRetired { return }
        logger.debug(
            "leaving a member", metadata: ["endpoint": "\(connection.endpoint)", "reason": "\(error.message)"])
        connection.retire()
    }
}

extension ClusterChannel {
    /// Whether a rejected token can be replaced.
    package var canLogIn: Bool {
        switch configuration.credentials?.kind {
        case .password, .provider, .command: true
        case .token, nil: false
        }
    }

    package var usesTokenCommand: Bool { if case .command = configuration.credentials?.kind { true } else { false } }

    /// The client's token; it logs in if it has none. Nil without credentials, and while authentication is off.
    @discardableResult
    package func token(timeout: Duration) async throws(CallError) -> String? {
        guard let login = startLogin(timeout: timeout) else { return nil }
        return try await token(of: login, until: timeout.fromNow)
    }

    func token(of login: TokenStore.Login, until deadline: ContinuousClock.Instant?) async throws(CallError)
        -> String?
    {
        // A moment longer, for the cause of a login that misses the same deadline.
        switch await login.wait(until: usesTokenCommand ? nil : deadline.map { $0 + .milliseconds(20) }) {
        case .success(let token): return token
        case nil: throw .interruptedWait
        case .failure(var error):
            // Whatever happened to the login, the caller's request has not left the client.
            if error.kind == .interrupted { error.origin = .unsent }
            throw error
        }
    }

    func startLogin(timeout: Duration?) -> TokenStore.Login? {
        guard let credentials = configuration.credentials else { return nil }
        return tokens.login { [self] in await newToken(credentials, timeout: timeout ?? configuration.requestTimeout) }
    }

    func renewToken(of login: TokenStore.Login) {
        // Only the tokens of a password can be ahead of a restored cluster, and a command may ask a person.
        guard let credentials = configuration.credentials, !usesTokenCommand else { return }
        tokens.renew(login) { [self] in await newToken(credentials, timeout: configuration.requestTimeout) }
    }

    private func newToken(_ credentials: Credentials, timeout: Duration) async -> Result<String?, CallError> {
        switch credentials.kind {
        case .token(let token): return .success(token)
        case .provider(let provider): return await ask(provider, for: "token").map { $0 }
        case .command(let command):
            do {
                return .success(try await command(tokens.lastRejected))
            } catch {
                return .failure(.tokenCommand("\(error)"))
            }
        case .password(let user, let provider):
            switch await ask(provider, for: "password") {
            case .success(let password): return await logIn(user, password, timeout: timeout)
            case .failure(let error): return .failure(error)
            }
        }
    }

    /// Does not wait for a provider that ignores its cancellation.
    private func ask(_ provider: @escaping @Sendable () async throws -> String, for secret: String) async -> Result<
        String, CallError
    > {
        let answer = OneShot<Result<String, CallError>>()
        @Sendable func failure(_ reason: String) -> Result<String, CallError> {
            .failure(CallError(.unauthenticated, "the \(secret) provider \(reason)", origin: .unsent))
        }
        let task = Task {
            do { answer.resolve(.success(try await provider())) } catch { answer.resolve(failure("failed: \(error)")) }
        }
        defer { task.cancel() }
        return await answer.wait(until: configuration.requestTimeout.fromNow) ?? failure("has not returned in time")
    }

    /// Lets the scopes of the client ride out a failure of credentials that used to work.
    func applyGracePeriod(to error: inout CallError) {
        guard canLogIn, error.publicCode(isWrite: false) == .unauthenticated, let time = tokens.noteFailure() else {
            return
        }
        if time == .zero { logger.warning("the credentials fail", metadata: ["reason": "\(error.message)"]) }
        error.isWithinGracePeriod = time < configuration.credentialsGracePeriod
    }

    private func logIn(_ user: String, _ password: String, timeout: Duration) async -> Result<String?, CallError> {
        let request = Etcdserverpb_AuthenticateRequest.with {
            $0.name = user
            $0.password = password
        }
        do throws(CallError) {
            let response: Etcdserverpb_AuthenticateResponse = try await call(.authenticate, request, timeout: timeout)
            logger.debug("logged in", metadata: ["user": "\(user)"])
            return .success(response.token)
        } catch {
            return error.reason == .authNotEnabled ? .success(nil) : .failure(error)
        }
    }
}

extension CallError {
    static func tokenCommand(_ problem: String) -> CallError {
        CallError(.unauthenticated, "the token command \(problem)", origin: .unsent)
    }
}
