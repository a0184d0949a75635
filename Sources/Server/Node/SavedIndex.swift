// The key index of a large store, from a clean stop to the next start (docs/internals/storage-format.md, section 2.3).
//
// The file is only a cache. It is not synced, and the member indexes its records again if anything about it is in doubt.

import CMoonraftSupport
import Glibc
import MoonraftDisk
import MoonraftMVCC
import MoonraftStateMachine
import MoonraftStorage
import Synchronization

/// Writes and reads `DATA/member/index`.
final class SavedIndex: Sendable {
    private static let blockBytes = 256 << 10
    /// Only a longer key makes a block longer than `blockBytes`.
    private static let maxBlockBytes = 64 << 20

    private let path: String
    private let databaseFile: String
    private let options: NodeOptions
    private let loaded = Mutex<(contents: StoreContents, appliedIndex: [UInt8])?>(nil)

    init(_ directory: DataDirectory, _ options: NodeOptions) {
        path = directory.index
        databaseFile = BackendFiles.data(directory.database)
        self.options = options
    }

    /// Saves the index of a large store. Call it after the last commit, when no thread changes `machine` any more.
    func save(_ machine: StateMachine) {
        // The next start must find those records, or nothing would ever delete them.
        if machine.store.hasObsoleteRecords { return }
        guard machine.store.recordCount >= options.savedIndexRecords, let stamp = stamp() else { return }
        do {
            let file = try BlockFile(path, .createNew)
            try stamp.withUnsafeBytes(file.write)
            try withUnsafeBytes(of: machine.appliedIndex.bigEndian, file.write)
            try machine.store.writeIndex(blockBytes: Self.blockBytes, file.write)
        } catch {
            // The disk may be full.
            try? PosixDisk().remove(path)
        }
    }

    /// Runs `open` and reads the saved index at the same time, because both take a while. Removes the file.
    ///
    /// - Parameter open: is passed whether it must check the pages of the records. If no program has written the
    ///   database since the stop, that can wait.
    /// - Returns: the backend, and the index of its records if that was saved. With an index, the caller must
    ///   scrub the file at once.
    func load(while open: (_ checksRecords: Bool) throws -> Backend) throws -> (Backend, StoreContents?) {
        guard let stamp = stamp(), (try? BlockFile(path, .read).read(atMost: stamp.count)) == stamp else {
            try? PosixDisk().remove(path)
            return (try open(true), nil)
        }
        let thread = OwnedThread(name: "index") { [self] in
            try? read(stamp)
            try? PosixDisk().remove(path)
        }
        defer { thread.join() }
        let backend = try open(false)
        thread.join()
        if let (contents, appliedIndex) = loaded.withLock({ $0.take() }),
            try Self.belongs(contents, appliedIndex, to: backend)
        {
            return (backend, contents)
        }
        try BackendCheck(backend).run()
        return (backend, nil)
    }

    private static func belongs(_ contents: StoreContents, _ appliedIndex: [UInt8], to backend: Backend) throws -> Bool
    {
        // A member can stop while a snapshot has replaced its database, but not yet its index.
        let reader = try backend.makeReader()
        try reader.renew()
        let stored = try Array(StateKey.appliedIndex.utf8).withUnsafeBytes { try reader.get(.meta, key: $0) }
        // The count also shows that the file was complete.
        return try stored?.elementsEqual(appliedIndex) == true && reader.count(.key) == contents.recordCount
    }

    private func read(_ stamp: [UInt8]) throws {
        let file = try BlockFile(path, .read)
        let limit = Self.maxBlockBytes
        guard try file.read(atMost: limit) == stamp, let appliedIndex = try file.read(atMost: 8) else { return }
        var loader = IndexLoader(configuration: options.store)
        while let block = try file.read(atMost: limit) {
            guard block.withUnsafeBytes({ loader.add($0) }) else { return }
        }
        loaded.withLock { [contents = loader.contents] in $0 = (contents, appliedIndex) }
    }

    /// Identifies the format and the database file. It changes when any program writes or replaces that file.
    private func stamp() -> [UInt8]? {
        var status = stat()
        guard stat(databaseFile, &status) == 0 else { return nil }
        let time = status.st_mtim
        return Array("moonraft index 3 \(status.st_ino) \(status.st_size) \(time.tv_sec) \(time.tv_nsec)".utf8)
    }
}

/// A sequence of blocks. Each has its length and the CRC32C of all blocks up to its end.
private final class BlockFile {
    private let disk = PosixDisk()
    private let file: DiskFile
    private var offset: UInt64 = 0
    private var checksum: UInt32 = 0

    init(_ path: String, _ mode: DiskOpenMode) throws { file = try disk.open(path, mode) }

    deinit { try? disk.close(file) }

    func write(_ block: UnsafeRawBufferPointer) throws {
        checksum = moonraft_crc32c(checksum, block.baseAddress, block.count)
        let head = (UInt32(clamping: block.count).littleEndian, checksum.littleEndian)
        try withUnsafeBytes(of: head) { try disk.write(file, at: offset, $0) }
        try disk.write(file, at: offset + 8, block)
        offset += 8 + UInt64(block.count)
    }

    /// The next block; nil at the end, and for a block that is damaged or longer than `limit` bytes.
    func read(atMost limit: Int) throws -> [UInt8]? {
        var head: (length: UInt32, checksum: UInt32) = (0, 0)
        guard try withUnsafeMutableBytes(of: &head, fill), head.length.littleEndian <= limit else { return nil }
        var block = [UInt8](repeating: 0, count: Int(head.length.littleEndian))
        guard try block.withUnsafeMutableBytes(fill) else { return nil }
        checksum = moonraft_crc32c(checksum, block, block.count)
        return checksum == head.checksum.littleEndian ? block : nil
    }

    private func fill(_ buffer: UnsafeMutableRawBufferPointer) throws -> Bool {
        defer { offset += UInt64(buffer.count) }
        return try disk.read(file, at: offset, into: buffer) == buffer.count
    }
}
