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

/// A key that signs. All threads may use it. OpenSSL wipes its memory at the end.
package struct PrivateKey: Sendable {
    private let handle: KeyHandle

    /// Nil unless the public half verifies what the private half signs. So a damaged key is found when it is read.
    private init?(checking handle: KeyHandle?) {
        guard let handle else { return nil }
        self.handle = handle
        let method: SignatureMethod =
            switch handle.kind {
            case .rsa: .rsa(.sha256)
            case .p256, .p384, .p521: .ecdsa(.sha256)
            case .ed25519: .ed25519
            }
        let isSound = [UInt8]("moonraft".utf8).withUnsafeBytes { sample in
            signature(of: sample, method).map { publicKey.isValid($0, of: sample, method) } ?? false
        }
        if !isSound { return nil }
    }

    /// Reads a PEM text: PKCS #8, or the older forms for RSA and curves. Nil if it is not a key of a known kind, or if
    /// it needs a password.
    package init?(pem: [UInt8]) {
        self.init(
            checking: KeyHandle(owning: pem.withUnsafeBytes { moonraft_key_from_private_pem($0.baseAddress, $0.count) })
        )
    }

    /// Nil if the numbers are not a valid key, or do not belong together.
    package init?(_ numbers: PublicNumbers, _ secret: PrivateNumbers) {
        self.init(checking: KeyHandle.make(numbers, secret))
        if publicKey.numbers != PublicKey(numbers)?.numbers { return nil }
    }

    /// A new key; with 2048 bits for RSA, which takes a tenth of a second.
    package init?(generating kind: KeyKind) {
        self.init(checking: KeyHandle(owning: moonraft_key_generate(kind.rawValue)))
    }

    package var publicKey: PublicKey { PublicKey(handle) }
    /// PKCS #8, without a password.
    package var pem: String { handle.pem(isPrivate: true) }

    /// The signature of these bytes; nil if the method is not for this kind of key, or if the key is too short for it.
    package func signature(of message: UnsafeRawBufferPointer, _ method: SignatureMethod) -> [UInt8]? {
        guard method.fits(handle.kind) else { return nil }
        let signature = [UInt8](unsafeUninitializedCapacity: Int(MOONRAFT_SIGNATURE_BYTES)) { buffer, count in
            count = Int(
                moonraft_sign(
                    handle.key, method.hash.rawValue, method.isPSS ? 1 : 0, moonraft_bytes(message), buffer.baseAddress)
            )
        }
        return signature.isEmpty ? nil : signature
    }
}

/// A key that verifies signatures. All threads may use it.
package struct PublicKey: Sendable {
    private let handle: KeyHandle

    init(_ handle: KeyHandle) { self.handle = handle }

    /// Reads the first block of a PEM text: a public key, an RSA public key or a certificate. Nil if it is not a key of
    /// a known kind.
    package init?(pem: [UInt8]) {
        guard
            let handle = KeyHandle(
                owning: pem.withUnsafeBytes { moonraft_key_from_public_pem($0.baseAddress, $0.count) })
        else { return nil }
        self.handle = handle
    }

    /// Nil if the numbers are not a valid key, for example because the point is not on its curve.
    package init?(_ numbers: PublicNumbers) {
        guard let handle = KeyHandle.make(numbers) else { return nil }
        self.handle = handle
    }

    package var kind: KeyKind { handle.kind }
    package var bits: Int { Int(moonraft_key_bits(handle.key)) }
    package var pem: String { handle.pem(isPrivate: false) }

    package var numbers: PublicNumbers {
        func number(_ number: Int) -> [UInt8] {
            [UInt8](unsafeUninitializedCapacity: Int(MOONRAFT_SIGNATURE_BYTES)) { buffer, count in
                count = Int(moonraft_key_number(handle.key, Int32(number), buffer.baseAddress, buffer.count))
            }
        }
        switch kind {
        case .rsa: return .rsa(n: number(MOONRAFT_RSA_N), e: number(MOONRAFT_RSA_E))
        case .p256, .p384, .p521: return .curve(kind, x: number(MOONRAFT_CURVE_X), y: number(MOONRAFT_CURVE_Y))
        case .ed25519: return .ed25519(x: number(MOONRAFT_CURVE_X))
        }
    }

    /// Whether the owner of the private key signed these bytes. False for any signature that is malformed, or of
    /// another method than the key's.
    package func isValid(_ signature: [UInt8], of message: UnsafeRawBufferPointer, _ method: SignatureMethod) -> Bool {
        guard method.fits(kind) else { return false }
        return signature.withUnsafeBufferPointer { signature in
            moonraft_verify(
                handle.key, method.hash.rawValue, method.isPSS ? 1 : 0, moonraft_bytes(message),
                moonraft_bytes(start: signature.baseAddress, count: signature.count)) == 1
        }
    }
}

extension moonraft_bytes {
    init(_ bytes: UnsafeRawBufferPointer) {
        self.init(start: bytes.baseAddress?.assumingMemoryBound(to: UInt8.self), count: bytes.count)
    }
}
