import CMoonraftCrypto

/// Helpers for secrets: comparison, random bytes and wiping.
package enum Secret {
    private static let passwordLetters = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789")
    private static let passwordLength = 32

    /// Equality in a time that depends only on the lengths.
    package static func equal(_ a: UnsafeRawBufferPointer, _ b: UnsafeRawBufferPointer) -> Bool {
        guard a.count == b.count else { return false }
        guard let first = a.baseAddress, let second = b.baseAddress else { return true }
        return moonraft_constant_time_equal(first, second, a.count) == 1
    }

    package static func equal(_ a: [UInt8], _ b: [UInt8]) -> Bool {
        a.withUnsafeBytes { a in b.withUnsafeBytes { equal(a, $0) } }
    }

    /// Cryptographically secure random bytes.
    package static func random(_ count: Int) -> [UInt8] {
        [UInt8](unsafeUninitializedCapacity: count) { buffer, initialized in
            let done = count == 0 || moonraft_random(buffer.baseAddress, count) == 1
            precondition(done, "the system gives no \(count) random bytes")
            initialized = count
        }
    }

    /// A new password that needs no quotes in a shell or a URL.
    package static func password() -> String {
        String((0..<passwordLength).compactMap { _ in passwordLetters.randomElement() })
    }

    /// Overwrites a secret that is no longer needed. Other copies of the array keep it.
    package static func wipe(_ bytes: inout [UInt8]) {
        bytes.withUnsafeMutableBytes { moonraft_wipe($0.baseAddress, $0.count) }
        bytes.removeAll()
    }
}
