import CMoonraftSupport
import Glibc
import MoonraftDisk
import MoonraftText

/// A file to which lines are appended. It rotates by size and age and can have a hash chain. A batch is written
/// completely or not at all.
///
/// Confined to one thread. The file is locked, so a second sink cannot open it. The oldest rotated files
/// (``RotatedFiles``) are deleted. After a crash the last line can be incomplete. It was never acknowledged, so it is
/// truncated when the file is opened.
package final class FileSink: PluginSink {
    /// A larger batch is written early.
    private static let maxBatch = 8 << 20

    private let options: SinkOptions
    private let directory: String
    private let path: String
    private var descriptor: Int32 = -1
    private var size = 0
    /// The file size when its pages were last dropped from the page cache, and the growth that triggers the next drop.
    private var dropped = 0
    private static let droppedBytes = 1 << 20
    /// When the current file was started, in seconds since 1970.
    private var begun = 0.0
    private let batch = TextBuffer(capacity: 16 << 10)
    /// Memory that the batch keeps when it is empty.
    private static let keptBatch = 1 << 20
    /// Why an early write dropped lines that the sink had accepted. The next flush reports it.
    private var lost: SinkError?
    private var chain: HashChain
    /// The chain as of the last batch that reached the file.
    private var written: HashChain
    private let signer: CheckpointSigner?
    /// The number of the last checkpoint, and its time.
    private var signed: (sequence: UInt64, time: Double) = (0, 0)
    private var isSynced = true
    private var lastSync = 0.0
    /// The time when the sink was last used.
    private var latest = 0.0

    /// Opens the file below `directory`, which is created if it does not exist.
    package init(directory: String, options: SinkOptions) throws(SinkError) {
        self.options = options
        path = "\(directory)/\(options.path)"
        self.directory = String(path.prefix(upTo: path.lastIndex(of: "/") ?? path.startIndex))
        chain = HashChain(key: options.chainKey)
        written = chain
        signer = options.signingKey.flatMap(CheckpointSigner.init)
        if options.signingKey != nil && signer == nil { throw SinkError("the key for checkpoints is not usable") }
        try Self.makeDirectories(directory, below: options.path)
        try openFile()
        if options.isChained, let end = try Self.endOfChain(at: path) {
            chain.resume(after: end.link)
            written = chain
            if end.isCheckpoint { signed.sequence = end.link.sequence }
        }
    }

    deinit { close() }

    static func makeDirectories(_ root: String, below path: String) throws(SinkError) {
        try AtomicFile.createDirectory(root)
        var current = root
        var parts = path.split(separator: "/").map(String.init)
        parts.removeLast()
        for part in [""] + parts {
            if !part.isEmpty { current += "/" + part }
            if mkdir(current, 0o700) != 0 && errno != EEXIST {
                throw SinkError("\(current): \(FileReading.reason(errno))")
            }
            var info = stat()
            guard lstat(current, &info) == 0 else { throw SinkError("\(current): \(FileReading.reason(errno))") }
            // The operator may make the root a symbolic link, but not the directories below it.
            guard info.st_mode & S_IFMT == S_IFDIR || part.isEmpty else {
                throw SinkError("\(current): not a directory")
            }
        }
    }

    /// Opens a file for appending, and creates it if it is missing. The caller must close the descriptor.
    static func openRegularFile(_ path: String, for options: SinkOptions) throws(SinkError) -> Int32 {
        let opened = moonraft_open(path, O_RDWR | O_CREAT | O_APPEND | O_NOFOLLOW, options.mode)
        guard opened >= 0 else { throw SinkError("\(path): \(FileReading.reason(errno))") }
        var info = stat()
        guard fstat(opened, &info) == 0, info.st_mode & S_IFMT == S_IFREG else {
            Glibc.close(opened)
            throw SinkError("\(path): not a regular file")
        }
        return opened
    }

    private func openFile() throws(SinkError) {
        let opened = try Self.openRegularFile(path, for: options)
        guard moonraft_flock_exclusive(opened) == 0 else {
            Glibc.close(opened)
            throw SinkError("\(path): another sink or process has it open")
        }
        // The size is certain only now that no other writer has the file.
        var info = stat()
        guard fstat(opened, &info) == 0 else {
            defer { Glibc.close(opened) }
            throw SinkError("\(path): \(FileReading.reason(errno))")
        }
        descriptor = opened
        size = Int(info.st_size)
        dropped = 0
        begun = size == 0 ? 0 : Double(info.st_mtim.tv_sec)
        try cutTornLine()
    }

    private func cutTornLine() throws(SinkError) {
        guard size > 0 else { return }
        var end = size
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        while end > 0 {
            let start = max(0, end - chunk.count)
            let count = pread(descriptor, &chunk, end - start, off_t(start))
            guard count == end - start else { throw SinkError("\(path): \(FileReading.reason(errno))") }
            if let newline = chunk[..<count].lastIndex(of: 0x0A) {
                end = start + newline + 1
                break
            }
            end = start
        }
        guard end < size else { return }
        guard ftruncate(descriptor, off_t(end)) == 0 else { throw SinkError("\(path): \(FileReading.reason(errno))") }
        size = end
    }

    /// The end of the chain in the file at `path`, or in the newest rotated one. Nil if they have no line.
    ///
    /// - Throws: if the last line is not part of a chain.
    static func endOfChain(at path: String) throws(SinkError) -> (link: HashChain.Link, isCheckpoint: Bool)? {
        let directory = path.prefix(upTo: path.lastIndex(of: "/") ?? path.startIndex)
        for candidate in [path] + RotatedFiles.names(of: path).reversed().map({ "\(directory)/\($0)" }) {
            guard let line = try lastLine(candidate) else { continue }
            guard let link = HashChain.link(line[...]) else {
                throw SinkError(
                    "\(candidate): its last line has no hash chain to continue; a new chain needs a new path")
            }
            return (link, CheckpointSigner.isCheckpoint(line))
        }
        return nil
    }

    // MARK: - Writing

    package func write(_ line: UnsafeRawBufferPointer, now: Double) throws(SinkError) {
        let hasEarlierLines = batch.count > 0
        if options.isChained {
            guard chain.append(line, to: batch) else { throw SinkError("a chained sink takes JSON objects") }
        } else {
            batch.add(line)
        }
        batch.add(byte: 0x0A)
        guard batch.count > Self.maxBatch || options.sync == .always else { return }
        do {
            try writeBatch(now: now)
        } catch {
            // The error reaches only the writer of this line. The writers of the others wait for the flush.
            if hasEarlierLines { lost = error }
            throw error
        }
    }

    package func flush(now: Double) throws(SinkError) {
        defer { lost = nil }
        try writeBatch(now: now)
        if let lost { throw lost }
    }

    private func writeBatch(now: Double) throws(SinkError) {
        latest = now
        guard batch.count > 0 else { return }
        do {
            if descriptor < 0 { try openFile() }
            try rotateIfDue(adding: batch.count, now: now)
            try append()
            if options.sync == .always || options.sync == .batch { try sync(removingBytes: batch.count) }
            written = chain
        } catch {
            // The batch was not written, so the chain continues from the last written line.
            chain = written
            batch.clear(keeping: Self.keptBatch)
            throw error
        }
        if begun == 0 { begun = now }
        batch.clear(keeping: Self.keptBatch)
    }

    private func append() throws(SinkError) {
        var offset = 0
        while offset < batch.count {
            let rest = batch.bytes(from: offset)
            let count = Glibc.write(descriptor, rest.baseAddress, rest.count)
            if count < 0 && errno == EINTR { continue }
            guard count > 0 else {
                let reason = FileReading.reason(errno)
                try undo()
                throw SinkError("\(path): \(reason)")
            }
            offset += count
        }
        size += batch.count
        isSynced = false
    }

    /// Removes a half-written batch, so the file has no incomplete line inside.
    private func undo() throws(SinkError) {
        if ftruncate(descriptor, off_t(size)) != 0 {
            let reason = FileReading.reason(errno)
            closeFile()
            throw SinkError("\(path): a half-written batch cannot be cut: \(reason)")
        }
    }

    /// - Parameter removingBytes: how much to cut from the end of the file if that fails.
    private func sync(removingBytes count: Int) throws(SinkError) {
        guard !isSynced, descriptor >= 0 else { return }
        guard fdatasync(descriptor) == 0 else {
            // After a failed sync the kernel may drop the pages and report success next time. So remove the batch and
            // open the file again.
            let reason = FileReading.reason(errno)
            size -= count
            _ = ftruncate(descriptor, off_t(max(0, size)))
            closeFile()
            throw SinkError("\(path): fdatasync: \(reason)")
        }
        isSynced = true
    }

    package func makeDurable() throws(SinkError) {
        if options.sync != .never { try sync(removingBytes: batch.count) }
    }

    // MARK: - Rotation

    private func rotateIfDue(adding count: Int, now: Double) throws(SinkError) {
        guard size > 0 else { return }
        let tooLarge = size + count > options.maxBytes
        let tooOld = options.maxAge > 0 && begun > 0 && now - begun >= options.maxAge
        if tooLarge || tooOld { try rotate(now: now) }
    }

    private func rotate(now: Double) throws(SinkError) {
        if !isSynced, descriptor >= 0, options.sync != .never { _ = fdatasync(descriptor) }
        isSynced = true
        let target = RotatedFiles.unusedPath(for: path, now: now)
        // Without a file there is nothing to rename.
        guard rename(path, target) == 0 || errno == ENOENT else {
            throw SinkError("\(path): rotation: \(FileReading.reason(errno))")
        }
        if descriptor >= 0 { Glibc.close(descriptor) }
        descriptor = -1
        size = 0
        begun = 0
        try openFile()
        try? PosixDisk().synchronizeDirectory(directory)
        let old = RotatedFiles.names(of: path)
        for name in old.prefix(max(0, old.count - options.maxFiles)) { unlink("\(directory)/\(name)") }
    }

    // MARK: - Time

    /// Adds a checkpoint if there are lines after the last one.
    private func sign(now: Double) throws(SinkError) {
        guard let signer, written.sequence > signed.sequence else { return }
        // If it fails, the next attempt is one interval later.
        signed.time = now
        let line = signer.line(after: chain, now: now)
        guard line.withUnsafeBytes({ chain.append($0, to: batch) }) else { return }
        batch.add(byte: 0x0A)
        try writeBatch(now: now)
        signed.sequence = written.sequence
    }

    /// Whether the file was deleted or renamed. Further lines would be lost, or in the wrong place.
    private var isGone: Bool {
        var current = stat()
        var own = stat()
        guard descriptor >= 0, fstat(descriptor, &own) == 0 else { return false }
        return stat(path, &current) != 0 || current.st_ino != own.st_ino || current.st_dev != own.st_dev
    }

    package func tick(now: Double) throws(SinkError) {
        latest = now
        // The next batch creates a new file.
        if isGone {
            closeFile()
            size = 0
            begun = 0
        }
        let isOld = options.maxAge > 0 && size > 0 && begun > 0 && now - begun >= options.maxAge
        // A clock can go back.
        if isOld || abs(now - signed.time) >= options.checkpointInterval { try sign(now: now) }
        if isOld { try rotate(now: now) }
        if options.sync == .interval, !isSynced, now - lastSync >= 1 {
            lastSync = now
            // These lines were reported as written long ago, so none of them is removed.
            try sync(removingBytes: 0)
        }
        dropCachedPages()
    }

    /// The lines are rarely read soon. In the page cache they would evict database pages and count towards a
    /// container's memory limit.
    private func dropCachedPages() {
        guard descriptor >= 0, size - dropped >= Self.droppedBytes else { return }
        posix_fadvise(descriptor, 0, off_t(size), POSIX_FADV_DONTNEED)
        dropped = size
    }

    package func close() {
        if descriptor >= 0 && latest > 0 { try? sign(now: latest) }
        closeFile()
    }

    private func closeFile() {
        guard descriptor >= 0 else { return }
        if !isSynced && options.sync != .never { _ = fdatasync(descriptor) }
        Glibc.close(descriptor)
        descriptor = -1
    }
}
