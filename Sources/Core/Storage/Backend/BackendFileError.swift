/// The first error found in a data file.
package struct BackendFileError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The page, bucket or key, as far as it is known.
    package let place: String
    package let reason: String

    package init(_ place: String, _ reason: String) {
        self.place = place
        self.reason = reason
    }

    /// The error for a record that fails its checksum.
    init(damaged bucket: BackendBucket, _ key: UnsafeRawBufferPointer) {
        // Names of users and roles are the only keys that mean something to an operator.
        let name = bucket == .authUsers || bucket == .authRoles ? ", \(String(decoding: key, as: UTF8.self))" : ""
        let revision = RevisionKey(key).flatMap { bucket == .key ? ", revision \($0.main)_\($0.sub)" : nil }
        self.init("bucket \(bucket.name)\(revision ?? name)", "the record fails its checksum")
    }

    package var description: String { "\(place): \(reason)" }
}
