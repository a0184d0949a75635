import MoonraftDisk
import MoonraftKVCodec

extension BackendFileError {
    package static let wrongSummary = BackendFileError("bucket meta", BackendFormat.damage)

    /// The error for a record that fails its checksum.
    package init(damaged bucket: BackendBucket, _ key: UnsafeRawBufferPointer) {
        // Names of users and roles are the only keys that mean something to an operator.
        let name = bucket == .authUsers || bucket == .authRoles ? ", \(String(decoding: key, as: UTF8.self))" : ""
        let revision = RevisionKey(key).flatMap { bucket == .key ? ", revision \($0.main)_\($0.sub)" : nil }
        self.init("bucket \(bucket.name)\(revision ?? name)", "the record fails its checksum")
    }
}
