// Brings a data file of an earlier format to the present one.
//
// If no record has to change, one transaction does it. Otherwise the migration writes a new file, and a rename puts that in
// the place of the old one. Either way, a kill or a full disk leaves the old file as its release can still open it.

import MoonraftDisk
import MoonraftStorage

package struct DatabaseMigration {
    package enum Event: Sendable {
        /// The bytes of the old file that have been read. A migration that copies reads them twice.
        case progress(format: UInt32, done: UInt64, total: UInt64)
        case finished
    }

    /// Progress is reported after this many bytes.
    private static let reportBytes: UInt64 = 1 << 20

    private let configuration: BackendConfiguration
    private let report: (Event) -> Void

    package init(_ configuration: BackendConfiguration, report: @escaping (Event) -> Void = { _ in }) {
        self.configuration = configuration
        self.report = report
    }

    /// Migrates the file in the directory of a backend that is not open. Any other format is left to the backend.
    ///
    /// - Throws: a `BackendError` that `isDamage` if the file is at fault.
    package func run(in directory: String) throws {
        try withEarlier(BackendFiles.data(directory)) { database in
            let total = try survey(database)
            if let summary = database.summary, !total.hasZstd {
                try convertInPlace(database, summary, in: directory)
            } else {
                try DiskSpace.check(directory, for: total.bytes, leaving: 0)
                try replace(BackendFiles.data(directory), by: database, via: directory)
            }
        }
    }

    /// Migrates a snapshot that had arrived from a leader when the member stopped.
    package func run(onSnapshot path: String, of backend: Backend) throws {
        try withEarlier(path) { try replace(path, by: $0, via: backend.path) }
    }

    /// Writes a migrated copy into an empty directory, and leaves the original alone.
    package func copy(from directory: String, to target: String) throws {
        try withEarlier(BackendFiles.data(directory)) { try write($0, to: target) }
    }

    package static func isNeeded(in directory: String) throws -> Bool {
        try StoredDatabase.with(BackendFiles.data(directory), isEarlier) == true
    }

    private static func isEarlier(_ file: BackendFile) -> Bool {
        (try? file.formatVersion()).map((1..<Backend.formatVersion).contains) == true
    }

    private func withEarlier(_ path: String, _ migrate: (StoredDatabase) throws -> Void) throws {
        try StoredDatabase.with(path) { file in
            guard Self.isEarlier(file) else { return }
            try migrate(StoredDatabase(file))
            report(.finished)
        }
    }

    /// Checks the structure of the file, which LMDB trusts, and finds out what has to change.
    private func survey(_ database: StoredDatabase) throws -> (bytes: UInt64, hasZstd: Bool) {
        var bytes: UInt64 = 0
        var hasZstd = false
        let advance = meter(database, from: 0)
        try database.file.walkStored(BackendBucket.allCases) { bucket, key, stored in
            bytes += UInt64(key.count + stored.count)
            if bucket == .key, ZstdRecordDecoder.isCompressed(stored) { hasZstd = true }
            advance(key.count + stored.count)
        }
        return (bytes, hasZstd)
    }

    private func meter(_ database: StoredDatabase, from start: UInt64) -> (Int) -> Void {
        let total = start + database.file.byteCount
        var done = start
        var next = start
        return { [report] bytes in
            if done >= next {
                report(.progress(format: database.format, done: done, total: total))
                next = done + Self.reportBytes
            }
            done += UInt64(bytes)
        }
    }

    private func convertInPlace(_ database: StoredDatabase, _ summary: BackendSummary, in directory: String) throws {
        try Backend.adopt(directory, as: summary, configuration) { transaction throws(BackendError) in
            for key in database.storedKeys {
                _ = try key.withRawBytes { key throws(BackendError) in try transaction.delete(.meta, key: key) }
            }
            for (key, value) in database.meta.pairs {
                try key.withRawBytes { key throws(BackendError) in
                    try value.withRawBytes { value throws(BackendError) in
                        try transaction.put(.meta, key: key, value: value)
                    }
                }
            }
        }
    }

    /// - Parameter directory: of the backend. Every release removes an unfinished rebuild from it.
    private func replace(_ path: String, by database: StoredDatabase, via directory: String) throws {
        BackendFiles.removeRebuild(directory)
        defer { BackendFiles.removeRebuild(directory) }
        try write(database, to: BackendFiles.rebuild(directory))
        try PosixDisk().rename(BackendFiles.data(BackendFiles.rebuild(directory)), to: path)
        try PosixDisk().synchronizeDirectory(parentDirectory(of: path))
    }

    private func write(_ database: StoredDatabase, to directory: String) throws {
        let advance = meter(database, from: database.file.byteCount)
        try Backend(path: directory, configuration: configuration).fill { add throws(BackendFileError) in
            try database.walk(onRead: advance, add)
        }
    }
}
