import Synchronization

/// Holds the token of a client. However many calls find it missing or rejected, only one login runs.
final class TokenStore: Sendable {
    /// One login and its result. The token is nil while authentication is off.
    typealias Login = OneShot<Result<String?, CallError>>

    private enum Health {
        case untried, working
        case failing(since: ContinuousClock.Instant)
    }

    /// How long calls wait for a renewal before they go on with the old token.
    private static let maxRenewalWait = Duration.milliseconds(250)

    private let isRenewing = Atomic(false)
    private let current = Mutex<Login?>(nil)
    private let discarded = Mutex<String?>(nil)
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

    /// Replaces a token that may well be good. It stays in use if the new login fails or is slow, for example without a quorum.
    func renew(_ login: Login, by fetch: @escaping @Sendable () async -> Result<String?, CallError>) {
        guard let old = login.value, !isRenewing.exchange(true, ordering: .acquiring) else { return }
        let interim = Login()
        guard replace(login, with: interim) else { return isRenewing.store(false, ordering: .releasing) }
        Task {
            if await interim.wait(until: Self.maxRenewalWait.fromNow) == nil { interim.resolve(old) }
        }
        Task {
            let result = await fetch()
            if case .success = result {
                let renewed = Login()
                renewed.resolve(result)
                replace(interim, with: renewed)
            }
            interim.resolve(result.flatMapError { _ in old })
            isRenewing.store(false, ordering: .releasing)
        }
    }

    /// Does nothing if a newer login has replaced this one.
    func discard(_ login: Login) {
        current.withLock { current in
            guard current === login else { return }
            current = nil
            if case .success(let token) = login.value { discarded.withLock { $0 = token } }
        }
    }

    var lastRejected: String? { discarded.withLock { $0 } }

    @discardableResult
    private func replace(_ old: Login, with new: Login) -> Bool {
        current.withLock { current in
            guard current === old else { return false }
            current = new
            return true
        }
    }

    func adopt(from other: TokenStore) {
        let login = other.current.withLock { $0 }
        if case .success = login?.value { current.withLock { $0 = login } }
    }
}
