/// How a client proves who it is. A client certificate (``TLSOptions``) needs no credentials.
///
/// Printing a value never shows its secret.
public struct Credentials: Sendable, CustomStringConvertible, CustomReflectable {
    package enum Kind: Sendable {
        case password(user: String, provider: @Sendable () async throws -> String)
        case token(String)
        case provider(@Sendable () async throws -> String)
        /// The token command of `moonctl`. It may wait for a person, so it has a time limit of its own, and its time
        /// does not count against that of a call. It gets the last token that a member has rejected.
        case command(@Sendable (_ rejected: String?) async throws -> String)
    }

    package let kind: Kind

    package init(kind: Kind) { self.kind = kind }

    /// Logs in, and logs in again whenever a member rejects the token. It also works while authentication is off.
    public static func password(user: String, password: String) -> Credentials {
        passwordProvider(user: user) { password }
    }

    /// Like ``password(user:password:)``, but asks `provider` before each login. So the password can change while the client
    /// runs, for example in a mounted file. A call of the provider is cancelled after the request timeout.
    public static func passwordProvider(user: String, _ provider: @escaping @Sendable () async throws -> String)
        -> Credentials
    {
        Credentials(kind: .password(user: user, provider: provider))
    }

    /// Sends a token that somebody else has issued, for example a JWT.
    public static func token(_ token: String) -> Credentials { Credentials(kind: .token(token)) }

    /// Asks `provider` for a token before the first request, and whenever a member rejects the last one. A call of the
    /// provider is cancelled after the request timeout.
    public static func tokenProvider(_ provider: @escaping @Sendable () async throws -> String) -> Credentials {
        Credentials(kind: .provider(provider))
    }

    /// The kind of the credentials, without the secret.
    public var description: String {
        if case .password(let user, _) = kind { "the password of \(user)" } else { "a token" }
    }

    /// Keeps the secret out of `dump`.
    public var customMirror: Mirror { Mirror(self, children: []) }
}
