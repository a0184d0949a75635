// The tokens with which users authenticate after they have logged in. Every member learns a token from the log, when
// the `authenticate` command is applied. They are kept in memory only: after a restart, clients log in again, as with
// etcd's simple tokens.

import MoonraftStateMachine
import Synchronization

/// The valid tokens. Any thread.
package final class SessionTokens: Sendable {
    private struct Session {
        let user: AuthName
        var expires: UInt64
    }

    /// The maximum number of tokens kept. When the table is full, the quarter that would expire next is evicted.
    static let maximumCount = 65_536

    private let sessions = Mutex<[[UInt8]: Session]>([:])
    private let lifetimeNanoseconds: UInt64

    /// - Parameter lifetimeNanoseconds: how long an unused token stays valid (etcd's `auth-token-ttl`).
    package init(lifetimeNanoseconds: UInt64) { self.lifetimeNanoseconds = lifetimeNanoseconds }

    /// The user of a token; nil when the token is not valid. Restarts the token's lifetime.
    package func user(of token: [UInt8], now: UInt64 = monotonicNanoseconds()) -> AuthName? {
        sessions.withLock { sessions in
            guard let index = sessions.index(forKey: token) else { return nil }
            guard sessions.values[index].expires > now else {
                sessions.remove(at: index)
                return nil
            }
            sessions.values[index].expires = now &+ lifetimeNanoseconds
            return sessions.values[index].user
        }
    }

    package func add(_ token: String, user: AuthName, now: UInt64 = monotonicNanoseconds()) {
        sessions.withLock { sessions in
            if sessions.count >= Self.maximumCount { Self.shrink(&sessions, now) }
            sessions[[UInt8](token.utf8)] = Session(user: user, expires: now &+ lifetimeNanoseconds)
        }
    }

    /// Ends all sessions of a user.
    func signOut(_ user: AuthName) {
        sessions.withLock { sessions in
            for (token, session) in sessions where session.user == user { sessions[token] = nil }
        }
    }

    package func removeAll() { sessions.withLock { $0.removeAll() } }

    package var count: Int { sessions.withLock { $0.count } }

    private static func shrink(_ sessions: inout [[UInt8]: Session], _ now: UInt64) {
        sessions = sessions.filter { $0.value.expires > now }
        guard sessions.count >= maximumCount else { return }
        let limit = sessions.values.map(\.expires).sorted()[maximumCount / 4]
        sessions = sessions.filter { $0.value.expires > limit }
    }
}
