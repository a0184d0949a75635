import Glibc
import MoonraftBase
import MoonraftDisk
import MoonraftReplica
import MoonraftStorage
import MoonraftThreads
import Synchronization

/// The disk of the data directory. It measures that disk for the ``DiskBudget``, and owns the ballast file.
///
/// Another program can take every free byte between two measurements. A write to the log or the database that finds no space
/// therefore gets a part of the ballast. When that is spent, it waits like a write to a disk that hangs.
package final class DataVolume: Sendable {
    enum Writer {
        /// The log, and the small files that a member needs to vote or to install a snapshot.
        case log
        case database
    }

    private struct State {
        var room = DiskRoom.ample
        /// When a writer last found the disk full, and when the ballast last could not help.
        var lastShortage: Instant?
        var lastWait: Instant?
    }

    private static let retryMicroseconds: UInt32 = 200_000
    /// A shortage is over if no writer has reported it for this long.
    private static let shortageTime = Duration.milliseconds(900)
    /// Space may have been freed just after an operation failed. If it keeps failing on a disk with room, the disk is broken.
    private static let maxUnexplainedFailures = 3
    /// For the small files, and the blocks that the file system needs itself.
    private static let slackBytes: Int64 = 64 << 10

    private let budget: DiskBudget
    private let memberPath: String
    private let logPath: String
    private let ballastPath: String
    private let databasePath: String
    /// Its lock also guards the size of the ballast file. Only threads that may wait for the disk take it.
    private let state = Mutex(State())
    private let hasTriedSparseBallast = Atomic(false)

    /// False during the start and the stop, which must end.
    let mayWait = Atomic(false)
    /// Whether the log can get its next segment without a wait.
    let hasReserve = Atomic(false)
    /// Whether the log or the database is waiting for space.
    package let isExhausted = Atomic(false)
    /// See `DiskRoom.bytes`.
    package let roomBytes = Atomic(DiskRoom.maxBytes)

    init(_ directory: DataDirectory, budget: DiskBudget) {
        self.budget = budget
        memberPath = directory.member
        logPath = directory.wal
        ballastPath = directory.ballast
        databasePath = BackendFiles.data(directory.database)
    }

    /// The files of ``Writer/log``.
    var disk: PosixDisk {
        PosixDisk { [self] bytes, attempt in makeRoom(for: .log, bytes: Int64(bytes), attempt: attempt) }
    }

    /// Whether the log can allocate a segment before it needs one, without the ballast.
    var hasRoomForSpareSegment: Bool { DiskSpace.freeBytes(memberPath) >= budget.segmentBytes + budget.marginBytes }

    /// Call it before the log is opened. That deletes the spare segment, and another program could take its space during recovery.
    func turnSpareSegmentIntoBallast() {
        let disk = PosixDisk()
        guard let spare = try? disk.list(logPath).first(where: WAL.isSpare) else { return }
        try? disk.remove(logPath + "/" + spare)
        try? disk.synchronizeDirectory(logPath)
        state.withLock { _ in _ = restoreBallast(usage()) }
    }

    /// Measures the disk, and brings the ballast to its size.
    ///
    /// - Returns: the room if it has changed.
    func measure(_ backend: borrowing BackendStatus, keyCount: Int) -> DiskRoom? {
        let databaseBytes = backend.measuredBytesInUse.load(ordering: .relaxed)
        let fileBytes = backend.fileBytes.load(ordering: .relaxed)
        let isDefragmenting = backend.isDefragmenting.load(ordering: .relaxed)
        return state.withLock { state in
            var usage = usage()
            usage.databaseBytes = Int64(clamping: databaseBytes)
            usage.reusableBytes = max(0, Int64(clamping: fileBytes) - usage.databaseBytes)
            usage.keyCount = keyCount
            usage.isExhausted = Self.isRecent(state.lastWait)
            // A writer or a defragmentation may not have taken its part of the ballast yet.
            if !Self.isRecent(state.lastShortage), !isDefragmenting {
                hasReserve.store(restoreBallast(usage), ordering: .relaxed)
            }
            let room = budget.room(usage, after: state.room)
            isExhausted.store(usage.isExhausted, ordering: .relaxed)
            roomBytes.store(room.bytes, ordering: .relaxed)
            return exchange(&state.room, with: room) == room ? nil : room
        }
    }

    /// Handles a write that has failed for lack of space: releases ballast, or waits a moment.
    ///
    /// - Parameter bytes: what the write needs; nil if that is unknown.
    /// - Returns: whether to repeat the write.
    func makeRoom(for writer: Writer, bytes: Int64? = nil, attempt: Int) -> Bool {
        let repeatsAtOnce: Bool? = state.withLock { state in
            let usage = usage()
            // Release only what is needed, because the program that has filled the disk may take the rest.
            let neededBytes = bytes ?? budget.marginBytes / 8
            let missing = neededBytes + Self.slackBytes - usage.freeBytes
            if missing <= 0 { return attempt <= Self.maxUnexplainedFailures || Self.isRecent(state.lastShortage) }
            state.lastShortage = .now
            hasReserve.store(false, ordering: .relaxed)
            if missing <= spareBallast(usage, for: writer), shrinkBallast(to: usage.ballastBytes - missing) {
                if writer == .database { extendDatabase(by: neededBytes) }
                return true
            }
            state.lastWait = .now
            return nil
        }
        if let repeatsAtOnce { return repeatsAtOnce }
        guard mayWait.load(ordering: .relaxed) else { return false }
        usleep(Self.retryMicroseconds)
        return true
    }

    /// Releases ballast if that makes so many bytes free. A database that has filled its disk could not shrink otherwise.
    ///
    /// - Returns: false if another program takes what is released. A small part goes first, so the member keeps its reserve then.
    func lendBallast(toFree bytes: UInt64) -> Bool {
        let neededBytes = Int64(clamping: bytes) + Self.slackBytes
        let before = usage()
        guard neededBytes > before.freeBytes, spareBallast(before, for: .database) >= neededBytes - before.freeBytes
        else { return true }
        releaseBallast(toFree: before.freeBytes + 2 * Self.slackBytes)
        usleep(Self.retryMicroseconds)
        guard usage().freeBytes >= before.freeBytes + Self.slackBytes else { return false }
        releaseBallast(toFree: neededBytes)
        return true
    }

    private func releaseBallast(toFree bytes: Int64) {
        state.withLock { _ in
            let usage = usage()
            let released = min(bytes - usage.freeBytes, spareBallast(usage, for: .database))
            guard released > 0, shrinkBallast(to: usage.ballastBytes - released) else { return }
            hasReserve.store(false, ordering: .relaxed)
        }
    }

    /// What a writer may have of the ballast. A member serves while its database waits, but not without its log.
    private func spareBallast(_ usage: DiskBudget.Usage, for writer: Writer) -> Int64 {
        usage.ballastBytes - (writer == .log ? 0 : budget.ballastBytesKeptForLog(usage) + 2 * Self.slackBytes)
    }

    private func shrinkBallast(to bytes: Int64) -> Bool {
        let disk = PosixDisk()
        guard let file = try? disk.open(ballastPath, .readWrite) else { return false }
        defer { try? disk.close(file) }
        guard ftruncate(file.descriptor, off_t(bytes)) == 0 else { return false }
        // Ext4 counts the blocks as free only once its journal has the change.
        try? disk.synchronize(file)
        return true
    }

    /// Claims released space at once. Another program could take it while the transaction is built again.
    private func extendDatabase(by bytes: Int64) {
        let disk = PosixDisk()
        guard let file = try? disk.open(databasePath, .readWrite) else { return }
        defer { try? disk.close(file) }
        if let size = try? disk.size(file) { _ = posix_fallocate(file.descriptor, off_t(size), off_t(bytes)) }
    }

    private func usage() -> DiskBudget.Usage {
        // An unknown size counts as ample, and must not overflow the budget's sums.
        let free = Int64(min(DiskSpace.freeBytes(memberPath), 1 << 60))
        var usage = DiskBudget.Usage(freeBytes: free, logFiles: (try? PosixDisk().list(logPath)) ?? [])
        var status = stat()
        // A copy of the directory may have made the file sparse.
        if lstat(ballastPath, &status) == 0, status.st_mode & S_IFMT == S_IFREG {
            usage.ballastBytes = Int64(min(status.st_size, status.st_blocks * 512))
        }
        return usage
    }

    /// - Returns: whether the reserve is complete.
    private func restoreBallast(_ usage: DiskBudget.Usage) -> Bool {
        let wanted = budget.wantedBallastBytes(usage)
        if usage.ballastBytes == wanted { return true }
        if usage.ballastBytes > wanted {
            return !budget.shrinksBallast(usage) || shrinkBallast(to: wanted)
        }
        let size = min(wanted, usage.ballastBytes + usage.freeBytes - Self.slackBytes)
        let disk = PosixDisk()
        guard size > usage.ballastBytes,
            let file = (try? disk.open(ballastPath, .readWrite)) ?? (try? disk.open(ballastPath, .createNew))
        else { return false }
        defer { try? disk.close(file) }
        // A file system that compresses keeps no blocks for zeros. Only the free space is its reserve.
        if let present = try? disk.size(file), present >= wanted,
            hasTriedSparseBallast.exchange(true, ordering: .relaxed)
        {
            return size == wanted
        }
        return (try? disk.preallocate(file, size: UInt64(size))) != nil && size == wanted
    }

    private static func isRecent(_ time: Instant?) -> Bool { time.map { .now < $0 + shortageTime } ?? false }
}

// A file system frees the blocks of a file with its last descriptor. That takes up to 0.1 s for a segment of the log and seconds for a
// database, and a disk that discards many blocks at once stalls the log too. So a thread of its own frees them, a little at a time.

enum DeletedFiles {
    private static let stepBytes = 2 << 20
    private static let pauseMicroseconds: UInt32 = 10_000

    static func isDeleted(_ descriptor: Int32) -> Bool {
        var status = stat()
        return fstat(descriptor, &status) == 0 && status.st_nlink == 0
    }

    /// Shortens those of the files that have no name any more. Their directory must have been synced, so that no crash brings a
    /// shortened file back.
    ///
    /// - Parameter close: called on the same thread afterwards.
    static func free(_ descriptors: [Int32], _ pacer: BackgroundPacer, close: @escaping @Sendable () -> Void) {
        OwnedThread(name: "release") {
            for descriptor in descriptors where isDeleted(descriptor) {
                var size = lseek(descriptor, 0, SEEK_END)
                while size > stepBytes, truncate("/proc/self/fd/\(descriptor)", size - stepBytes) == 0 {
                    size -= stepBytes
                    if !pacer.isLogIdle { usleep(pauseMicroseconds) }
                }
            }
            close()
        }.detach()
    }
}

/// Keeps the files of the log open while some of them are deleted, and frees those afterwards.
struct HeldSegments: ~Copyable {
    /// Further segments are freed at once.
    private static let maxFiles = 64

    private let descriptors: [Int32]
    private let pacer: BackgroundPacer

    /// Opens the oldest files. One that cannot be opened is deleted in the ordinary way.
    init(in directory: String, _ pacer: BackgroundPacer) {
        let names = ((try? PosixDisk().list(directory)) ?? []).sorted().prefix(Self.maxFiles)
        descriptors = names.map { open(directory + "/" + $0, O_RDONLY | O_CLOEXEC) }.filter { $0 >= 0 }
        self.pacer = pacer
    }

    deinit {
        let deleted = descriptors.filter(DeletedFiles.isDeleted)
        for descriptor in descriptors where !deleted.contains(descriptor) { close(descriptor) }
        if !deleted.isEmpty { DeletedFiles.free(deleted, pacer) { deleted.forEach { close($0) } } }
    }
}
