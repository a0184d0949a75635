import MoonraftText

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
