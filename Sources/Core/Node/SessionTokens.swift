// The tokens with which users authenticate after they have logged in. Every member learns a token from the log, when
// the `authenticate` command is applied. They are kept in memory only: after a restart, clients log in again, as with
// etcd's simple tokens.

import MoonraftBase
import MoonraftStateMachine
import MoonraftThreads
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

/// The valid tokens of logins that plugins have accepted. Any thread.
package final class PluginLogins: Sendable {
    private let logins: Mutex<ExpiringTokens<PluginLogin>>

    /// - Parameter lifetime: how long an unused token stays valid (etcd's `auth-token-ttl`).
    package init(lifetime: Duration) {
        logins = Mutex(ExpiringTokens(lifetime: lifetime))
    }

    /// Nil when the token is not known. Restarts the token's lifetime.
    package func login(of token: [UInt8], now: Instant = Instant.now) -> PluginLogin? {
        logins.withLock { $0.use(token, now: now) }
    }

    package func add(_ login: PluginLogin, now: Instant = Instant.now) {
        logins.withLock { $0.add([UInt8](login.token.utf8), login, now: now) }
    }
}

/// etcd's simple tokens: 16 random letters, a dot and a number.
package enum SimpleToken {
    private static let letters = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz".utf8)
    private static let letterCount = 16

    /// etcd reads the number as an index of its own log, and waits for that entry before it looks at the token. With 0, an etcd
    /// that has replaced this cluster rejects the token at once, so the client logs in again.
    package static func make() -> String {
        String(decoding: (0..<letterCount).compactMap { _ in letters.randomElement() }, as: UTF8.self) + ".0"
    }

    /// Whether a token has this form.
    package static func matches(_ token: [UInt8]) -> Bool {
        token.dropFirst(letterCount).first == UInt8(ascii: ".")
            && token.prefix(letterCount).allSatisfy(letters.contains)
            && UInt64(String(decoding: token.dropFirst(letterCount + 1), as: UTF8.self)) != nil
    }
}

/// Tokens that expire when they have not been used for a while, each with the value that it stands for.
package struct ExpiringTokens<Value: Sendable>: Sendable {
    private struct Entry {
        let value: Value
        var expires: Instant
    }

    /// The maximum number of tokens kept. When the table is full, the quarter that would expire next is evicted.
    package static var maxCount: Int { 65_536 }
    /// Most tokens are never looked up after their expiry, so `add` removes them, this often in one lifetime.
    private static var sweepsPerLifetime: Int { 8 }

    private var entries: [[UInt8]: Entry] = [:]
    private var nextSweep = Instant.distantPast
    private let lifetime: Duration

    package init(lifetime: Duration) { self.lifetime = lifetime }

    package var count: Int { entries.count }

    /// The value of a token; nil when the token is not valid. Restarts the token's lifetime.
    package mutating func use(_ token: [UInt8], now: Instant) -> Value? {
        guard let index = entries.index(forKey: token) else { return nil }
        guard entries.values[index].expires > now else {
            entries.remove(at: index)
            return nil
        }
        entries.values[index].expires = now + lifetime
        return entries.values[index].value
    }

    package mutating func add(_ token: [UInt8], _ value: Value, now: Instant) {
        if now >= nextSweep || count >= Self.maxCount {
            nextSweep = now + lifetime / Self.sweepsPerLifetime
            entries = entries.filter { $0.value.expires > now }
        }
        if count >= Self.maxCount {
            let limit = entries.values.map(\.expires).sorted()[count / 4]
            entries = entries.filter { $0.value.expires > limit }
        }
        entries[token] = Entry(value: value, expires: now + lifetime)
    }

    package mutating func removeAll(where isRemoved: (Value) -> Bool = { _ in true }) {
        entries = entries.filter { !isRemoved($0.value.value) }
    }
}
