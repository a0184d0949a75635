import Glibc
import MoonraftDisk
import MoonraftKVCodec

/// Why the backend cannot be opened, read or written.
package enum BackendError: Error, Equatable, Sendable {
    /// The data does not fit into the configured map, and the whole transaction was dropped. Treat this like a full
    /// disk: nothing can be written until the node is restarted with a larger map.
    case mapFull(limit: UInt64)
    /// One transaction changed more pages than LMDB can handle. Split it.
    case transactionFull
    /// All reader slots are in use.
    case readersFull(limit: UInt32)
    /// The appended key is not greater than the last key of its bucket.
    case outOfOrder(bucket: BackendBucket)
    /// Keys must have 1 to 511 bytes.
    case keySize(bytes: Int)
    /// The file is damaged.
    case corrupt(path: String, detail: String)
    /// A record of bucket `key` fails its checksum, or is missing.
    case damagedRecord(path: String, RevisionKey)
    /// The file was written by another release, or not by this program (`found` is nil).
    case unsupportedFormat(path: String, found: UInt32?)
    /// A file operation outside of LMDB failed.
    case disk(DiskError)
    /// LMDB or the system reported an error. After a failed commit the process must stop, because the contents of
    /// the disk are unknown. ``isDiskFull`` is the exception.
    case failed(operation: String, path: String, code: Int32, text: String)
    /// An earlier commit failed with this message, so nothing more can be written.
    case poisoned(String)

    /// Whether a transaction was dropped for lack of disk space. It may be repeated.
    package var isDiskFull: Bool {
        if case .failed(_, _, ENOSPC, _) = self { true } else { false }
    }

    /// Whether the contents of the file are at fault, so that a good copy would help.
    package var isDamage: Bool {
        switch self {
        case .corrupt, .damagedRecord, .outOfOrder: true
        default: false
        }
    }
}

extension BackendError: CustomStringConvertible {
    /// One line for the log: what failed, where, and why.
    package var description: String {
        switch self {
        case .mapFull(let limit):
            return "backend: full: the data does not fit into the map of \(limit) bytes"
        case .transactionFull:
            return "backend: one transaction changes too many pages"
        case .readersFull(let limit):
            return "backend: all \(limit) reader slots are taken"
        case .outOfOrder(let bucket):
            return "backend: key appended to bucket \(bucket.name) is not greater than its last key"
        case .keySize(let bytes):
            return "backend: key of \(bytes) bytes; keys must have 1 to 511 bytes"
        case .corrupt(let path, let detail):
            return "backend: \"\(path)\" is damaged: \(detail)"
        case .damagedRecord(let path, let revision):
            return "backend: the record of revision \(revision.main) in \"\(BackendFiles.data(path))\" is damaged"
        case .unsupportedFormat(let path, let found):
            return "backend: \"\(path)\" \(StoredFormats.problem(ofDatabase: found))"
        case .disk(let error):
            return "backend: \(error)"
        case .failed(let operation, let path, let code, let text):
            let hint = code == ENOMEM ? "; if the address space is limited (ulimit -v), lower storage.map-size" : ""
            return "backend: cannot \(operation) \"\(path)\": \(text) (\(code))\(hint)"
        case .poisoned(let text):
            return "backend: unusable after an earlier failure: \(text)"
        }
    }
}

/// Runs disk operations and turns their errors into backend errors.
func onBackendDisk<Result>(
    _ body: () throws(DiskError) -> Result
) throws(BackendError) -> Result {
    do throws(DiskError) {
        return try body()
    } catch {
        throw .disk(error)
    }
}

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
