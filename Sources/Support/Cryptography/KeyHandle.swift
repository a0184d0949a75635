import CMoonraftCrypto

/// Owns a key of libcrypto. Public and private keys use it; it is not a key by itself.
final class KeyHandle: Sendable {
    // OpenSSL guards what it changes inside a key.
    nonisolated(unsafe) let key: OpaquePointer
    let kind: KeyKind

    /// Takes ownership of the key; nil if there is none.
    init?(owning key: OpaquePointer?) {
        guard let key else { return nil }
        guard let kind = KeyKind(rawValue: moonraft_key_kind(key)) else {
            moonraft_key_free(key)
            return nil
        }
        self.key = key
        self.kind = kind
    }

    deinit { moonraft_key_free(key) }

    /// A key from its numbers. With secret numbers it is a private key.
    static func make(_ numbers: PublicNumbers, _ secret: PrivateNumbers? = nil) -> KeyHandle? {
        switch (numbers, secret) {
        case (.rsa(let n, let e), nil):
            return KeyHandle(owning: withBytes([n, e]) { moonraft_key_from_rsa($0, 2) })
        case (.rsa(let n, let e), .rsa(let d, let p, let q, let dp, let dq, let qi)):
            return KeyHandle(owning: withBytes([n, e, d, p, q, dp, dq, qi]) { moonraft_key_from_rsa($0, 8) })
        case (.curve(let kind, let x, let y), nil):
            return KeyHandle(
                owning: withBytes([x, y, []]) { moonraft_key_from_curve(kind.rawValue, $0[0], $0[1], $0[2]) })
        case (.curve(let kind, let x, let y), .d(let d)) where !d.isEmpty:
            return KeyHandle(
                owning: withBytes([x, y, d]) { moonraft_key_from_curve(kind.rawValue, $0[0], $0[1], $0[2]) })
        case (.ed25519(let x), nil): return KeyHandle(owning: withBytes([x]) { moonraft_key_from_ed25519($0[0], 0) })
        case (.ed25519, .d(let d)): return KeyHandle(owning: withBytes([d]) { moonraft_key_from_ed25519($0[0], 1) })
        default: return nil
        }
    }

    /// The key as PEM.
    func pem(isPrivate: Bool) -> String {
        // A private RSA key with 16,384 bits takes 13 kB.
        var text = [UInt8](repeating: 0, count: 16 << 10)
        let count = text.withUnsafeMutableBytes { moonraft_key_pem(key, isPrivate ? 1 : 0, $0.baseAddress, $0.count) }
        defer { if isPrivate { Secret.wipe(&text) } }
        return String(decoding: text.prefix(Int(count)), as: UTF8.self)
    }
}

/// Calls `body` with the addresses of several arrays.
func withBytes<Result>(_ arrays: [[UInt8]], _ body: (UnsafePointer<moonraft_bytes>) -> Result) -> Result {
    func next(_ index: Int, _ found: [moonraft_bytes]) -> Result {
        guard index < arrays.count else {
            return found.withUnsafeBufferPointer { buffer in
                guard let start = buffer.baseAddress else { preconditionFailure("there are no arrays") }
                return body(start)
            }
        }
        return arrays[index].withUnsafeBufferPointer { bytes in
            next(index + 1, found + [moonraft_bytes(start: bytes.baseAddress, count: bytes.count)])
        }
    }
    return next(0, [])
}
