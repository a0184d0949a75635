import MoonraftCryptography
import Synchronization

/// What the `init` hook of a binding has declared about credentials. Its VMs share this, so each key set is read once.
final class CredentialSources: Sendable {
    static let maxKeySets = 64

    private struct Entry {
        let keys: FollowedKeys
        let client: LoginProvider.Client?
    }

    /// Set by `hook.certificates`.
    let acceptsCertificates = Atomic(false)
    private let entries = Mutex([Entry]())
    /// The issuers of the binding that this one replaces. Files are read again, so that a reload checks them.
    private let inherited: [FollowedKeys]

    init(replacing previous: CredentialSources?) { inherited = previous?.keySets.filter { $0.issuer != nil } ?? [] }

    var keySets: [FollowedKeys] { entries.withLock { $0.map(\.keys) } }

    var loginProviders: [LoginProvider] {
        entries.withLock { $0 }.compactMap { entry in
            guard let issuer = entry.keys.issuer, let client = entry.client else { return nil }
            return LoginProvider(issuer: issuer, client: client, endpoints: entry.keys.endpoints)
        }
    }

    func follow(
        _ source: FollowedKeys.Source, algorithms: Set<JWTAlgorithm>?, maxAge: Double, client: LoginProvider.Client?,
        _ environment: FollowedKeys.Environment
    ) throws(JWTError) -> FollowedKeys {
        let known = (keySets + inherited).first {
            $0.source == source && $0.algorithms == algorithms && $0.maxAge == maxAge
        }
        let keys =
            if let known { known } else {
                try FollowedKeys(source, algorithms: algorithms, maxAge: maxAge, environment)
            }
        try entries.withLock { entries throws(JWTError) in
            if entries.contains(where: { $0.keys === keys && $0.client == client }) { return }
            guard entries.count < Self.maxKeySets else { throw JWTError("more than \(Self.maxKeySets) key sets") }
            entries.append(Entry(keys: keys, client: client))
        }
        return keys
    }
}
