// The files of running snapshot transfers. Only the disk thread uses them, because a sync may take seconds and must
// not block an event loop.

import CMoonraftSupport
import MoonraftRaftCore
import MoonraftReplica
import MoonraftStorage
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

    /// The name of the file while it is being received.
    static func arriving(_ metadata: SnapshotMetadata) -> String { name(metadata) + partial }

    static func isLeftover(_ name: String) -> Bool { name.hasSuffix(partial) }

    private static func name(_ metadata: SnapshotMetadata) -> String {
        "\(SortableNumber.text(metadata.term))-\(SortableNumber.text(metadata.index))"
    }
}

/// A snapshot that is being sent. Used only on the disk thread.
final class OutgoingFile: @unchecked Sendable {
    enum Step: Sendable {
        /// Frames to write. More will follow.
        case chunk(ByteBuffer)
        /// The last frames.
        case end(ByteBuffer)
        case failed(String)
    }

    private let message: Message
    private let chunkBytes: Int
    /// Nil once nothing more will be read. Releasing the source early matters, because it may pin pages of the
    /// backend.
    private var source: (any ByteSource)?
    private var offset: UInt64 = 0
    private var checksum: UInt32 = 0

    init(source: any ByteSource, message: Message, chunkBytes: Int) {
        self.source = source
        self.message = message
        self.chunkBytes = max(1, chunkBytes)
    }

    /// Reads the next chunk.
    func next() -> Step {
        guard let source else { return .failed("it was closed") }
        let length = source.byteCount
        var buffer = ByteBuffer()
        if offset == 0 {
            let header = littleEndianBytes(length) + PeerMessage.raft(message).encoded()
            buffer.writeFrame(.snapshotHeader, header)
        }
        do throws(DiskError) {
            if offset < length { try readChunk(source, into: &buffer) }
        } catch {
            close()
            return .failed("\(error)")
        }
        guard offset == length else { return .chunk(buffer) }
        buffer.writeFrame(.snapshotEnd, littleEndianBytes(checksum))
        close()
        return .end(buffer)
    }

    private func readChunk(
        _ source: any ByteSource, into buffer: inout ByteBuffer
    ) throws(DiskError) {
        let wanted = Int(min(UInt64(chunkBytes), source.byteCount - offset))
        var failure: DiskError?
        buffer.writeFrame(.snapshotChunk, sizeBound: wanted) { raw in
            let target = UnsafeMutableRawBufferPointer(rebasing: raw[..<wanted])
            do throws(DiskError) {
                try source.read(at: offset, into: target)
                checksum = moonraft_crc32c(checksum, target.baseAddress, wanted)
            } catch {
                failure = error
            }
            return wanted
        }
        if let failure { throw failure }
        offset += UInt64(wanted)
    }

    func close() { source = nil }
}

/// A file that is being received. Used only on the disk thread.
final class IncomingFile: @unchecked Sendable {
    private let disk = PosixDisk()
    private let directory: String
    private let partialPath: String
    private let path: String
    private var file: DiskFile?
    private var offset: UInt64 = 0
    /// Writing to the disk has been started up to this offset.
    private var started: UInt64 = 0
    private var checksum: UInt32 = 0
    private var failure: String?

    /// How much is written to the disk at a time, one step behind the received data. A single sync of hundreds of
    /// MiB at the end would block the disk for seconds, also for the logs of other members on it. A sync after each
    /// step would commit the file system's journal each time, and those logs wait for that, too.
    private static let bytesPerStep: UInt64 = 1 << 20

    init(directory: String, metadata: SnapshotMetadata) {
        self.directory = directory
        partialPath = directory + "/" + SnapshotFileName.arriving(metadata)
        path = directory + "/" + SnapshotFileName.durable(metadata)
    }

    /// Writes the next bytes.
    ///
    /// - Returns: the first error of this or an earlier call; nil when there was none.
    func write(_ bytes: [UInt8]) -> String? {
        if let failure { return failure }
        do throws(DiskError) {
            let file = try opened()
            try disk.write(file, at: offset, bytes)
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
    func finish(checksum expected: UInt32) -> Result<String, SnapshotFailure> {
        if let failure { return .failure(SnapshotFailure(message: failure)) }
        guard checksum == expected else {
            return .failure(
                SnapshotFailure(
                    message: fail(
                        "checksum of the snapshot is \(hex(UInt64(checksum))), its sender says \(hex(UInt64(expected)))"
                    )))
        }
        do throws(DiskError) {
            let whole = try opened()
            try disk.synchronize(whole)
            file = nil
            try disk.close(whole)
            try disk.rename(partialPath, to: path)
            try disk.synchronizeDirectory(directory)
            return .success(path)
        } catch {
            return .failure(SnapshotFailure(message: fail("\(error)")))
        }
    }

    /// Closes and removes the partial file.
    func discard() { _ = fail("given up") }

    private func opened() throws(DiskError) -> DiskFile {
        if let file { return file }
        // There is only one transfer at a time, so an existing file belongs to one that has ended.
        try? disk.remove(partialPath)
        let file = try disk.open(partialPath, .createNew)
        self.file = file
        return file
    }

    private func fail(_ text: String) -> String {
        if let file {
            self.file = nil
            try? disk.close(file)
            // If this fails, the next start removes the file.
            try? disk.remove(partialPath)
        }
        failure = failure ?? text
        return text
    }
}

/// Why a snapshot was not received.
struct SnapshotFailure: Error, Sendable, Equatable {
    var message: String
}

/// Creates the directory if it is missing and removes the files of interrupted transfers. Runs on the caller's
/// thread.
func prepareSnapshotDirectory(_ directory: String) throws(DiskError) {
    let disk = PosixDisk()
    try disk.createDirectory(directory)
    for name in try disk.list(directory) where SnapshotFileName.isLeftover(name) {
        try disk.remove(directory + "/" + name)
    }
    try disk.synchronizeDirectory(directory)
}
