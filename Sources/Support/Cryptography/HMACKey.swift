import CMoonraftCrypto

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
