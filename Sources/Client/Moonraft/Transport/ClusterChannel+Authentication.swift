import Logging
import MoonraftWire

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
