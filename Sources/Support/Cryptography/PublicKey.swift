import CMoonraftCrypto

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
