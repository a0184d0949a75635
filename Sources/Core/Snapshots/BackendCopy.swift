// A copy of the backend for a client. It needs no room on the member's disk: it is passed on while it is read from one commit.
//
// Both formats must state their length at the beginning, and no client should get a part of a damaged database. So a first pass
// verifies the records and measures the copy.

import Glibc
import MoonraftBase
import MoonraftBolt
import MoonraftCryptography
import MoonraftDisk
import MoonraftNode
import MoonraftStateMachine
import MoonraftStorage
import MoonraftUpgrade

/// The format of a copy.
package enum BackendCopyFormat: String, Sendable {
    /// The file of the backend itself, without free pages. Faster to make and to restore.
    case moonraft
    /// A database of etcd (Snapshots/Etcd/EtcdExport.swift).
    case etcd
}

/// One consistent copy, within the limits of a ``LongRead``. Writes continue meanwhile. Used by one thread.
package final class BackendCopy {
    /// Takes the next bytes, about 1 MiB, and the number of those that follow.
    package typealias Consumer = (_ chunk: UnsafeRawBufferPointer, _ remaining: UInt64) throws(DiskError) -> Void

    private static let purpose = "snapshot for a client"

    /// Called after the first pass, just before LMDB chooses the commit that it copies.
    package var willCopyFile: () -> Void = {}

    private let backend: Backend
    private let steps: BackgroundPacer.Steps
    private let exemptions: [LongRead.Limit]
    private let release: @Sendable () -> Void
    private let progress: () -> Void
    private let hash = RunningHash(.sha256)

    /// - Parameters:
    ///   - exemptions: the limits that do not apply to this copy.
    ///   - release: called on another thread at a limit. It must make the consumer return.
    ///   - progress: called after each step.
    package init(
        of backend: Backend, pacer: BackgroundPacer = BackgroundPacer(), exemptFrom exemptions: [LongRead.Limit] = [],
        release: @escaping @Sendable () -> Void = {}, progress: @escaping () -> Void = {}
    ) {
        self.backend = backend
        steps = pacer.steps()
        self.exemptions = exemptions
        self.release = release
        self.progress = progress
    }

    /// Copies the last commit.
    ///
    /// - Returns: the length of the copy, and its SHA-256.
    package func run(_ format: BackendCopyFormat, _ consume: @escaping Consumer) throws(BackendError) -> (
        byteCount: UInt64, digest: [UInt8]
    ) {
        let byteCount = format == .etcd ? try export(consume) : try copyFile(consume)
        return (byteCount, hash.digest.bytes)
    }

    /// The same for a consumer that can fail in other ways than a disk. Its error ends the copy.
    package func run(_ format: BackendCopyFormat, passingTo consume: @escaping ([UInt8]) throws -> Void) throws -> (
        byteCount: UInt64, digest: [UInt8]
    ) {
        var failure: (any Error)?
        do {
            return try run(format) { [backend] chunk, _ throws(DiskError) in
                do { try consume([UInt8](chunk)) } catch {
                    failure = error
                    throw DiskError(.write, path: backend.path, .closed)
                }
            }
        } catch {
            throw failure ?? error
        }
    }

    private func export(_ consume: @escaping Consumer) throws(BackendError) -> UInt64 {
        try withCommit { reader, step throws(BackendError) in
            let (byteCount, firstPages) = try EtcdExport(reader, output: nil, step: step).run()
            var sent: UInt64 = 0
            let output: BoltWriter.Output = { [self] bytes, offset throws(DiskError) in
                guard offset > 0 else { return precondition(bytes == firstPages, "two exports of one commit differ") }
                try (sent == 0 ? firstPages + bytes : bytes).withRawBytes { chunk throws(DiskError) in
                    sent += UInt64(chunk.count)
                    try pass(chunk, remaining: byteCount - sent, to: consume)
                }
                try step()
            }
            try EtcdExport(reader, output: output, step: step).run()
            return byteCount
        }
    }

    private func copyFile(_ consume: Consumer) throws(BackendError) -> UInt64 {
        // LMDB copies pages without looking at the checksums in them.
        try withCommit { reader, step throws(BackendError) in
            try reader.verifyState()
            _ = try EtcdExport(reader, output: nil, step: step).run()
        }
        willCopyFile()
        var byteCount: UInt64 = 0
        return try BackendStream.copy(backend, purpose: Self.purpose, exemptFrom: exemptions) {
            chunk, offset throws(DiskError) in
            if offset == 0 { byteCount = BackendFile.byteCount(ofCopyBeginningWith: chunk) }
            try pass(chunk, remaining: byteCount - min(byteCount, offset + UInt64(chunk.count)), to: consume)
            steps.giveWay()
        }
    }

    private func withCommit<Value>(
        _ body: (BackendReader, _ step: @escaping () throws(DiskError) -> Void) throws(BackendError) -> Value
    ) throws(BackendError) -> Value {
        let reader = try backend.makeReader()
        try reader.renew()
        defer { reader.reset() }
        let longRead = try backend.beginLongRead(Self.purpose, exemptFrom: exemptions, release: release)
        return try body(reader) { [self] () throws(DiskError) in
            progress()
            steps.giveWay()
            try longRead.proceed()
        }
    }

    private func pass(_ chunk: UnsafeRawBufferPointer, remaining: UInt64, to consume: Consumer) throws(DiskError) {
        hash.update(chunk)
        progress()
        steps.giveWay()
        try consume(chunk, remaining)
        steps.begin()
    }
}

extension Backend {
    /// The index of the last log entry whose effects are committed; 0 before the first commit.
    package func committedIndex() throws(BackendError) -> UInt64 { try committedMeta()?.appliedIndex ?? 0 }
}

extension Backend {
    /// The database of a stopped member, for a command that only reads. An earlier release must still be able to open its own,
    /// so that gets a migrated copy, which has no name and disappears with this process.
    static func forReading(_ directory: DataDirectory, _ configuration: BackendConfiguration) throws -> Backend {
        guard try DatabaseMigration.isNeeded(in: directory.database) else {
            return try Backend(path: directory.database, configuration: configuration)
        }
        let scratch = try ScratchDirectory(in: ScratchDirectory.usualParent)
        return try withExtendedLifetime(scratch) {
            try DatabaseMigration(configuration).copy(from: directory.database, to: scratch.path)
            return try Backend(path: scratch.path, configuration: configuration)
        }
    }
}

/// Rebuilds the database of a stopped member without its free pages.
package enum OfflineDefragmentation {
    /// Bytes of records in one transaction.
    private static let stepBytes = 32 << 20

    /// After a failure or a crash, the old file is still in place.
    ///
    /// - Returns: the sizes of the file before and after, in bytes.
    package static func run(_ options: NodeOptions) throws -> (before: UInt64, after: UInt64) {
        let disk = PosixDisk()
        guard DataDirectory.hasData(options.dataDirectory, disk: disk) else {
            throw SnapshotError("\"\(options.dataDirectory)\" contains no member")
        }
        let directory = try DataDirectory(checking: options.dataDirectory)
        defer { try? directory.close() }
        let backend = try Backend(path: directory.database, configuration: options.backend)
        let before = try backend.sizes()
        try DiskSpace.check(directory.database, for: before.inUseBytes, leaving: 0)
        let rebuild = try BackendRebuild(of: backend)
        do {
            while try rebuild.copyRecords(maxBytes: stepBytes) > 0 {}
            try rebuild.copyState()
        } catch {
            rebuild.abandon()
            throw error
        }
        try rebuild.takePlace()
        return (before.allocatedBytes, try backend.sizes().allocatedBytes)
    }
}
