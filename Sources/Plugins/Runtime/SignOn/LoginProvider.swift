/// An OpenID provider at which people can log in.
package struct LoginProvider: Sendable {
    /// The registration of the cluster at the provider.
    package struct Client: Sendable, Equatable {
        package let id: String
        package let secret: String?
        package let scopes: [String]
    }

    package let issuer: OpenIDIssuer
    package let client: Client
    /// Nil until this member has reached the provider.
    package let endpoints: OpenIDEndpoints?
}
