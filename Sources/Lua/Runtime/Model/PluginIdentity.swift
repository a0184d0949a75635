import MoonraftStateMachine

/// The caller of a request.
///
/// It is created once for a connection or token and used for all its requests. Hooks compare it by reference, and copy
/// it only if it differs.
package final class PluginIdentity: Sendable {
    package enum Source: String, Sendable {
        case none
        /// An `authn` hook.
        case plugin
        /// The users of the cluster (`etcdctl user`).
        case core
        /// No client: a timer or a job of a plugin.
        case timer
        /// No client: the member deletes keys by itself.
        case member
    }

    /// The caller when a lease expires or a lock call gives up.
    package static let member = PluginIdentity(user: "moonraft:member", source: .member)

    /// Empty when anonymous.
    package let user: String
    package let roles: [String]
    /// Nil if they are unknown, as in the replay of an audit record.
    package let claims: Claims?
    /// `ip:port` of the client.
    package let peer: String
    /// The common name of a verified client certificate, for the audit records of a caller without a user.
    package let certificate: String
    package let source: Source
    /// Seconds since 1970 after which the identity must not be used; nil if it never expires.
    package let expires: Double?
    /// Whether `roles` are roles of the cluster, so that the caller needs no user there.
    package let isExternal: Bool
    /// Whether nothing but these roles restricts the caller.
    package let reliesOnRoles: Bool
    /// Whether the operator has not chosen the name, so that it must not select a user of the cluster with the role root.
    package let isUnprivileged: Bool
    /// What all members must know to accept a token for this identity. Set only after a password. Its token is empty, unless
    /// the password is itself the token.
    package let login: PluginLogin?

    /// What a change keeps of this caller. A certificate stands in for a missing user.
    package var authorName: String { user.isEmpty && !certificate.isEmpty ? "CN=" + certificate : user }

    package init(
        user: String = "", roles: [String] = [], peer: String = "", certificate: String = "", source: Source = .none,
        expires: Double? = nil, isExternal: Bool = false, reliesOnRoles: Bool = false, isUnprivileged: Bool = false,
        login: PluginLogin? = nil,
        claims: Claims? = .empty
    ) {
        self.user = user
        self.roles = roles
        self.claims = claims
        self.peer = peer
        self.certificate = certificate
        self.source = source
        self.expires = expires
        self.isExternal = isExternal
        self.reliesOnRoles = reliesOnRoles
        self.isUnprivileged = isUnprivileged
        self.login = login
    }
}

/// A credential to be checked by the `authn` hooks.
package struct AuthnRequest: Sendable {
    package enum Credential: Sendable {
        case password(user: String, password: [UInt8])
        case token([UInt8])
        /// The token of a login, which may have been made under earlier plugins.
        case login(PluginLogin)
        case certificate(spiffeID: String, expires: Double)

        /// The identity ends then at the latest, whatever the hook says.
        package var expires: Double? {
            switch self {
            case .password, .token: nil
            case .login(let login): login.expires
            case .certificate(_, let expires): expires
            }
        }
    }

    package var credential: Credential
    package var peer = ""
    /// Whether the outcome may be ``AuthnOutcome/needsKeys(_:)``.
    package var canWaitForKeys = false
    /// Nil if no plugin has a provider.
    package var providerCalls: ProviderCalls?
    /// Request metadata with lower-case names; `authorization` and `token` are never shown to plugins.
    package var metadata: [(name: String, value: String)] = []

    package init(_ credential: Credential) { self.credential = credential }
}

/// The result of the `authn` hooks for a credential.
package enum AuthnOutcome: Sendable {
    case identity(PluginIdentity)
    /// No plugin knows the credential.
    case pass
    /// A plugin rejected it or failed. The message is for the log and audit records, not for the client.
    case deny(text: String)
    /// A plugin has failed because its provider has not responded, so the credential may well be valid.
    case unavailable(text: String)
    /// A password on an event loop: pass it to the worker's ``HookChain``.
    case needsWorker
    /// A hook reads the store, which may not have all acknowledged writes yet. Retry after a read index.
    case needsReadIndex
    /// No plugin has accepted the credential, but its key may be new. Retry when these keys have been refreshed.
    case needsKeys(FollowedKeys)
    /// A hook has asked a provider. Retry when the call that ``AuthnRequest/providerCalls`` awaits has finished.
    case needsProvider
}

/// What an `authn` hook has passed on about a caller, usually the claims of a token. Other hooks read it as `id.claims`.
package struct Claims: Sendable {
    package static let empty = Claims(encoded: LuaEncoder.encode(.map([])))
    /// The claims of the largest token fit, even if they are all short numbers.
    static let maxBytes = 256 << 10

    /// In the form that a VM reads, so a hook that asks for them only pays for its own copy.
    let encoded: [UInt8]

    package var table: LuaValue { encoded.withUnsafeBytes(LuaDecoder.decode) }
}

extension Claims {
    package init(_ table: LuaValue) throws(HostError) {
        guard let pairs = table.pairs, pairs.allSatisfy({ $0.key.bytes != nil }) else {
            throw HostError("claims must be a table with string keys")
        }
        // In another VM, the number of a handle would name a secret of that plugin.
        guard Self.isData(table) else { throw HostError("claims cannot contain secrets or other objects") }
        self.init(encoded: LuaEncoder.encode(.map(pairs)))
        guard encoded.count <= Self.maxBytes else {
            throw HostError("claims have \(encoded.count) bytes, at most \(Self.maxBytes)")
        }
    }

    private static func isData(_ value: LuaValue) -> Bool {
        switch value {
        case .handle: false
        case .array(let items): items.allSatisfy(isData)
        case .map(let pairs): pairs.allSatisfy { isData($0.key) && isData($0.value) }
        case .null, .jsonNull, .boolean, .integer, .number, .string: true
        }
    }
}
