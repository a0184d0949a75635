// The tokens with which users authenticate after they have logged in. Every member learns a token from the log, when
// the `authenticate` command is applied. They are kept in memory only: after a restart, clients log in again, as with
// etcd's simple tokens.

import MoonraftBase
import MoonraftStateMachine
import Synchronization

/// The valid tokens. Any thread.
package final class SessionTokens: Sendable {
    private let sessions: Mutex<ExpiringTokens<AuthName>>

    /// - Parameter lifetime: how long an unused token stays valid (etcd's `auth-token-ttl`).
    package init(lifetime: Duration) {
        sessions = Mutex(ExpiringTokens(lifetime: lifetime))
    }

    /// The user of a token; nil when the token is not valid. Restarts the token's lifetime.
    package func user(of token: [UInt8], now: Instant = Instant.now) -> AuthName? {
        sessions.withLock { $0.use(token, now: now) }
    }

    package func add(_ token: String, user: AuthName, now: Instant = Instant.now) {
        sessions.withLock { $0.add([UInt8](token.utf8), user, now: now) }
    }

    /// Ends all sessions of a user.
    func signOut(_ user: AuthName) { sessions.withLock { $0.removeAll { $0 == user } } }

    package func removeAll() { sessions.withLock { $0.removeAll() } }

    package var count: Int { sessions.withLock { $0.count } }
}
