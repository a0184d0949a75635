import MoonraftKVCodec

/// etcd's users and roles, and whether it checks them.
struct SourceAccounts {
    /// Differs after every change.
    struct Version: Equatable {
        var revision: UInt64
        var isEnabled: Bool
    }

    var version = Version(revision: 0, isEnabled: false)
    /// Encoded for ``ImportTarget/replace(_:)``.
    private(set) var records: [[UInt8]] = []

    /// Takes a pair of the buckets `auth`, `authUsers` and `authRoles`.
    mutating func take(_ bucket: [UInt8], _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
        if bucket.elementsEqual("auth".utf8) {
            // Zeros stand for a revision that was never set.
            if value.allSatisfy({ $0 == 0 }) { return }
            if key.elementsEqual("authRevision".utf8) { version.revision = value.bigEndianNumber }
            if key.elementsEqual("authEnabled".utf8) { version.isEnabled = value.first == 1 }
        }
        var writer = ByteWriter()
        writer.data(1, bucket)
        writer.data(2, key)
        writer.data(3, value)
        records.append(writer.bytes)
    }
}

extension UnsafeRawBufferPointer {
    /// The number in the first 8 bytes.
    var bigEndianNumber: UInt64 { prefix(8).reduce(0) { $0 << 8 | UInt64($1) } }
}
