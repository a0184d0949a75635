import Synchronization

/// Holds the token of a client. However many calls find it missing or rejected, only one login runs.
final class TokenStore: Sendable {
    /// One login and its result. The token is nil while authentication is off.
    typealias Login = OneShot<Result<String?, CallError>>

    private let current = Mutex<Login?>(nil)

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
