import Glibc

/// A file operation that failed: which one, on what, and why.
package struct DiskError: Error, Equatable, Sendable {
    /// The operation, in words that an operator can look up.
    package enum Operation: String, Sendable {
        case createDirectory = "create directory"
        case list
        case open
        case status = "read status of"
        case read
        case write
        case preallocate
        case synchronize
        case synchronizeDirectory = "synchronize directory"
        case rename
        case remove
        case close
        case lock
    }

    /// Why it failed.
    package enum Reason: Equatable, Sendable {
        /// The system call's `errno`.
        case system(Int32)
        /// Another process holds the lock. Contains its process id if the lock file has it.
        case held(by: Int32?)
        /// The directory belongs to this user, and any user could have created it.
        case foreign(owner: UInt32)
        /// The path is not a directory.
        case notADirectory
        /// The path was on a volume with this mount point.
        case unmounted(String)
        /// The file is shorter than expected.
        case unexpectedEnd
        /// The content does not match its checksum.
        case wrongChecksum
        /// The file was used after it had been closed.
        case closed
        /// The data directory belongs to etcd.
        case etcd
        /// A restore into this data directory was interrupted.
        case incomplete
        /// A ``LongRead`` was ended at one of its limits.
        case snapshotTooOld
    }

    package let operation: Operation
    package let path: String
    package let reason: Reason

    package init(_ operation: Operation, path: String, _ reason: Reason) {
        self.operation = operation
        self.path = path
        self.reason = reason
    }
}

extension DiskError: CustomStringConvertible {
    /// One line for the log: operation, path, cause, and what to do if that is known.
    package var description: String {
        switch reason {
        case .system(let code):
            return "cannot \(operation.rawValue) \"\(path)\": \(String(cString: strerror(code))) (errno \(code))"
        case .held(let holder):
            let who = holder.map { "process \($0)" } ?? "another process"
            return "cannot lock \"\(path)\": \(who) is using this data directory"
        case .foreign(let owner):
            return "directory \"\(path)\" belongs to user \(owner), and any user could have created it there. "
                + "If it is this member's, change its owner, or close its parent to other users (chmod o-w)"
        case .notADirectory:
            return "\"\(path)\" is not a directory"
        case .unmounted(let mountPoint):
            return "cannot write to \"\(path)\": the volume at \"\(mountPoint)\" is no longer mounted"
        case .unexpectedEnd:
            return "cannot \(operation.rawValue) \"\(path)\": the file ends too early"
        case .wrongChecksum:
            return "cannot \(operation.rawValue) \"\(path)\": the content does not match its checksum"
        case .closed:
            return "cannot \(operation.rawValue) \"\(path)\": it was closed"
        case .etcd:
            return "\"\(path)\" is a data directory of etcd, which has another format. A start with "
                + "--import-etcd-data imports it"
        case .incomplete:
            return "data directory \"\(path)\" is incomplete: a restore into it was interrupted; remove it and "
                + "restore again"
        case .snapshotTooOld:
            return "cannot \(operation.rawValue) \"\(path)\": the read took too long, or the database has grown too "
                + "much meanwhile"
        }
    }
}

/// The first error found in a data file.
package struct BackendFileError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The page, bucket or key, as far as it is known.
    package let place: String
    package let reason: String

    package init(_ place: String, _ reason: String) {
        self.place = place
        self.reason = reason
    }

    package var description: String { "\(place): \(reason)" }
}
