/// The signature algorithms that are accepted.
package enum JWTAlgorithm: String, CaseIterable, Sendable {
    case rs256 = "RS256"
    case rs384 = "RS384"
    case rs512 = "RS512"
    case ps256 = "PS256"
    case ps384 = "PS384"
    case ps512 = "PS512"
    case es256 = "ES256"
    case es384 = "ES384"
    case es512 = "ES512"
    case edDSA = "EdDSA"
    case hs256 = "HS256"
    case hs384 = "HS384"
    case hs512 = "HS512"

    /// RFC 9864 has renamed `EdDSA` to `Ed25519`. Keys, tokens and lists change at different times, so either name matches both.
    package init?(name: String) { self.init(rawValue: name == "Ed25519" ? Self.edDSA.rawValue : name) }

    package var isSymmetric: Bool { self == .hs256 || self == .hs384 || self == .hs512 }

    /// The only kind of key for this algorithm; nil if it uses a shared secret.
    package var keyKind: KeyKind? {
        switch self {
        case .rs256, .rs384, .rs512, .ps256, .ps384, .ps512: .rsa
        case .es256: .p256
        case .es384: .p384
        case .es512: .p521
        case .edDSA: .ed25519
        case .hs256, .hs384, .hs512: nil
        }
    }

    private var hash: HashFunction {
        switch self {
        case .rs256, .ps256, .es256, .hs256: .sha256
        case .rs384, .ps384, .es384, .hs384: .sha384
        case .rs512, .ps512, .es512, .hs512, .edDSA: .sha512
        }
    }

    /// How a key signs; nil for a shared secret.
    var method: SignatureMethod? {
        switch self {
        case .rs256, .rs384, .rs512: .rsa(hash)
        case .ps256, .ps384, .ps512: .pss(hash)
        case .es256, .es384, .es512: .ecdsa(hash)
        case .edDSA: .ed25519
        case .hs256, .hs384, .hs512: nil
        }
    }

    func hmacKey(_ secret: [UInt8]) -> HMACKey { HMACKey(hash, secret) }
}
