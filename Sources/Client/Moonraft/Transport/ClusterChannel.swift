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
    private let pool: ConnectionPool
    private let tokens = TokenStore()

    package init(_ configuration: ClientConfiguration, logger: Logger) {
        self.configuration = configuration
        self.logger = logger
        pool = ConnectionPool(configuration, logger: logger)
    }

    deinit { pool.close() }

    /// A channel for one member of the same cluster. It begins with this one's token, because a login needs a leader.
    package func channel(to endpoint: Endpoint) -> ClusterChannel {
        var configuration = configuration
        configuration.endpoints = [endpoint]
        configuration.waitsForConnection = false
        let channel = ClusterChannel(configuration, logger: logger)
        channel.tokens.adopt(from: tokens)
        return channel
    }

    /// The endpoint of the last connection.
    package var currentEndpoint: Endpoint? { pool.current?.endpoint }

    /// Connects now, if there is no connection. It tries each endpoint once.
    package func connect(timeout: Duration) async throws(CallError) {
        _ = try await pool.connection(until: timeout.fromNow)
    }

    /// Makes later calls use the next endpoint.
    package func leaveMember() { pool.current?.retire() }

    /// Ends all calls, and rejects new ones.
    package func close() { pool.close() }

    // MARK: Calls

    /// Sends one request and returns its only response.
    package func call<Response: SwiftProtobuf.Message>(
        _ method: Method, _ request: some SwiftProtobuf.Message, timeout: Duration? = nil
    ) async throws(CallError) -> Response {
        let options = Options(timeout: timeout ?? configuration.requestTimeout)
        return try Response(decoding: await call(method.adjusted(for: request), request.encoded(), options).response)
    }

    package func call(
        _ method: Method, _ request: ByteBuffer, _ options: Options
    ) async throws(CallError) -> (response: ByteBuffer, completion: Completion) {
        var response: ByteBuffer?
        let completion: Completion
        do {
            completion = try await attempts(method, request, options, isRepeatedAfterResponse: true) { response = $0 }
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
        _ = try await attempts(method, request.encoded(), options, isRepeatedAfterResponse: false, receive: receive)
    }

    private func attempts(
        _ method: Method, _ request: ByteBuffer, _ options: Options, isRepeatedAfterResponse: Bool,
        receive: (ByteBuffer) async throws -> Void
    ) async throws -> Completion {
        let deadline = options.timeout?.fromNow
        var retry = RetryState(
            effect: method.effect, endpointCount: configuration.endpoints.count,
            waitsForConnection: configuration.waitsForConnection, canLogIn: canLogIn && method.needsToken)
        var backoff = JitteredBackoff()
        var cause: String?
        var isInDoubt = false
        while true {
            var login: TokenStore.Login?
            var connection: Connection?
            var hasResponse = false
            do {
                if Task.isCancelled { throw CallError.cancelled(.unsent) }
                var headers = options.headers
                if method.needsToken, let started = startLogin(timeout: options.timeout) {
                    login = started
                    if let token = try await token(of: started, until: deadline) { headers.append(("token", token)) }
                }
                let open = try await pool.connection(until: deadline)
                connection = open
                let sentAt = ContinuousClock.now
                if let deadline, sentAt >= deadline { throw CallError.deadlineExceeded(.unsent) }
                let warnings = try await open.call(
                    method, request, headers: headers, until: deadline, isLiftedByResponse: !options.limitsWholeStream
                ) {
                    try await receive($0)
                    if !hasResponse { pool.noteSuccess() }
                    hasResponse = true
                }
                return Completion(warnings: warnings, sentAt: sentAt)
            } catch var error as CallError {
                if Task.isCancelled { throw CallError.cancelled(error.origin) }
                // Other calls have taken the last streams of this connection.
                if connection != nil, error.origin == .unsent, error.reason == .overloaded { continue }
                let decision = retry.failed(with: error)
                if error.kind == .rejected { pool.noteSuccess() }
                if decision.discardsToken, let login { tokens.discard(login) }
                if decision.leavesMember, let connection { leave(connection, because: error) }
                let isAllowed = (options.retries || decision.discardsToken) && (isRepeatedAfterResponse || !hasResponse)
                isInDoubt = isInDoubt || error.kind == .interrupted
                // An earlier attempt may have taken effect.
                if isInDoubt, error.origin == .unsent { error.origin = .sent }
                if error.code == .deadlineExceeded { error.cause = error.cause ?? cause }
                guard decision.retries, isAllowed, error.code != .deadlineExceeded else { throw error }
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

    // MARK: Authentication

    /// Whether a rejected token can be replaced.
    package var canLogIn: Bool {
        switch configuration.credentials?.kind {
        case .password, .provider: true
        case .token, nil: false
        }
    }

    /// The client's token; it logs in if it has none. Nil without credentials, and while authentication is off.
    @discardableResult
    package func token(timeout: Duration) async throws(CallError) -> String? {
        guard let login = startLogin(timeout: timeout) else { return nil }
        return try await token(of: login, until: timeout.fromNow)
    }

    private func token(of login: TokenStore.Login, until deadline: ContinuousClock.Instant?) async throws(CallError)
        -> String?
    {
        // A moment longer, for the cause of a login that misses the same deadline.
        switch await login.wait(until: deadline.map { $0 + .milliseconds(20) }) {
        case .success(let token): return token
        case nil: throw .interruptedWait
        case .failure(var error):
            // Whatever happened to the login, the caller's request has not left the client.
            if error.kind == .interrupted { error.origin = .unsent }
            throw error
        }
    }

    private func startLogin(timeout: Duration?) -> TokenStore.Login? {
        guard let credentials = configuration.credentials else { return nil }
        return tokens.login { [self] in
            switch credentials.kind {
            case .token(let token): return .success(token)
            case .provider(let provider):
                do {
                    return .success(try await provider())
                } catch {
                    return .failure(CallError(.unauthenticated, "the token provider failed: \(error)", origin: .unsent))
                }
            case .password(let user, let password):
                return await logIn(user, password, timeout: timeout ?? configuration.requestTimeout)
            }
        }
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
