// The files of running snapshot transfers. Only the disk thread uses them, because a sync may take seconds and must
// not block an event loop.

import CMoonraftSupport
import Glibc
import MoonraftBase
import MoonraftCryptography
import MoonraftDisk
import MoonraftRaftCore
import MoonraftReplica
import NIOCore

/// The names of received snapshots in their directory. They are built only from numbers, never from text that a
/// peer sent.
package enum SnapshotFileName {
    private static let partial = ".part"
    private static let whole = ".snapshot"

    /// The name of the complete, durable file. It depends only on the snapshot's position, so it can be found after
    /// a restart.
    package static func durable(_ metadata: SnapshotMetadata) -> String {
        name(metadata) + whole
    }

    /// The name of the file while it is being received. All transfers share it, so each can continue the last one.
    static let arriving = "arriving" + partial

    /// Whether this is the partial file of a release that does not resume transfers.
    static func isLeftover(_ name: String) -> Bool { name.hasSuffix(partial) && name != arriving }

    private static func name(_ metadata: SnapshotMetadata) -> String {
        "\(SortableNumber.text(metadata.term))-\(SortableNumber.text(metadata.index))"
    }
}

/// A snapshot that is being sent. Used only on the disk thread.
final class OutgoingFile {
    /// The frames for the next bytes of the file.
    struct Step: Sendable {
        var frames = ByteBuffer()
        /// Bytes of the file that the frames stand for.
        var byteCount = 0
        /// Whether the receiver has these bytes already.
        var isReused = false
        var isLast = false
    }

    private let chunkBytes: Int
    /// Nil once nothing more will be read. Releasing the source early matters, because it may pin pages of the
    /// backend.
    private var source: (any ByteSource)?
    private var offset: UInt64 = 0
    private var checksum: UInt32 = 0

    init(source: any ByteSource, chunkBytes: Int) {
        self.source = source
        self.chunkBytes = max(1, chunkBytes)
    }

    /// Reads the next chunk, or the next block if the receiver has sent a `digest` of it.
    func next(unlessEqualTo digest: [UInt8]?) -> Result<Step, SnapshotFailure> {
        guard let source else { return .failure(SnapshotFailure(message: "it was closed")) }
        var step = Step()
        let wanted = Int(min(UInt64(digest == nil ? chunkBytes : SnapshotBlock.byteCount), source.byteCount - offset))
        var failure: DiskError?
        var isReused = false
        step.frames.writeFrame(.snapshotChunk, sizeBound: wanted) { raw in
            let target = UnsafeMutableRawBufferPointer(rebasing: raw[..<wanted])
            do throws(DiskError) {
                try source.read(at: offset, into: target)
                checksum = moonraft_crc32c(checksum, target.baseAddress, wanted)
                isReused = digest != nil && digest == SnapshotBlock.digest(UnsafeRawBufferPointer(target))
            } catch {
                failure = error
            }
            return isReused ? 0 : wanted
        }
        if let failure {
            close()
            return .failure(SnapshotFailure(message: "\(failure)"))
        }
        if isReused {
            step.frames = ByteBuffer()
            step.frames.writeFrame(.snapshotKeep, [])
        }
        offset += UInt64(wanted)
        step.byteCount = wanted
        step.isReused = isReused
        step.isLast = offset == source.byteCount
        if step.isLast {
            step.frames.writeFrame(.snapshotEnd, littleEndianBytes(checksum))
            close()
        }
        return .success(step)
    }

    func close() { source = nil }
}

/// A file that is being received. Used only on the disk thread.
final class IncomingFile {
    private let disk = PosixDisk()
    private let directory: String
    private let partialPath: String
    private var file: DiskFile?
    private var offset: UInt64 = 0
    /// Writing to the disk has been started up to this offset.
    private var started: UInt64 = 0
    private var checksum: UInt32 = 0
    private var failure: String?
    /// How long the sync in `finish` took.
    private(set) var syncTime = TimeAmount.zero

    /// How much is written to the disk at a time, one step behind the received data. A single sync of hundreds of
    /// MiB at the end would block the disk for seconds, also for the logs of other members on it. A sync after each
    /// step would commit the file system's journal each time, and those logs wait for that, too.
    private static let bytesPerStep: UInt64 = 1 << 20

    init(directory: String) {
        self.directory = directory
        partialPath = directory + "/" + SnapshotFileName.arriving
    }

    /// The digests of some blocks that an earlier transfer has left, from block `first` on; empty after the last one.
    /// They describe what the file holds now, so a crash that lost or garbled some of it does no harm.
    func digests(from first: Int) -> [UInt8] {
        guard let earlier = try? disk.open(partialPath, .read) else { return [] }
        defer { try? disk.close(earlier) }
        var digests: [UInt8] = []
        for number in first..<first + SnapshotBlock.digestsPerFrame {
            let size = SnapshotBlock.byteCount
            guard let block = try? disk.read(earlier, at: UInt64(number * size), count: size), block.count == size
            else { break }
            digests += block.withUnsafeBytes(SnapshotBlock.digest)
        }
        return digests
    }

    /// Refuses a file of this length unless it fits, so that it does not fill the disk in vain.
    ///
    /// - Returns: the error; nil if it fits.
    func checkSpace(for length: UInt64) -> String? {
        var status = stat()
        let present = stat(partialPath, &status) == 0 ? UInt64(status.st_size) : 0
        do throws(DiskSpace.Missing) {
            try DiskSpace.check(directory, for: length - min(length, present), leaving: Self.bytesPerStep)
            return nil
        } catch {
            return fail("\(error)")
        }
    }

    /// Writes the next bytes. For nil, it keeps the next block of the earlier transfer.
    ///
    /// - Returns: the first error of this or an earlier call; nil when there was none.
    func write(_ received: [UInt8]?) -> String? {
        if let failure { return failure }
        do throws(DiskError) {
            let file = try opened()
            let bytes: [UInt8]
            if let received {
                bytes = received
                try disk.write(file, at: offset, bytes)
            } else {
                // The checksum of the whole file covers this block too.
                bytes = try disk.read(file, at: offset, count: SnapshotBlock.byteCount)
                guard bytes.count == SnapshotBlock.byteCount else { return fail("there is no block to keep") }
            }
            offset += UInt64(bytes.count)
            checksum = bytes.withUnsafeBytes { moonraft_crc32c(checksum, $0.baseAddress, $0.count) }
            if offset - started >= Self.bytesPerStep {
                try disk.writeBack(file, at: started, count: offset - started, wait: false)
                let before = min(started, Self.bytesPerStep)
                if before > 0 {
                    try disk.writeBack(file, at: started - before, count: before, wait: true)
                }
                started = offset
            }
            return nil
        } catch {
            return fail("\(error)")
        }
    }

    /// Makes the complete file durable and gives it its final name.
    ///
    /// - Parameter verify: returns what is wrong with the file at a path. A start installs a file with the final name, so
    ///   this runs before the rename.
    func finish(_ metadata: SnapshotMetadata, checksum expected: UInt32, verify: (String) -> String?) -> Result<
        String, SnapshotFailure
    > {
        let path = directory + "/" + SnapshotFileName.durable(metadata)
        if let failure { return .failure(SnapshotFailure(message: failure)) }
        guard checksum == expected else {
            return .failure(
                SnapshotFailure(
                    message: fail(
                        "checksum of the snapshot is \(checksum.hexadecimal), its sender says \(expected.hexadecimal)"
                    )))
        }
        do throws(DiskError) {
            let whole = try opened()
            // The earlier transfer may have been longer.
            guard ftruncate(whole.descriptor, off_t(offset)) == 0 else {
                throw DiskError(.write, path: partialPath, .system(errno))
            }
            if let problem = verify(partialPath) { return .failure(SnapshotFailure(message: fail(problem))) }
            let start = NIODeadline.now()
            try disk.synchronize(whole)
            syncTime = .now() - start
            file = nil
            try disk.close(whole)
            try disk.rename(partialPath, to: path)
            try disk.synchronizeDirectory(directory)
            return .success(path)
        } catch {
            return .failure(SnapshotFailure(message: fail("\(error)")))
        }
    }

    /// Closes the partial file and leaves it for the next transfer.
    func close() {
        if let file = file.take() { try? disk.close(file) }
    }

    /// Closes and removes the partial file.
    func discard() { _ = fail("given up") }

    private func opened() throws(DiskError) -> DiskFile {
        if let file { return file }
        // There is only one transfer at a time, so an existing file belongs to one that has ended.
        if let earlier = try? disk.open(partialPath, .readWrite) {
            file = earlier
            return earlier
        }
        try? disk.remove(partialPath)
        let created = try disk.open(partialPath, .createNew)
        file = created
        return created
    }

    private func fail(_ text: String) -> String {
        close()
        try? disk.remove(partialPath)
        failure = failure ?? text
        return text
    }
}

/// Why a snapshot was not received.
struct SnapshotFailure: Error, Sendable, Equatable {
    var message: String
}

/// Creates the directory if it is missing and removes partial files that no transfer can continue. Runs on the
/// caller's thread.
func prepareSnapshotDirectory(_ directory: String) throws(DiskError) {
    let disk = PosixDisk()
    try disk.createDirectory(directory)
    for name in try disk.list(directory) where SnapshotFileName.isLeftover(name) {
        try disk.remove(directory + "/" + name)
    }
    try disk.synchronizeDirectory(directory)
}

// Resumes an interrupted snapshot transfer.
//
// The receiver keeps its partial file. At the start of the next transfer it sends a digest of each block, and the
// sender skips the blocks that are equal in the file that it sends now. An offset alone would not do: the next snapshot
// is of a later commit or of another leader, and even within one commit the unused pages change.

/// The unit in which two snapshot files are compared. The sizes are part of the protocol.
enum SnapshotBlock {
    static let byteCount = 256 << 10
    static let digestBytes = 32
    /// Digests in one frame. The sender begins to compare while the receiver still reads.
    static let digestsPerFrame = 16

    /// SHA-256, because clients choose much of the content and could make two blocks with the same CRC.
    static func digest(_ block: UnsafeRawBufferPointer) -> [UInt8] {
        let hash = RunningHash(.sha256)
        hash.update(block)
        return hash.digest.bytes
    }
}
