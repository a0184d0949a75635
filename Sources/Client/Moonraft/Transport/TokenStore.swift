import Synchronization

/// Holds the token of a client. However many calls find it missing or rejected, only one login runs.
final class TokenStore: Sendable {
    /// One login and its result. The token is nil while authentication is off.
    typealias Login = OneShot<Result<String?, CallError>>

    private enum Health {
        case untried, working
        case failing(since: ContinuousClock.Instant)
    }

    private let current = Mutex<Login?>(nil)
    private let health = Mutex(Health.untried)

    /// A member has accepted the credentials.
    func noteSuccess() { health.withLock { $0 = .working } }

    /// Returns for how long credentials that used to work have been failing, which is zero at first; nil if they have never worked.
    func noteFailure() -> Duration? {
        health.withLock { health in
            switch health {
            case .untried: return nil
            case .failing(let since): return .now - since
            case .working:
                health = .failing(since: .now)
                return .zero
            }
        }
    }

    /// The login that counts now. Starts one if there is none.
    func login(by fetch: @escaping @Sendable () async -> Result<String?, CallError>) -> Login {
        current.withLock { current in
            if let current { return current }
            let login = Login()
            current = login
            // Not a child task, because the caller that begins a login may give up before the others.
            Task {
                let result = await fetch()
                if case .failure = result { discard(login) }
                login.resolve(result)
            }
            return login
        }
    }

    /// Does nothing if a newer login has replaced this one.
    func discard(_ login: Login) { current.withLock { if $0 === login { $0 = nil } } }

    func adopt(from other: TokenStore) {
        let login = other.current.withLock { $0 }
        if case .success = login?.value { current.withLock { $0 = login } }
    }
}
