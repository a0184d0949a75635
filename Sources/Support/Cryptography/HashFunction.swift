import CMoonraftCrypto

/// The hash functions that the server uses. SHA-1 is only for the ids of members, which are computed as in etcd.
package enum HashFunction: Int32, Sendable {
    case sha1 = 0
    case sha256
    case sha384
    case sha512
    /// Only for the checksum header of S3. Check ``isAvailable`` first.
    case md5

    /// OpenSSL can be built without MD5.
    package var isAvailable: Bool {
        guard let state = moonraft_running_hash_create(rawValue) else { return false }
        moonraft_running_hash_free(state)
        return true
    }

    package func hash(_ bytes: UnsafeRawBufferPointer) -> Digest {
        Digest { moonraft_hash(rawValue, bytes.baseAddress, bytes.count, $0) }
    }

    package func hash(_ bytes: [UInt8]) -> Digest { bytes.withUnsafeBytes { hash($0) } }
}

/// The result of a hash function or of HMAC. Its bytes are stored inline, so it costs no allocation.
package struct Digest: Sendable {
    private var storage: (UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64, UInt64) = (0, 0, 0, 0, 0, 0, 0, 0)
    package let count: Int

    /// Keeps what `write` writes; it returns the length.
    init(_ write: (UnsafeMutablePointer<UInt8>) -> Int32) {
        let written = withUnsafeMutableBytes(of: &storage) { buffer in
            buffer.withMemoryRebound(to: UInt8.self) { bytes in bytes.baseAddress.map(write) ?? 0 }
        }
        // Only a broken OpenSSL installation or a lack of memory can cause this; no input can.
        precondition(written > 0, "libcrypto computed no digest: \(written)")
        count = Int(written)
    }

    package func withUnsafeBytes<Result>(_ body: (UnsafeRawBufferPointer) throws -> Result) rethrows -> Result {
        try Swift.withUnsafeBytes(of: storage) { try body(UnsafeRawBufferPointer(rebasing: $0.prefix(count))) }
    }

    package var bytes: [UInt8] { withUnsafeBytes { Array($0) } }
}

/// A hash that takes its input in chunks. Used by one thread.
package final class RunningHash {
    private let state: OpaquePointer

    package init(_ function: HashFunction) {
        guard let state = moonraft_running_hash_create(function.rawValue) else {
            preconditionFailure("libcrypto has no \(function)")
        }
        self.state = state
    }

    deinit { moonraft_running_hash_free(state) }

    package func update(_ bytes: UnsafeRawBufferPointer) {
        let done = moonraft_running_hash_update(state, bytes.baseAddress, bytes.count)
        precondition(done == 1, "libcrypto did not hash \(bytes.count) bytes")
    }

    package func update(_ bytes: [UInt8]) { bytes.withUnsafeBytes { update($0) } }

    /// The digest of the input so far. More input may follow.
    package var digest: Digest { Digest { moonraft_running_hash_digest(state, $0) } }
}
