import Cryptography
import Text

// Verifies JSON web tokens (RFC 7515, 7517, 7518, 7519, 8037). It is synchronous, so a hook can use it.
//
// It resists the known attacks:
// - The type of the key and the configured list decide about the algorithm. The token's header must agree with them.
// - The algorithm `none` is not supported.
// - A public key is never used as an HMAC secret.
// - Critical header extensions are refused.
// - The sizes of tokens and key sets are limited.

/// Why a key set cannot be loaded, or why a token is refused. The text contains no secrets.
package struct JWTError: Error, Equatable, Sendable {
    package let message: String
    package init(_ message: String) { self.message = message }
}

/// Keys that verify tokens. Immutable.
package final class JWTKeySet: Sendable {
    enum Material: Sendable {
        case key(PublicKey)
        case secret([UInt8])
    }

    struct Key: Sendable {
        let id: String?
        /// The only algorithm for this key, if the key set names one.
        let algorithm: JWTAlgorithm?
        let material: Material

        func fits(_ algorithm: JWTAlgorithm) -> Bool {
            if let only = self.algorithm, only != algorithm { return false }
            return switch material {
            case .key(let key): algorithm.keyKind == key.kind
            case .secret: algorithm.isSymmetric
            }
        }
    }

    package static let maximumKeys = 64
    package static let maximumTokenBytes = 16 << 10
    static let minimumRSABits = 2048

    let keys: [Key]
    /// Nil: every asymmetric algorithm that fits the key.
    let algorithms: Set<JWTAlgorithm>?

    init(keys: [Key], algorithms: Set<JWTAlgorithm>?) throws(JWTError) {
        guard !keys.isEmpty else { throw JWTError("the key set has no usable key") }
        guard keys.count <= Self.maximumKeys else { throw JWTError("more than \(Self.maximumKeys) keys") }
        self.keys = keys
        self.algorithms = algorithms
    }

    /// A shared secret for HS256, HS384, HS512; the algorithms must be listed.
    package convenience init(secret: [UInt8], algorithms: Set<JWTAlgorithm>?) throws(JWTError) {
        guard let algorithms, !algorithms.isEmpty, algorithms.allSatisfy(\.isSymmetric) else {
            throw JWTError("a secret needs algorithms = { \"HS256\" } or another HS algorithm, and no others")
        }
        guard secret.count >= 16 else { throw JWTError("an HS secret has at least 16 bytes") }
        try self.init(keys: [Key(id: nil, algorithm: nil, material: .secret(secret))], algorithms: algorithms)
    }

    /// JWKS (JSON) or public keys in PEM.
    package convenience init(file bytes: [UInt8], algorithms: Set<JWTAlgorithm>?) throws(JWTError) {
        let first = bytes.first { $0 != 0x20 && $0 != 0x09 && $0 != 0x0A && $0 != 0x0D }
        if first == UInt8(ascii: "{") {
            try self.init(keys: try Self.jwks(bytes, algorithms), algorithms: algorithms)
        } else {
            if let algorithms, algorithms.contains(where: \.isSymmetric) {
                throw JWTError("public keys in PEM cannot be used with HS algorithms")
            }
            try self.init(keys: try Self.pem(String(decoding: bytes, as: UTF8.self)), algorithms: algorithms)
        }
    }

    // MARK: - Reading keys

    private static func pem(_ text: String) throws(JWTError) -> [Key] {
        var keys: [Key] = []
        var lines: [Substring] = []
        var inside = false
        for line in text.lines where !line.isEmpty {
            if line.hasPrefix("-----BEGIN ") {
                guard line == "-----BEGIN PUBLIC KEY-----" || line == "-----BEGIN RSA PUBLIC KEY-----" else {
                    throw JWTError("only public keys are read from PEM, found \(line.prefix(40))")
                }
                inside = true
                lines = []
            }
            if inside { lines.append(line) }
            if inside && line.hasPrefix("-----END ") {
                inside = false
                keys.append(
                    Key(id: nil, algorithm: nil, material: try material(pem: lines.joined(separator: "\n") + "\n")))
            }
        }
        guard !inside else { throw JWTError("a PEM block is not finished") }
        return keys
    }

    private static func material(pem: String) throws(JWTError) -> Material {
        guard let key = PublicKey(pem: Array(pem.utf8)) else {
            throw JWTError("a PEM block is no RSA, P-256, P-384, P-521 or Ed25519 public key")
        }
        return .key(try checked(key))
    }

    /// Refuses keys that are too short to be safe, or so long that each verification is slow.
    static func checked(_ key: PublicKey) throws(JWTError) -> PublicKey {
        guard key.kind != .rsa || (minimumRSABits...16384).contains(key.bits) else {
            throw JWTError("RSA keys have 2048 to 16384 bits, this one has \(key.bits)")
        }
        return key
    }

    private static func jwks(_ bytes: [UInt8], _ algorithms: Set<JWTAlgorithm>?) throws(JWTError) -> [Key] {
        let json: JSONValue
        do {
            json = try JSONValue.parse(bytes)
        } catch {
            throw JWTError("the key set is not JSON: \(error.message) at byte \(error.offset + 1)")
        }
        guard let items = json["keys"]?.items else { throw JWTError("the key set has no array \"keys\"") }
        var keys: [Key] = []
        for (index, item) in items.enumerated() {
            let place = "key \(index + 1)"
            // Skip keys for encryption, and keys of unknown types.
            if let use = item["use"]?.string, use != "sig" { continue }
            if let operations = item["key_ops"]?.items, !operations.contains(where: { $0.string == "verify" }) {
                continue
            }
            var algorithm: JWTAlgorithm?
            if let name = item["alg"]?.string {
                guard let known = JWTAlgorithm(rawValue: name) else { continue }
                algorithm = known
            }
            guard let material = try material(item, place, algorithms) else { continue }
            keys.append(Key(id: item["kid"]?.string, algorithm: algorithm, material: material))
        }
        return keys
    }

    private static func material(
        _ item: JSONValue, _ place: String, _ algorithms: Set<JWTAlgorithm>?
    ) throws(JWTError) -> Material? {
        func field(_ name: String) throws(JWTError) -> [UInt8] {
            guard let text = item[name]?.string, let bytes = Base64URL.decode(text), !bytes.isEmpty else {
                throw JWTError("\(place): the field \"\(name)\" is missing or not base64url")
            }
            return bytes
        }
        let numbers: PublicNumbers
        switch (item["kty"]?.string, item["crv"]?.string) {
        case ("RSA", _): numbers = .rsa(n: try field("n"), e: try field("e"))
        case ("EC", "P-256"): numbers = .curve(.p256, x: try field("x"), y: try field("y"))
        case ("EC", "P-384"): numbers = .curve(.p384, x: try field("x"), y: try field("y"))
        case ("EC", "P-521"): numbers = .curve(.p521, x: try field("x"), y: try field("y"))
        case ("OKP", "Ed25519"): numbers = .ed25519(x: try field("x"))
        case ("oct", _):
            guard let algorithms, algorithms.contains(where: \.isSymmetric) else {
                throw JWTError("\(place): an oct key needs its HS algorithm in algorithms")
            }
            let secret = try field("k")
            guard secret.count >= 16 else { throw JWTError("\(place): an HS secret has at least 16 bytes") }
            return .secret(secret)
        default: return nil
        }
        guard let key = PublicKey(numbers) else { throw JWTError("\(place): not a valid key") }
        return .key(try checked(key))
    }
}
