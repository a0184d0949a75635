import MoonraftText

/// What a token says about its bearer.
package struct TokenClaims: Equatable, Sendable {
    package let user: String
    /// etcd's auth revision when the token was issued.
    package let revision: UInt64
    /// In seconds since 1970. Nil if the token never expires; etcd accepts such tokens from others.
    package let expires: Double?
}

/// Signs and verifies the tokens of users, in the same form as etcd: each accepts the tokens of the other.
package struct TokenSigner: Sendable {
    private let algorithm: JWTAlgorithm
    private let lifetime: Double
    /// Nil if there is only a public key.
    private let signingKey: JWTSigningKey?
    private let verifier: JWTKeySet

    /// - Parameter read: reads a key file.
    package init(_ options: TokenOptions, read: (String) throws(JWTError) -> [UInt8]) throws(JWTError) {
        algorithm = options.algorithm
        lifetime = Double(options.lifetime.components.seconds) + Double(options.lifetime.components.attoseconds) / 1e18
        let material: JWTKeySet.Material
        if options.algorithm.isSymmetric {
            guard let file = options.privateKeyFile else { throw JWTError("\(algorithm.rawValue) needs priv-key") }
            let secret = try read(file)
            guard !secret.isEmpty else { throw JWTError("\(file): the secret is empty") }
            material = .secret(secret)
            signingKey = .secret(secret)
        } else {
            let privateKey = try options.privateKeyFile.map { file throws(JWTError) in
                guard let key = PrivateKey(pem: try JWTKeySet.pem(read(file), file: file)) else {
                    throw JWTError("\(file): not a private key in PEM without a password")
                }
                return key
            }
            let publicKey = try options.publicKeyFile.map { file throws(JWTError) in
                guard let key = PublicKey(pem: try JWTKeySet.pem(read(file), file: file)) else {
                    throw JWTError("\(file): neither a public key nor a certificate in PEM")
                }
                return key
            }
            guard let key = publicKey ?? privateKey?.publicKey else {
                throw JWTError("\(algorithm.rawValue) needs pub-key, priv-key or both")
            }
            if let privateKey, privateKey.publicKey.numbers != key.numbers {
                throw JWTError("pub-key and priv-key do not belong together")
            }
            guard key.kind == algorithm.keyKind else { throw JWTError("the key is not for \(algorithm.rawValue)") }
            material = .key(try JWTKeySet.checked(key))
            signingKey = privateKey.map(JWTSigningKey.key)
        }
        verifier = try JWTKeySet(
            keys: [JWTKeySet.Key(id: nil, algorithm: algorithm, material: material)], algorithms: [algorithm])
    }

    /// A token for a user. `now` is in seconds since 1970.
    package func sign(user: String, revision: UInt64, now: Double) throws(JWTError) -> String {
        guard let signingKey else { throw JWTError("without priv-key, tokens can be verified but not signed") }
        let claims = TextBuffer(capacity: 128)
        claims.add("{\"exp\":")
        claims.add(decimal: Int64(now + lifetime))
        claims.add(",\"revision\":")
        claims.add(decimal: revision)
        claims.add(",\"username\":")
        claims.add(json: user)
        claims.add("}")
        let token = signingKey.token(
            header: "{\"alg\":\"\(algorithm.rawValue)\",\"typ\":\"JWT\"}",
            claims: String(decoding: claims.copy, as: UTF8.self), algorithm: algorithm)
        guard let token else { throw JWTError("the token cannot be signed") }
        return token
    }

    /// The claims of a token that this key signed and that has not expired. Throws the reason to reject any other.
    package func verify(_ token: [UInt8], now: Double) throws(JWTError) -> TokenClaims {
        var options = JWTOptions()
        options.required = ["username", "revision"]
        // etcd allows no clock skew.
        options.leeway = 0
        let claims = try verifier.verify(token, options, now: now)
        guard let user = claims["username"]?.string else { throw JWTError("the claim username is not a string") }
        guard let revision = claims["revision"]?.number.flatMap({ UInt64(exactly: $0.rounded(.down)) }) else {
            throw JWTError("the claim revision is not a revision")
        }
        return TokenClaims(user: user, revision: revision, expires: claims["exp"]?.number)
    }
}

/// What signs tokens.
package enum JWTSigningKey: Sendable {
    case key(PrivateKey)
    case secret([UInt8])

    /// A compact token. `header` and `claims` are JSON objects. Nil if the algorithm is not for this key.
    package func token(header: String, claims: String, algorithm: JWTAlgorithm) -> String? {
        let signed = Base64URL.encode(Array(header.utf8)) + "." + Base64URL.encode(Array(claims.utf8))
        let signature = Array(signed.utf8).withUnsafeBytes { bytes -> [UInt8]? in
            switch (self, algorithm.method) {
            case (.key(let key), let method?) where key.publicKey.kind == algorithm.keyKind:
                key.signature(of: bytes, method)
            case (.secret(let secret), nil): algorithm.hmacKey(secret).code(bytes).bytes
            default: nil
            }
        }
        return signature.map { signed + "." + Base64URL.encode($0) }
    }
}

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
