// A backup on disk: a copy of the backend's data file, followed by its SHA-256 (32 bytes). `etcdctl snapshot save`
// and `moonctl snapshot save` write this from the Snapshot stream. The data file of a stopped node has the same
// form without the digest.
//
// The data file is one of LMDB, as the backend uses it, or one of bbolt, as etcd uses it and as its tools want it.
//
// The file is untrusted. Our own code checks it, because LMDB does not check what it maps
// (Storage/Backend/BackendFile.swift).

import CMoonraftSupport
import Glibc
import MoonraftBolt
import MoonraftCryptography
import MoonraftDisk
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage
import MoonraftText
import MoonraftUpgrade
import Synchronization

/// Why a backup cannot be used: one line that names the file, and the position where there is one.
package struct SnapshotError: Error, Equatable, Sendable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}

/// The contents of a valid backup.
package struct SnapshotReport: Equatable, Sendable {
    /// CRC32C over all buckets, like `Backend.hash` and `etcdutl snapshot status`.
    package var hash: UInt32 = 0
    package var revision: Int64 = 1
    /// Keys that exist at that revision.
    package var totalKeys = 0
    /// Records in bucket `key`, including tombstones.
    package var records = 0
    /// Bytes of the data file, without the digest.
    package var totalBytes: UInt64 = 0
    package var pages: UInt64 = 0
    package var meta = StoredMeta()
    package var hasDigest = false
    /// The version of the storage. etcd writes it since 3.6; empty before.
    package var version = ""
    /// Whether etcd wrote the file, or ran on one of ours.
    package var isFromEtcd = false
    /// The alarms of the old cluster, if etcd wrote the file.
    package var alarms: [Alarm] = []
    /// The size of the contents in our database, if the file is one of bbolt.
    package var importSize: ImportSize?

    package init() {}
}

/// An open backup. Used by one thread.
package final class BackupFile {
    private enum Form { case lmdb, bolt }

    /// Receives the progress of a step, in bytes of the file.
    package typealias Progress = @Sendable (_ step: String, _ done: UInt64, _ total: UInt64) -> Void

    package static let digestBytes: UInt64 = 32

    package let path: String
    /// Length of the data in bytes, without the digest.
    package let dataBytes: UInt64
    package let hasDigest: Bool
    private let progress: Progress?
    private let position = Mutex((step: "", bytes: UInt64(0)))
    private let disk = PosixDisk()
    private let file: DiskFile

    package init(_ path: String, progress: Progress? = nil) throws(SnapshotError) {
        self.path = path
        self.progress = progress
        // A backup may be a symbolic link, unlike the files of a data directory.
        let descriptor = moonraft_open(path, O_RDONLY, 0)
        guard descriptor >= 0 else {
            throw SnapshotError("\(DiskError(.open, path: path, .system(errno)))")
        }
        file = DiskFile(descriptor: descriptor, path: path)
        var failure: DiskError?
        var size: UInt64 = 0
        do throws(DiskError) { size = try disk.size(file) } catch { failure = error }
        // etcd's rule: pages are whole sectors, so only a digest leaves a remainder.
        hasDigest = size % 512 == Self.digestBytes
        dataBytes = hasDigest ? size - Self.digestBytes : size
        if let failure { throw SnapshotError("\(failure)") }
        if (try? disk.read(file, at: 0, count: AgeHeader.intro.count)) == AgeHeader.intro {
            throw SnapshotError(
                "\(path) is encrypted; use `moonraft backup verify` or `moonraft backup restore` with --identity")
        }
    }

    deinit { try? disk.close(file) }

    // MARK: Progress

    private func begin(_ step: String) { position.withLock { $0 = (step, 0) } }

    private func advance(_ bytes: Int) {
        guard let progress else { return }
        let position = position.withLock { position in
            position.bytes += UInt64(bytes)
            return position
        }
        // Some pages are read twice, and records are smaller than their pages.
        progress(position.step, min(position.bytes, dataBytes), dataBytes)
    }

    // MARK: Checks

    /// Compares the data with the digest that follows it.
    ///
    /// - Parameter isRequired: reject a file without a digest, with etcd's message.
    package func checkDigest(isRequired: Bool = true) throws(SnapshotError) {
        guard hasDigest else {
            if !isRequired { return }
            throw SnapshotError(
                "\(path): snapshot missing hash but --skip-hash-check=false (a file cut short, or a data file "
                    + "that was not made by snapshot save)")
        }
        begin("Checking the digest")
        let hash = RunningHash(.sha256)
        try forEachChunk { bytes throws(SnapshotError) in hash.update(bytes) }
        let stored = try read(at: dataBytes, count: Int(Self.digestBytes))
        let found = hash.digest.bytes
        guard found == stored else {
            throw SnapshotError(
                "\(path): expected sha256 \(Hex.encode(stored)), got \(Hex.encode(found)): the file is damaged")
        }
    }

    /// Checks every page and every record, and throws the first error with its position.
    ///
    /// - Parameter countsKeys: needs memory for all keys. Without it, `totalKeys` is 0.
    package func inspect(countsKeys: Bool = true) throws(SnapshotError) -> SnapshotReport {
        begin("Checking the records")
        var inspection = SnapshotInspection(countsKeys: countsKeys)
        do throws(BackendFileError) {
            if try form() == .bolt {
                let data = try BoltFile(self)
                inspection.report.importSize = ImportSize(etcdBytes: data.pageCount * UInt64(data.pageBytes))
                let contents = try EtcdImport.read(data) { bucket, key, value throws(BackendFileError) in
                    inspection.report.importSize?.add(keyBytes: key.count, valueBytes: value.count)
                    try inspection.check(bucket.name, key, value)
                }
                inspection.report.pages = data.pageCount
                return try inspection.finish(contents, dataBytes: dataBytes, hasDigest: hasDigest)
            }
            let data = try BackendFile(disk: disk, file: file, byteCount: dataBytes)
            let names = BackendBucket.allCases.map { Array($0.name.utf8) }
            try StoredDatabase(data).walk(onRead: advance) { bucket, key, value throws(BackendFileError) in
                try inspection.take(names[bucket.rawValue], key, value)
            }
            inspection.report.pages = data.lastPage + 1
            return try inspection.finish(dataBytes: dataBytes, hasDigest: hasDigest)
        } catch {
            throw SnapshotError("\(path): \(error)")
        }
    }

    /// A damaged first page does not change the result, because both formats repeat their magic number on the second.
    private func form() throws(BackendFileError) -> Form {
        var start = [UInt8](repeating: 0, count: Int(min(dataBytes, 2 * 4096)))
        do throws(DiskError) {
            try start.withUnsafeMutableBufferPointer { buffer throws(DiskError) in
                try read(at: 0, into: UnsafeMutableRawBufferPointer(buffer))
            }
        } catch {
            throw BackendFileError("file", "\(error)")
        }
        for page in [start[...], start.dropFirst(4096)] {
            if BoltFile.isBolt([UInt8](page.prefix(64))) { return .bolt }
            if BackendFile.isBackend([UInt8](page.prefix(64))) { return .lmdb }
        }
        throw BackendFileError("file", "is neither a backup of Moonraft nor a snapshot of etcd")
    }

    // MARK: Reading

    /// Makes a backend with the contents in a directory, which must be empty. Call ``inspect()`` first.
    package func install(in directory: String, _ configuration: BackendConfiguration) throws {
        begin("Writing the database")
        switch try form() {
        case .lmdb:
            try copyData(to: BackendFiles.data(directory))
            try migrate(in: directory, configuration)
        case .bolt:
            var authors = try EtcdAuthors(BoltFile(self))
            let backend = try Backend(path: directory, configuration: configuration)
            try backend.fill(author: { authors.author(of: $0) }) { add throws(BackendFileError) in
                _ = try EtcdImport.read(BoltFile(self), add)
            }
        }
    }

    /// Brings the data of this backup, which is now in `directory`, to the present format.
    package func migrate(in directory: String, _ configuration: BackendConfiguration) throws {
        let migration = DatabaseMigration(configuration) { [progress] event in
            if case .progress(_, let done, let total) = event { progress?("Migrating the database", done, total) }
        }
        try migration.run(in: directory)
    }

    /// Installs the contents in an empty directory, and opens them there.
    ///
    /// - Parameter meta: from ``inspect(countsKeys:)``. A file of etcd has no current revision of its own.
    package func openCopy(in directory: String, _ configuration: BackendConfiguration, meta: StoredMeta) throws
        -> Backend
    {
        try install(in: directory, configuration)
        let backend = try Backend(path: directory, configuration: configuration)
        try backend.update { transaction throws(BackendError) in
            for change in meta.changes { try transaction.write(change) }
        }
        return backend
    }

    /// Writes the data without the digest to a new file and syncs it.
    func copyData(to target: String) throws(SnapshotError) {
        let output = try onDisk { () throws(DiskError) in try disk.open(target, .createNew) }
        defer { try? disk.close(output) }
        var offset: UInt64 = 0
        try forEachChunk { bytes throws(SnapshotError) in
            try onDisk { () throws(DiskError) in try disk.write(output, at: offset, bytes) }
            offset += UInt64(bytes.count)
        }
        try onDisk { () throws(DiskError) in try disk.synchronize(output) }
    }

    private func onDisk<Result>(_ body: () throws(DiskError) -> Result) throws(SnapshotError) -> Result {
        do throws(DiskError) {
            return try body()
        } catch {
            throw SnapshotError("\(error)")
        }
    }

    private static let chunkBytes: UInt64 = 1 << 20

    private func forEachChunk(
        _ body: ([UInt8]) throws(SnapshotError) -> Void
    ) throws(SnapshotError) {
        var offset: UInt64 = 0
        while offset < dataBytes {
            let count = min(Self.chunkBytes, dataBytes - offset)
            try body(read(at: offset, count: Int(count)))
            offset += count
            advance(Int(count))
        }
    }

    private func read(at offset: UInt64, count: Int) throws(SnapshotError) -> [UInt8] {
        try onDisk { () throws(DiskError) in
            let bytes = try disk.read(file, at: offset, count: count)
            guard bytes.count == count else { throw DiskError(.read, path: path, .unexpectedEnd) }
            return bytes
        }
    }
}

extension BackupFile: ByteSource {
    package var byteCount: UInt64 { dataBytes }

    package func read(at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer) throws(DiskError) {
        guard try disk.read(file, at: offset, into: buffer) == buffer.count else {
            throw DiskError(.read, path: path, .unexpectedEnd)
        }
        advance(buffer.count)
    }
}
