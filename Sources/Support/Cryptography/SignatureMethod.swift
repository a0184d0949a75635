import CMoonraftCrypto

/// How a signature is made. Each kind of key has its own methods.
package enum SignatureMethod: Equatable, Sendable {
    /// RSASSA-PKCS1-v1_5
    case rsa(HashFunction)
    /// RSASSA-PSS with a salt as long as the digest
    case pss(HashFunction)
    case ecdsa(HashFunction)
    case ed25519

    /// Whether a key of this kind can use the method.
    func fits(_ kind: KeyKind) -> Bool {
        switch self {
        case .rsa, .pss: kind == .rsa
        case .ecdsa: kind == .p256 || kind == .p384 || kind == .p521
        case .ed25519: kind == .ed25519
        }
    }

    var hash: HashFunction {
        switch self {
        case .rsa(let hash), .pss(let hash), .ecdsa(let hash): hash
        case .ed25519: .sha512
        }
    }

    var isPSS: Bool {
        if case .pss = self { return true }
        return false
    }
}

/// The kinds of keys that sign.
package enum KeyKind: Int32, CaseIterable, Sendable {
    case rsa = 1
    case p256
    case p384
    case p521
    case ed25519
}

/// The public numbers of a key, big endian, as a JSON web key holds them (RFC 7518, RFC 8037).
package enum PublicNumbers: Equatable, Sendable {
    case rsa(n: [UInt8], e: [UInt8])
    /// A point on `p256`, `p384` or `p521`.
    case curve(KeyKind, x: [UInt8], y: [UInt8])
    case ed25519(x: [UInt8])
}

/// The secret numbers that a JSON web key adds for a private key.
package enum PrivateNumbers: Sendable {
    case rsa(d: [UInt8], p: [UInt8], q: [UInt8], dp: [UInt8], dq: [UInt8], qi: [UInt8])
    case d([UInt8])
}

/// A secret key for HMAC (RFC 2104). It is prepared once, and all threads may use it.
package final class HMACKey: Sendable {
    // OpenSSL copies the prepared key for each code, and never changes it.
    private nonisolated(unsafe) let key: OpaquePointer

    package init(_ function: HashFunction, _ bytes: [UInt8]) {
        guard let key = bytes.withUnsafeBytes({ moonraft_hmac_create(function.rawValue, $0.baseAddress, $0.count) })
        else { preconditionFailure("libcrypto has no HMAC with \(function)") }
        self.key = key
    }

    deinit { moonraft_hmac_free(key) }

    package func code(_ bytes: UnsafeRawBufferPointer) -> Digest {
        Digest { moonraft_hmac_code(key, bytes.baseAddress, bytes.count, $0) }
    }

    package func code(_ bytes: [UInt8]) -> Digest { bytes.withUnsafeBytes { code($0) } }

    /// Whether `other` is the code of these bytes. The time does not reveal how much of it matches.
    package func isCode(_ other: [UInt8], of bytes: UnsafeRawBufferPointer) -> Bool {
        code(bytes).withUnsafeBytes { code in other.withUnsafeBytes { Secret.equal(code, $0) } }
    }
}
