import MoonraftText

// Verifies JSON web tokens (RFC 7515, 7517, 7518, 7519, 8037, 9864). It is synchronous, so a hook can use it.
//
// It resists the known attacks:
// - The type of the key and the configured list decide about the algorithm. The token's header must agree with them.
// - The algorithm `none` is not supported.
// - A public key is never used as an HMAC secret.
// - Critical header extensions are rejected.
// - The sizes of tokens and key sets are limited.

/// Why a key set cannot be loaded, or why a token is rejected. The message contains no secrets.
package struct JWTError: Error, Equatable, Sendable {
    package let message: String
    package init(_ message: String) { self.message = message }

    package static let noKey = JWTError("no key for this token")
    package static let wrongSignature = JWTError("the signature does not match")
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

    package static let maxKeys = 64
    /// As large as all headers of a request may be. Some providers list hundreds of groups.
    package static let maxTokenBytes = 64 << 10
    static let minimumRSABits = 2048
    private static let maxReasons = 8

    let keys: [Key]
    /// Nil: every asymmetric algorithm that fits the key.
    let algorithms: Set<JWTAlgorithm>?
    /// Which keys of the file cannot verify tokens, and why. Nil if all can.
    package let skipped: String?

    init(keys: [Key], skipped: String? = nil, algorithms: Set<JWTAlgorithm>?) throws(JWTError) {
        guard !keys.isEmpty else {
            throw JWTError("the key set has no usable key" + (skipped.map { " (\($0))" } ?? ""))
        }
        guard keys.count <= Self.maxKeys else { throw JWTError("more than \(Self.maxKeys) keys") }
        self.keys = keys
        self.skipped = skipped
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

    /// JWKS (JSON) or public keys in PEM. Skips the keys that it cannot use (RFC 7517, section 5), because an issuer
    /// publishes one set for all its consumers.
    package convenience init(file: [UInt8], algorithms: Set<JWTAlgorithm>?) throws(JWTError) {
        let bytes = Array(TextFile.withoutMark(file[...]))
        var keys: [Key] = []
        var reasons: [String] = []
        func add(_ read: () throws(JWTError) -> Key) {
            do {
                keys.append(try read())
            } catch {
                reasons.append("key \(keys.count + reasons.count + 1): \(error.message)")
            }
        }
        let first = bytes.first { $0 != 0x20 && $0 != 0x09 && $0 != 0x0A && $0 != 0x0D }
        if first == UInt8(ascii: "{") {
            do { _ = try TextFile.text(bytes) } catch { throw JWTError("\(error)") }
            for item in try Self.items(bytes) { add { () throws(JWTError) in try Self.key(item, algorithms) } }
        } else {
            if let algorithms, algorithms.contains(where: \.isSymmetric) {
                throw JWTError("public keys in PEM cannot be used with HS algorithms")
            }
            for block in try Self.blocks(String(decoding: try Self.pem(bytes), as: UTF8.self)) {
                add { () throws(JWTError) in try Self.key(pem: block) }
            }
        }
        let more = reasons.count - Self.maxReasons
        let listed = reasons.prefix(Self.maxReasons) + (more > 0 ? ["and \(more) more"] : [])
        try self.init(
            keys: keys, skipped: listed.isEmpty ? nil : listed.joined(separator: "; "), algorithms: algorithms)
    }

    // MARK: - Reading keys

    static func pem(_ bytes: [UInt8], file: String? = nil) throws(JWTError) -> [UInt8] {
        do { return try PEMText.cleaned(bytes) } catch {
            throw JWTError((file.map { "\($0): " } ?? "") + error.message)
        }
    }

    private static func blocks(_ text: String) throws(JWTError) -> [String] {
        var blocks: [String] = []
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
                blocks.append(lines.joined(separator: "\n") + "\n")
            }
        }
        guard !inside else { throw JWTError("a PEM block is not finished") }
        return blocks
    }

    private static func key(pem: String) throws(JWTError) -> Key {
        guard let key = PublicKey(pem: Array(pem.utf8)) else {
            throw JWTError("a PEM block is not an RSA, P-256, P-384, P-521 or Ed25519 public key")
        }
        return Key(id: nil, algorithm: nil, material: .key(try checked(key)))
    }

    /// Rejects keys that are too short to be safe, or so long that each verification is slow.
    static func checked(_ key: PublicKey) throws(JWTError) -> PublicKey {
        guard key.kind != .rsa || (minimumRSABits...16384).contains(key.bits) else {
            throw JWTError("RSA keys have 2048 to 16384 bits, this one has \(key.bits)")
        }
        return key
    }

    private static func items(_ bytes: [UInt8]) throws(JWTError) -> [JSONValue] {
        let json: JSONValue
        do {
            json = try JSONValue.parse(bytes)
        } catch {
            throw JWTError("the key set is not JSON: \(error.message) at byte \(error.offset + 1)")
        }
        guard let items = json["keys"]?.items else { throw JWTError("the key set has no array \"keys\"") }
        return items
    }

    private static func key(_ item: JSONValue, _ algorithms: Set<JWTAlgorithm>?) throws(JWTError) -> Key {
        // Some issuers write null or an empty value for a field that they do not set.
        func field(_ name: String) -> JSONValue? {
            item[name].flatMap { $0.isNull || $0.string == "" || $0.items?.isEmpty == true ? nil : $0 }
        }
        // A SPIFFE bundle marks the keys of its tokens with "jwt-svid", and those of its certificates with "x509-svid".
        if let use = field("use"), use.string != "sig", use.string != "jwt-svid" {
            throw JWTError("its use is neither sig nor jwt-svid")
        }
        if let operations = field("key_ops"), operations.items?.contains(where: { $0.string == "verify" }) != true {
            throw JWTError("its key_ops do not include verify")
        }
        let algorithm = field("alg")?.string.flatMap(JWTAlgorithm.init(name:))
        let key = Key(id: item["kid"]?.string, algorithm: algorithm, material: try material(item, algorithms))
        guard field("alg") == nil || algorithm.map(key.fits) == true else {
            throw JWTError("its alg is unknown or does not fit the key")
        }
        return key
    }

    private static func material(_ item: JSONValue, _ algorithms: Set<JWTAlgorithm>?) throws(JWTError) -> Material {
        func field(_ name: String) throws(JWTError) -> [UInt8] {
            guard let text = item[name]?.string, let bytes = decoded(text.utf8), !bytes.isEmpty else {
                throw JWTError("the field \"\(name)\" is missing or not base64url")
            }
            return bytes
        }
        // Issuers that write a coordinate as an integer drop its leading zeros, or add one for the sign.
        func point(_ kind: KeyKind, bytes: Int) throws(JWTError) -> PublicNumbers {
            func padded(_ number: [UInt8]) -> [UInt8] {
                let digits = Array(number.drop { $0 == 0 })
                return [UInt8](repeating: 0, count: max(0, bytes - digits.count)) + digits
            }
            return .curve(kind, x: padded(try field("x")), y: padded(try field("y")))
        }
        let numbers: PublicNumbers
        switch (item["kty"]?.string, item["crv"]?.string) {
        case ("RSA", _): numbers = .rsa(n: try field("n"), e: try field("e"))
        case ("EC", "P-256"): numbers = try point(.p256, bytes: 32)
        case ("EC", "P-384"): numbers = try point(.p384, bytes: 48)
        case ("EC", "P-521"): numbers = try point(.p521, bytes: 66)
        case ("OKP", "Ed25519"): numbers = .ed25519(x: try field("x"))
        case ("oct", _):
            guard let algorithms, algorithms.contains(where: \.isSymmetric) else {
                throw JWTError("an oct key needs its HS algorithm in algorithms")
            }
            let secret = try field("k")
            guard secret.count >= 16 else { throw JWTError("an HS secret has at least 16 bytes") }
            return .secret(secret)
        default: throw JWTError("its type or curve is not supported")
        }
        guard let key = PublicKey(numbers) else { throw JWTError("not a valid key") }
        return .key(try checked(key))
    }

    /// Base64 as issuers write it, with either alphabet and with or without padding. Only for text that nobody else can
    /// respell: keys, and the signed parts of a token.
    private static func decoded(_ text: some Collection<UInt8>) -> [UInt8]? {
        Base64.decode(
            text.map { digit -> UInt8 in
                switch digit {
                case UInt8(ascii: "-"): UInt8(ascii: "+")
                case UInt8(ascii: "_"): UInt8(ascii: "/")
                default: digit
                }
            })
    }
}

/// The requirements for a token besides its signature.
package struct JWTOptions: Sendable {
    package var issuer: String?
    package var audience: String?
    /// Seconds by which clocks may differ.
    package var leeway = 60.0
    /// Seconds since `iat`.
    package var maxAge: Double?
    package var required = ["exp"]
    package init() {}
}

extension JWTKeySet {
    /// Verifies a compact token and its claims. `now` is in seconds since 1970.
    ///
    /// - Returns: the claims, a JSON object.
    /// - Throws: the first reason to reject the token.
    package func verify(_ token: [UInt8], _ options: JWTOptions, now: Double) throws(JWTError) -> JSONValue {
        guard token.count <= Self.maxTokenBytes else {
            throw JWTError("the token is larger than \(Self.maxTokenBytes >> 10) KiB")
        }
        let parts = token.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard parts.count == 3 else { throw JWTError("not a token of three parts") }
        guard let headerBytes = Self.decoded(parts[0]), let header = try? JSONValue.parse(headerBytes),
            case .object = header
        else { throw JWTError("malformed header") }
        guard let name = header["alg"]?.string, let algorithm = JWTAlgorithm(name: name) else {
            throw JWTError("the algorithm is not accepted")
        }
        if let algorithms {
            guard algorithms.contains(algorithm) else { throw JWTError("the algorithm is not accepted") }
        } else if algorithm.isSymmetric {
            throw JWTError("the algorithm is not accepted")
        }
        guard header["crit"] == nil else { throw JWTError("critical header fields are not supported") }
        guard header["b64"] == nil else { throw JWTError("unencoded payloads are not supported") }
        // Amazon's load balancers pad their signatures of ES256. Anybody can give an ECDSA signature a second form anyway,
        // but tokens of the other algorithms must keep their only one.
        let isPadded = algorithm == .es256 && parts[2].suffix(2).elementsEqual("==".utf8)
        guard let signature = Base64URL.decode(parts[2].dropLast(isPadded ? 2 : 0)), !signature.isEmpty else {
            throw JWTError("malformed signature")
        }
        let signed = token[..<(token.count - parts[2].count - 1)]
        let keyID = header["kid"]?.string
        var candidates = keys.filter { $0.fits(algorithm) }
        if let keyID {
            let named = candidates.filter { $0.id == keyID }
            // Keys without an id (from PEM, or a secret) may verify any token.
            candidates = named.isEmpty ? candidates.filter { $0.id == nil } : named
        }
        guard !candidates.isEmpty else { throw .noKey }
        guard candidates.prefix(8).contains(where: { Self.isValid(signature, algorithm, $0.material, signed) }) else {
            throw .wrongSignature
        }
        guard let payload = Self.decoded(parts[1]), let claims = try? JSONValue.parse(payload),
            case .object = claims
        else { throw JWTError("malformed claims") }
        try check(claims, options, now)
        return claims
    }

    /// The issuer that a token claims to have. It only says whose keys to try.
    package static func unverifiedIssuer(of token: [UInt8]) -> String? {
        guard token.count <= maxTokenBytes else { return nil }
        let parts = token.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard parts.count == 3, let payload = decoded(parts[1]) else { return nil }
        return (try? JSONValue.parse(payload))?["iss"]?.string
    }

    private static func isValid(
        _ signature: [UInt8], _ algorithm: JWTAlgorithm, _ material: Material, _ signed: ArraySlice<UInt8>
    ) -> Bool {
        signed.withUnsafeBytes { bytes in
            switch (material, algorithm.method) {
            case (.key(let key), let method?): key.isValid(signature, of: bytes, method)
            case (.secret(let secret), nil): algorithm.hmacKey(secret).isCode(signature, of: bytes)
            default: false
            }
        }
    }

    private func check(_ claims: JSONValue, _ options: JWTOptions, _ now: Double) throws(JWTError) {
        func time(_ name: String) throws(JWTError) -> Double? {
            guard let value = claims[name], !value.isNull else { return nil }
            guard let number = value.number else { throw JWTError("the claim \(name) is not a number") }
            return number
        }
        for name in options.required {
            if claims[name]?.isNull ?? true { throw JWTError("the claim \(name) is missing") }
        }
        if let expires = try time("exp"), now >= expires + options.leeway { throw JWTError("the token has expired") }
        if let start = try time("nbf"), now + options.leeway < start { throw JWTError("the token is not valid yet") }
        let issued = try time("iat")
        if let issued, now + options.leeway < issued { throw JWTError("the token was issued in the future") }
        if let maximum = options.maxAge {
            guard let issued else { throw JWTError("the claim iat is missing") }
            if now >= issued + maximum + options.leeway { throw JWTError("the token is too old") }
        }
        if let issuer = options.issuer, claims["iss"]?.string != issuer { throw JWTError("the issuer is not accepted") }
        if let audience = options.audience {
            let found = claims["aud"]?.string.map { [$0] } ?? claims["aud"]?.items?.compactMap(\.string) ?? []
            guard found.contains(audience) else { throw JWTError("the audience is not accepted") }
        }
    }
}
