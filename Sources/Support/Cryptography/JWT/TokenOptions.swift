import MoonraftText

/// What etcd's flag `--auth-token` says about JSON web tokens:
/// `jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=5m`.
package struct TokenOptions: Equatable, Sendable {
    package let algorithm: JWTAlgorithm
    package private(set) var publicKeyFile: String?
    /// The private key, or the shared secret of an HS algorithm.
    package private(set) var privateKeyFile: String?
    /// How long a new token is valid.
    package private(set) var lifetime = Duration.seconds(300)

    /// Nil if the value selects simple tokens.
    package init?(authToken value: String) throws(JWTError) {
        let parts = SettingText.list(value)
        if parts.filter({ !$0.isEmpty }) == ["simple"] { return nil }
        guard parts.first == "jwt" else {
            throw JWTError("expected \"simple\" or \"jwt,sign-method=…\", found \"\(value)\"")
        }
        var values: [String: String] = [:]
        for part in parts.dropFirst() {
            let pair = part.split(separator: "=", omittingEmptySubsequences: false).map(String.init)
            guard pair.count == 2 else { throw JWTError("expected NAME=VALUE, found \"\(part)\"") }
            guard values.updateValue(pair[1], forKey: pair[0]) == nil else {
                throw JWTError("\(pair[0]) is given twice")
            }
        }
        /// As in etcd, an empty value is the same as none.
        func take(_ name: String) -> String? {
            guard let value = values.removeValue(forKey: name), !value.isEmpty else { return nil }
            return value
        }
        let method = take("sign-method") ?? ""
        guard let algorithm = JWTAlgorithm(rawValue: method) else {
            let known = JWTAlgorithm.allCases.map(\.rawValue).joined(separator: ", ")
            throw JWTError("sign-method is \"\(method)\", but must be one of \(known)")
        }
        self.algorithm = algorithm
        publicKeyFile = take("pub-key")
        privateKeyFile = take("priv-key")
        if let text = take("ttl") {
            do {
                lifetime = try SettingText.duration(text)
            } catch {
                throw JWTError("ttl: \(error.message)")
            }
            guard lifetime > .zero else { throw JWTError("ttl must be longer than 0") }
        }
        if let unknown = values.keys.min() {
            throw JWTError("unknown option \"\(unknown)\"; expected sign-method, pub-key, priv-key or ttl")
        }
    }
}
