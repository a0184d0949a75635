// A checkpoint of the key index of a large store, so that a start need not read all records.
//
// The file is only a cache. It is not synced, and the member indexes its records again if anything about it is in doubt.
//
// Writes continue during a checkpoint, so it has all records below the revision at its beginning, and some later ones.
// A start adds the other records, and repeats the last compaction in the index. A checkpoint is of no use once a
// compaction has passed its beginning, because that could have deleted a tombstone that the index needs.

import CMoonraftSupport
import Glibc
import MoonraftBase
import MoonraftDisk
import MoonraftMVCC
import MoonraftReplica
import MoonraftStateMachine
import MoonraftStorage
import MoonraftThreads
import Synchronization

/// Writes and reads `DATA/member/index`. One thread at a time may use it.
final class SavedIndex: Sendable {
    /// What a checkpoint covers.
    struct Coverage: Equatable {
        /// The inode of the database file.
        var file: UInt64
        /// It has all records below this revision.
        var firstRevision: Int64
        /// It has no record above this one.
        var lastRevision: Int64
        var compactRevision: Int64

        /// Whether the records from `firstRevision` on make it the index of a database. A later compaction may have deleted
        /// a tombstone among these, and nothing would then tell that its key is gone.
        func fits(file: UInt64, _ meta: StoredMeta) -> Bool {
            file == self.file && meta.currentRevision >= lastRevision && meta.compactRevision <= firstRevision
                && meta.finishedCompactRevision >= compactRevision
        }
    }

    private static let magic = Array("moonraft index 4".utf8)
    private static let blockBytes = 256 << 10
    /// Only a longer key makes a block longer than `blockBytes`.
    private static let maxBlockBytes = 64 << 20
    private static let sampledKeys = 64
    /// A start from a checkpoint does not check the pages of the records, and a damaged one can crash the process before the
    /// scrub finds it. So after this many such starts without a complete scrub, the next one checks them.
    private static let maxUnverifiedStarts = 3

    private let disk = PosixDisk()
    private let path: String
    /// This file says how the last run has ended: `stopped` and the stamp of the database, or `unverified` and a count.
    private let notePath: String
    private let databaseFile: String
    private let options: NodeOptions
    private let loaded = Mutex<(contents: StoreContents, coverage: Coverage)?>(nil)
    /// What the file covers; nil without one.
    let coverage = Mutex<Coverage?>(nil)

    init(_ directory: DataDirectory, _ options: NodeOptions) {
        path = directory.index
        notePath = directory.index + ".note"
        databaseFile = BackendFiles.data(directory.database)
        self.options = options
    }

    // MARK: Writing

    /// The inode of the database file.
    var file: UInt64 { UInt64(databaseStatus.st_ino) }

    func isWorthSaving(_ store: MVCCStore) -> Bool {
        store.recordCount >= options.savedIndexRecords || databaseStatus.st_size >= options.savedIndexFileBytes
    }

    /// Writes a new checkpoint beside the old one. ``publish(_:)`` or ``discard()`` it.
    ///
    /// - Parameter step: called after each block. It may pause, or throw to give up.
    /// - Returns: nil if a compaction or another database file has made it useless.
    func write(_ store: MVCCStore, step: () throws -> Void = {}) throws -> Coverage? {
        var coverage = Coverage(
            file: file, firstRevision: store.currentRevision, lastRevision: 0, compactRevision: store.compactRevision)
        do {
            discard()
            // The file is smaller than the index in memory.
            try DiskSpace.check(parentDirectory(of: path), for: UInt64(store.indexBytesInUse))
            let blocks = try BlockFile(path + ".part", .createNew)
            try Self.magic.withUnsafeBytes(blocks.write)
            try store.writeIndex(blockBytes: Self.blockBytes) { block in
                try blocks.write(block)
                try step()
            }
            coverage.lastRevision = store.currentRevision
            try blocks.write(UnsafeRawBufferPointer(start: nil, count: 0))
            let numbers = [
                Int64(bitPattern: coverage.file), coverage.firstRevision, coverage.lastRevision,
                coverage.compactRevision,
            ]
            try numbers.map(\.littleEndian).withUnsafeBytes(blocks.write)
            if store.compactRevision == coverage.compactRevision, file == coverage.file { return coverage }
        } catch {
            discard()
            throw error
        }
        discard()
        return nil
    }

    func publish(_ written: Coverage) {
        if (try? disk.rename(path + ".part", to: path)) != nil { coverage.withLock { $0 = written } }
    }

    func discard() { try? disk.remove(path + ".part") }

    func remove() {
        coverage.withLock { $0 = nil }
        try? disk.remove(path)
    }

    /// Saves the index of a large store. Call it after the last commit, when no thread changes `store` any more.
    func save(atStop store: MVCCStore) {
        guard isWorthSaving(store) else { return remove() }
        // During a compaction the index lacks records that still have to be deleted. An earlier checkpoint has them.
        if store.scheduledCompactRevision == nil, let written = try? write(store) { publish(written) }
        note("stopped \(stamp)")
    }

    /// Call it when all pages have been checked.
    func noteVerified() { try? disk.remove(notePath) }

    private func note(_ text: String) {
        try? disk.remove(notePath)
        try? Array(text.utf8).withUnsafeBytes(BlockFile(notePath, .createNew).write)
    }

    // MARK: Reading

    /// Runs `open` and reads the checkpoint at the same time, because both take a while.
    ///
    /// - Parameter open: is passed whether it must check the pages of the records.
    /// - Returns: the backend, and the index of its records if the checkpoint fits. With an index, the caller must
    ///   scrub the file at once.
    func load(
        fatal: @escaping FatalHandler, while open: (_ checksRecords: Bool) throws -> Backend
    ) throws -> (Backend, StoreContents?) {
        discard()
        guard let starts = unverifiedStarts, starts < Self.maxUnverifiedStarts, access(path, F_OK) == 0 else {
            remove()
            noteVerified()
            return (try open(true), nil)
        }
        note("unverified \(starts + 1)")
        let thread = OwnedThread(name: "index") { [self] in try? read() }
        defer { thread.join() }
        let backend = try open(false)
        thread.join()
        if case (var contents, let found)? = loaded.withLock({ $0.take() }),
            try catchUp(&contents, found, with: backend, fatal)
        {
            coverage.withLock { $0 = found }
            return (backend, contents)
        }
        remove()
        noteVerified()
        try BackendCheck(backend).run()
        return (backend, nil)
    }

    /// Nil if another program has written the database since a clean stop.
    private var unverifiedStarts: Int? {
        guard let bytes = try? BlockFile(notePath, .read).read(atMost: 256) else { return 0 }
        let text = String(decoding: bytes, as: UTF8.self)
        if text.hasPrefix("stopped") { return text == "stopped \(stamp)" ? 0 : nil }
        return text.split(separator: " ").last.flatMap { Int($0) }
    }

    private func catchUp(
        _ contents: inout StoreContents, _ found: Coverage, with backend: Backend, _ fatal: @escaping FatalHandler
    ) throws -> Bool {
        let state = try backend.makeReader()
        try state.renew()
        guard let meta = try state.storedMeta(), found.fits(file: file, meta) else { return false }
        let records = try LMDBRecordReader(backend, fatal: fatal)
        guard
            (try? contents.catchUp(from: found.firstRevision, with: records, compactedTo: meta.finishedCompactRevision))
                != nil
        else { return false }
        // An interrupted compaction has deleted some records. It runs again, and removes them from the index too.
        let surplus = try contents.recordCount - state.count(.key)
        let isCompacting = meta.scheduledCompactRevision > meta.finishedCompactRevision
        return (surplus == 0 || (surplus > 0 && isCompacting)) && contents.isSampleIn(records, count: Self.sampledKeys)
    }

    private func read() throws {
        let blocks = try BlockFile(path, .read)
        guard try blocks.read(atMost: Self.magic.count) == Self.magic else { return }
        var loader = IndexLoader(configuration: options.store)
        while true {
            guard let block = try blocks.read(atMost: Self.maxBlockBytes), block.withUnsafeBytes({ loader.add($0) })
            else { return }
            if block.isEmpty { break }
        }
        guard let end = try blocks.read(atMost: 32), end.count == 32 else { return }
        let numbers = end.withUnsafeBytes { bytes in
            (0..<4).map { Int64(littleEndian: bytes.loadUnaligned(fromByteOffset: 8 * $0, as: Int64.self)) }
        }
        let found = Coverage(
            file: UInt64(bitPattern: numbers[0]), firstRevision: numbers[1], lastRevision: numbers[2],
            compactRevision: numbers[3])
        loaded.withLock { [contents = loader.contents] in $0 = (contents, found) }
    }

    /// All zeros if there is no database.
    private var databaseStatus: stat {
        var status = stat()
        stat(databaseFile, &status)
        return status
    }

    /// It changes when any program writes or replaces the database file.
    private var stamp: String {
        let status = databaseStatus
        return "\(status.st_ino) \(status.st_size) \(status.st_mtim.tv_sec) \(status.st_mtim.tv_nsec)"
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

/// Decides when the next checkpoint of the index is due. It reads no clock.
struct CheckpointSchedule {
    /// A start reads at most about this many bytes of records that are newer than the checkpoint.
    static let maxUncoveredBytes = 256 << 20
    /// Kubernetes compacts to a revision that is five minutes old. A checkpoint survives that only if it is younger.
    static let interval = Duration.seconds(60)

    private var last = (end: Instant.distantPast, took: Duration.zero, committedBytes: 0)

    /// Checkpoints take at most a fiftieth of one core. They take up to a tenth if a start would otherwise be slow.
    ///
    /// - Parameter hasCheckpoint: whether one fits the database.
    func isDue(hasCheckpoint: Bool, committedBytes: Int, now: Instant) -> Bool {
        let uncovered = committedBytes &- last.committedBytes
        if !hasCheckpoint || uncovered > Self.maxUncoveredBytes { return now >= last.end + last.took * 10 }
        return uncovered > 0 && now >= last.end + max(Self.interval, last.took * 50)
    }

    /// - Parameter committedBytes: at the beginning of the attempt.
    mutating func attempted(took: Duration, committedBytes: Int, now: Instant) { last = (now, took, committedBytes) }

    mutating func failed(now: Instant) { last.end = now + Self.interval }
}

/// The thread that keeps the ``SavedIndex`` recent, for a start after a crash.
final class IndexCheckpoints: Sendable {
    private struct Stopped: Error {}

    private static let checkInterval = Duration.milliseconds(500)
    /// How many checks a new checkpoint waits until the backend has committed its records.
    private static let maxChecksForCommit = 20

    private let index: SavedIndex
    private let store: MVCCStore
    private let backend: Backend
    private let status: NodeStatus
    private let report: LogEventHandler
    private let isStopping = Atomic(false)
    private let signals = Mailbox<Bool>(capacity: 1)
    private let thread = Mutex<OwnedThread?>(nil)

    init(_ index: SavedIndex, store: MVCCStore, backend: Backend, status: NodeStatus, report: @escaping LogEventHandler)
    {
        self.report = report
        self.index = index
        self.store = store
        self.backend = backend
        self.status = status
    }

    func start() {
        // Normal priority: it holds the store's read lock, and writers wait for that lock.
        thread.withLock { $0 = OwnedThread(name: "index") { [self] in try? run() } }
    }

    func stop() {
        isStopping.store(true, ordering: .relaxed)
        signals.post(true)
        thread.withLock { $0 }?.join()
    }

    private func run() throws {
        var schedule = CheckpointSchedule()
        var isVerified = false
        var fileNumber = backend.fileNumber
        while true {
            try pause()
            if !isVerified, status.scrub.completedPasses.load(ordering: .relaxed) > 0 {
                isVerified = true
                index.noteVerified()
            }
            // A later file could get the inode of a replaced one. And the start after damage must read the records.
            let isReplaced = exchange(&fileNumber, with: backend.fileNumber) != fileNumber
            let isDamaged = status.isDamaged.load(ordering: .relaxed)
            if isReplaced || isDamaged { index.remove() }
            guard !isDamaged, status.serving.isReadable, index.isWorthSaving(store),
                let meta = try? backend.committedMeta()
            else {
                continue
            }
            let bytes = status.backend.committedRecordBytes.load(ordering: .relaxed)
            let fits = index.coverage.withLock { $0 }?.fits(file: index.file, meta) == true
            // During a compaction the index lacks records that still have to be deleted.
            guard meta.finishedCompactRevision == store.compactRevision,
                schedule.isDue(hasCheckpoint: fits, committedBytes: bytes, now: .now)
            else { continue }
            let start = Instant.now
            do {
                let written = try index.write(store) { if isStopping.load(ordering: .relaxed) { throw Stopped() } }
                schedule.attempted(took: .now - start, committedBytes: bytes, now: .now)
                if let written { try publish(written, of: fileNumber) }
            } catch  where !(error is Stopped) {
                schedule.failed(now: .now)
                report(
                    .note(.warning, "cannot save the key index, so a start after a crash will take longer: \(error)"))
            }
        }
    }

    private func publish(_ written: SavedIndex.Coverage, of fileNumber: UInt64) throws {
        defer { index.discard() }
        for _ in 0..<Self.maxChecksForCommit where backend.fileNumber == fileNumber {
            if let meta = try? backend.committedMeta(), written.fits(file: index.file, meta) {
                return index.publish(written)
            }
            try pause()
        }
    }

    private func pause() throws {
        signals.wait(until: .now + Self.checkInterval)
        if isStopping.load(ordering: .relaxed) { throw Stopped() }
    }
}
