// Tokens issued by Authenticate. Like etcd's simple tokens, they are kept in memory and lost at a restart.

import MoonraftNode
import MoonraftPluginRuntime
import Synchronization

/// The tokens in use. Shared by all loops.
package final class TokenTable: Sendable {
    private struct Entry {
        let identity: PluginIdentity
        var expires: UInt64
    }

    private let entries = Mutex<[[UInt8]: Entry]>([:])
    /// etcd's `auth-token-ttl`, refreshed on use.
    private static let lifetimeNanoseconds: UInt64 = 300_000_000_000
    /// The maximum number of tokens. When it is reached, those that expire soonest are dropped.
    private static let maxTokens = 65_536

    /// A simple token in etcd's format: 16 random letters, a dot and a number.
    package static func newToken(_ number: some BinaryInteger) -> String {
        let letters = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz")
        return String((0..<16).compactMap { _ in letters.randomElement() }) + ".\(number)"
    }

    /// Issues a token that ends with the revision.
    package func issue(_ identity: PluginIdentity, revision: Int64) -> String {
        let token = Self.newToken(revision)
        let now = monotonicNanoseconds()
        entries.withLock { entries in
            if entries.count >= Self.maxTokens { Self.shrink(&entries, now: now) }
            entries[Array(token.utf8)] = Entry(identity: identity, expires: now &+ Self.lifetimeNanoseconds)
        }
        return token
    }

    /// Returns the owner of a token and extends its lifetime.
    package func find(_ token: [UInt8]) -> PluginIdentity? {
        let now = monotonicNanoseconds()
        return entries.withLock { entries in
            guard let entry = entries[token] else { return nil }
            let hasEnded = entry.identity.expires.map {
                $0 <= Double(wallClockNanoseconds()) / 1e9
            }
            if entry.expires <= now || hasEnded == true {
                entries[token] = nil
                return nil
            }
            entries[token]?.expires = now &+ Self.lifetimeNanoseconds
            return entry.identity
        }
    }

    /// Drops all tokens, because a reload may have changed permissions.
    func removeAll() { entries.withLock { $0.removeAll() } }

    private static func shrink(_ entries: inout [[UInt8]: Entry], now: UInt64) {
        entries = entries.filter { $0.value.expires > now }
        guard entries.count >= maxTokens else { return }
        let ends = entries.values.map(\.expires).sorted()
        let limit = ends[ends.count / 4]
        entries = entries.filter { $0.value.expires > limit }
    }
}
