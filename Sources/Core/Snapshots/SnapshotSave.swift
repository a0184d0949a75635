// Backs up a stopped node's data directory, in the same form as the Snapshot stream.

import MoonraftCryptography
import MoonraftDisk
import MoonraftNode
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage

package enum SnapshotSave {
    /// The result of a backup.
    package struct Outcome: Equatable, Sendable {
        /// Log entries that are neither in the backend nor in the backup. 0 after an orderly stop; more when the
        /// node was killed.
        package let missingEntries: UInt64
        package let byteCount: UInt64
    }

    /// Copies the backend of a closed data directory to a file with mode 0600. The file appears only when it is
    /// complete and durable.
    package static func run(
        _ options: NodeOptions, to path: String, format: BackendCopyFormat = .moonraft,
        for recipients: [AgeRecipient] = []
    ) throws(SnapshotError) -> Outcome {
        do {
            let disk = PosixDisk()
            let directory = try DataDirectory(checking: options.dataDirectory)
            defer { try? directory.close() }
            guard try WAL.exists(disk: disk, directory: directory.wal) else {
                throw SnapshotError("\"\(options.dataDirectory)\" contains no member")
            }
            let backend = try Backend.forReading(directory, options.backend)
            let missing = try missingEntries(backend, directory, options.wal)
            let bytes = try write(backend, to: path, format, for: recipients)
            return Outcome(missingEntries: missing, byteCount: bytes)
        } catch {
            throw SnapshotError("\(error)")
        }
    }

    /// The number of log entries that the backend does not contain.
    static func missingEntries(
        _ backend: Backend, _ directory: DataDirectory, _ configuration: WALConfiguration
    ) throws -> UInt64 {
        let applied = max(try backend.committedIndex(), RaftLog.bootstrap.snapshotIndex)
        let termFile = try WALTermFile(disk: PosixDisk(), directory: directory.member)
        let (log, replay) = try WAL.open(
            disk: PosixDisk(), directory: directory.wal, configuration: configuration, replayFrom: applied + 1,
            mayCut: { cut throws(DiskError) in
                // The member must still know at its next start what was cut here.
                if cut.cause == .unknown { try termFile.recordLoss(term: cut.term, of: cut.metadata) }
                return cut.cause != .damage
            }, step: { _ in })
        try log.close()
        return replay.lastIndex > applied ? replay.lastIndex - applied : 0
    }

    /// Writes a backup file. Returns the length of the copy in it.
    package static func write(
        _ backend: Backend, to path: String, _ format: BackendCopyFormat, for recipients: [AgeRecipient]
    ) throws -> UInt64 {
        var file = try FileReplacement(of: path, suffix: ".part", on: PosixDisk())
        Leftovers.add(file.file.path)
        defer { Leftovers.forget(file.file.path) }
        var encryptor = AgeEncryptor(for: recipients)
        func append(_ bytes: [UInt8]) throws { try file.append(encryptor?.update(bytes) ?? bytes) }
        do {
            let (byteCount, digest) = try BackendCopy(of: backend).run(format, passingTo: append)
            try append(digest)
            try file.append(encryptor.take()?.finish() ?? [])
            try file.commit(syncing: .fileAndDirectory)
            return byteCount
        } catch {
            file.discard()
            throw error
        }
    }
}
