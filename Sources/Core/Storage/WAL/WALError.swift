import MoonraftDisk

/// Why the log cannot be opened or used.
package enum WALError: Error, Equatable, Sendable {
    /// A disk operation failed. The log is then unusable: stop the process, and trust only what the next replay
    /// reads.
    case disk(DiskError)
    /// An earlier operation failed with this error.
    case poisoned(DiskError)
    /// Data is missing or damaged.
    case corrupt(segment: String, offset: UInt64, reason: String)
    /// The log no longer has the entries that the state machine needs next. Either of them may be at fault.
    case beginsTooLate(segment: String, firstIndex: UInt64, needed: UInt64)
    /// Written by another release.
    case unsupportedVersion(segment: String, found: UInt32)
    /// There is no log in the directory.
    case missing(directory: String)
    /// There already is a log in the directory.
    case exists(directory: String)
    /// The entry does not fit into a segment. Nothing was appended.
    case entryTooLarge(bytes: Int, limit: Int)
    case invalidConfiguration(String)
}

extension WALError: CustomStringConvertible {
    /// One line for the log: what failed, where, and why.
    package var description: String {
        switch self {
        case .disk(let error):
            return "write-ahead log: \(error)"
        case .poisoned(let error):
            return "write-ahead log: unusable after an earlier failure: \(error)"
        case .corrupt(let segment, let offset, let reason):
            return "write-ahead log: segment \(segment) is damaged at byte \(offset): \(reason)"
        case .beginsTooLate(let segment, let firstIndex, let needed):
            return "write-ahead log: the log begins at index \(firstIndex) in segment \(segment), "
                + "but the state machine needs entries from \(needed) on"
        case .unsupportedVersion(let segment, let found):
            return "write-ahead log: segment \(segment) \(StoredFormats.problem(ofLog: found))"
        case .missing(let directory):
            return "write-ahead log: no log in \"\(directory)\""
        case .exists(let directory):
            return "write-ahead log: \"\(directory)\" already holds a log"
        case .entryTooLarge(let bytes, let limit):
            return "write-ahead log: entry of \(bytes) bytes; at most \(limit) fit into a segment"
        case .invalidConfiguration(let reason):
            return "write-ahead log: \(reason)"
        }
    }
}

/// Runs disk operations and turns their errors into log errors.
func onDisk<Result>(_ body: () throws(DiskError) -> Result) throws(WALError) -> Result {
    do throws(DiskError) {
        return try body()
    } catch {
        throw .disk(error)
    }
}
