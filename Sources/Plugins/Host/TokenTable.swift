// Tokens issued by Authenticate. Like etcd's simple tokens, they are kept in memory and lost at a restart.

import MoonraftBase
import MoonraftNode
import MoonraftPluginRuntime
import Synchronization

/// The tokens in use. Shared by all loops.
package final class TokenTable: Sendable {
    /// etcd's `auth-token-ttl`, refreshed on use.
    private static let lifetime: Duration = .seconds(300)

    private let entries = Mutex(ExpiringTokens<PluginIdentity>(lifetime: lifetime))

    /// A simple token in etcd's format: 16 random letters, a dot and a number.
    package static func newToken(_ number: some BinaryInteger) -> String {
        let letters = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz")
        return String((0..<16).compactMap { _ in letters.randomElement() }) + ".\(number)"
    }

    /// Issues a token that ends with the revision.
    package func issue(_ identity: PluginIdentity, revision: Int64) -> String {
        let token = Self.newToken(revision)
        entries.withLock { $0.add(Array(token.utf8), identity, now: Instant.now) }
        return token
    }

    /// Returns the owner of a token and extends its lifetime.
    package func find(_ token: [UInt8]) -> PluginIdentity? {
        entries.withLock { entries in
            let identity = entries.use(token, now: Instant.now)
            guard let expires = identity?.expires, expires <= timeSince1970().inSeconds else {
                return identity
            }
            entries.remove(token)
            return nil
        }
    }

    /// Drops all tokens, because a reload may have changed permissions.
    func removeAll() { entries.withLock { $0.removeAll() } }
}
