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
    /// `ip:port` of the client.
    package let peer: String
    /// The common name of a verified client certificate, for the audit records of a caller without a user.
    package let certificate: String
    package let source: Source
    /// Seconds since 1970 after which the identity must not be used; nil if it never expires.
    package let expires: Double?
    /// What all members must know to accept a token for this identity, apart from the token. Set only after a password.
    package let login: PluginLogin?

    package init(
        user: String = "", roles: [String] = [], peer: String = "", certificate: String = "", source: Source = .none,
        expires: Double? = nil, login: PluginLogin? = nil
    ) {
        self.user = user
        self.roles = roles
        self.peer = peer
        self.certificate = certificate
        self.source = source
        self.expires = expires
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
    }

    package var credential: Credential
    package var peer = ""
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
    /// A password on an event loop: pass it to the worker's ``HookChain``.
    case needsWorker
    /// A hook reads the store, which may not have all acknowledged writes yet. Retry after a read index.
    case needsReadIndex
}
