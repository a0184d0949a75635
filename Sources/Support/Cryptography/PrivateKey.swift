import CMoonraftCrypto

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
