import MoonraftCryptography
import Synchronization

/// What the `init` hook of a binding has declared about credentials and access. Its VMs share this, so each key set is read once.
final class CredentialSources: Sendable {
    static let maxKeySets = 64

    /// Set by `hook.certificates`.
    let acceptsCertificates = Atomic(false)
    /// Set by `hook.cluster_roles`.
    let reliesOnRoles = Atomic(false)
    /// Set by `hook.lease_prefixes`.
    let leasePrefixes = Mutex<Set<[UInt8]>?>(nil)
    private let followed = Mutex([FollowedKeys]())
    /// The issuers of the binding that this one replaces. Files are read again, so that a reload checks them.
    private let inherited: [FollowedKeys]

    init(replacing previous: CredentialSources?) { inherited = previous?.keySets.filter { $0.issuer != nil } ?? [] }

    var keySets: [FollowedKeys] { followed.withLock { $0 } }

    func follow(
        _ source: FollowedKeys.Source, algorithms: Set<JWTAlgorithm>?, maxAge: Double,
        _ environment: FollowedKeys.Environment
    ) throws(JWTError) -> FollowedKeys {
        let known = (keySets + inherited).first {
            $0.source.identity == source.identity && $0.algorithms == algorithms && $0.maxAge == maxAge
        }
        let keys =
            if let known { known } else {
                try FollowedKeys(source, algorithms: algorithms, maxAge: maxAge, environment)
            }
        try followed.withLock { followed throws(JWTError) in
            if followed.contains(where: { $0 === keys }) { return }
            guard followed.count < Self.maxKeySets else { throw JWTError("more than \(Self.maxKeySets) key sets") }
            followed.append(keys)
        }
        return keys
    }
}
