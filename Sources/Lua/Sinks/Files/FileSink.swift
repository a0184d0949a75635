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
///
/// Another program, such as logrotate, may rename or truncate the file at any time. The sink looks for that before and
/// after each write, and writes again what the rotated file may lack.
package final class FileSink: PluginSink {
    /// A larger batch is written early.
    private static let maxBatch = 8 << 20
    /// How long logrotate may take from renaming the file to creating the next one.
    private static let maxCreateMilliseconds = 500
    /// How often a batch is written if its file is renamed each time.
    private static let maxAttempts = 3

    private let options: SinkOptions
    private let permissions: FileAccess
    /// The directory of all sinks, and that of this one.
    private let root: String
    private let directory: String
    private let path: String
    private var descriptor: Int32 = -1
    private var identity: LineReader.Identity?
    private var size = 0
    private var recent = RecentLines()
    /// A possible loss of lines that were written long ago. The next tick reports it.
    private var truncationLoss: SinkError?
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
    /// Only needed when all files are gone, so the sink also works without it.
    private var headFile: ChainHeadFile?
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
        permissions = try FileAccess(options)
        root = directory
        path = "\(directory)/\(options.path)"
        self.directory = parentDirectory(of: path)
        chain = HashChain(key: options.chainKey)
        written = chain
        signer = options.signingKey.flatMap(CheckpointSigner.init)
        if options.signingKey != nil && signer == nil { throw SinkError("the key for checkpoints is not usable") }
        try openFile()
        guard options.isChained else { return }
        // The suffix keeps it out of a pattern for the sinks themselves, such as `**/*.jsonl` of a log shipper.
        let name = ".chain-" + options.path.split(separator: "/").joined(separator: "+") + ".last"
        headFile = try? ChainHeadFile(AtomicFile(directory: directory, name: name))
        if let end = try Self.endOfChain(at: path) {
            chain.resume(after: end.link.head)
            if end.isCheckpoint { signed.sequence = end.link.sequence }
        }
        // The last file may have been moved elsewhere.
        if size == 0, let head = headFile?.head, head.sequence > chain.sequence { chain.resume(after: head) }
        written = chain
        try? headFile?.save(written.head, isSynced: false)
    }

    deinit { close() }

    private func openFile() throws(SinkError) {
        // An operator may have moved them away to make room.
        try permissions.makeDirectories(root, below: options.path)
        let opened = try FileAccess.openRegularFile(path)
        guard moonraft_flock_exclusive(opened) == 0 else {
            Glibc.close(opened)
            throw SinkError("\(path): another sink or process has it open")
        }
        // The size is certain only now that no other writer has the file.
        var info = stat()
        guard fstat(opened, &info) == 0 else {
            defer { Glibc.close(opened) }
            throw SinkError(errnoAt: path)
        }
        descriptor = opened
        size = Int(info.st_size)
        dropped = 0
        begun = size == 0 ? 0 : Double(info.st_mtim.tv_sec)
        identity = LineReader.Identity(info)
        do {
            try permissions.apply(to: opened, at: path)
            try cutTornLine()
        } catch {
            closeFile()
            throw error
        }
        // The name of a new file must be as durable as its lines.
        if size == 0 && options.sync != .never { try? PosixDisk().synchronizeDirectory(directory) }
        // A reload or a restart can fall between logrotate's copy and its truncation.
        if options.isChained, size > 0, let end = try? LineReader(path).lines(before: size) {
            recent.add(end.lines, now: begun)
        }
    }

    private func cutTornLine() throws(SinkError) {
        guard size > 0 else { return }
        var end = size
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        while end > 0 {
            let start = max(0, end - chunk.count)
            let count = pread(descriptor, &chunk, end - start, off_t(start))
            guard count == end - start else { throw SinkError(errnoAt: path) }
            if let newline = chunk[..<count].lastIndex(of: 0x0A) {
                end = start + newline + 1
                break
            }
            end = start
        }
        guard end < size else { return }
        guard ftruncate(descriptor, off_t(end)) == 0 else { throw SinkError(errnoAt: path) }
        size = end
    }

    /// The end of the chain in the file at `path`, or in the newest rotated one. Nil if they have no line.
    ///
    /// - Throws: if the last line is not part of a chain.
    static func endOfChain(at path: String) throws(SinkError) -> (link: HashChain.Link, isCheckpoint: Bool)? {
        for candidate in RotatedFiles.all(of: path).reversed() {
            let isExternal = candidate != path && RotatedFiles.isExternal(candidate)
            guard let line = isExternal ? lastLine(ofExternal: candidate) : try lastLine(candidate) else { continue }
            guard let link = HashChain.link(line[...]) else {
                if isExternal { return nil }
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
            try appendBatch(now: now)
            if options.sync == .always || options.sync == .batch { try sync(removingBytes: batch.count) }
            written = chain
            try? headFile?.save(written.head, isSynced: false)
        } catch {
            // The batch was not written, so the chain continues from the last written line.
            chain = written
            batch.clear(keeping: Self.keptBatch)
            throw error
        }
        if begun == 0 { begun = now }
        batch.clear(keeping: Self.keptBatch)
    }

    private func appendBatch(now: Double) throws(SinkError) {
        for _ in 0..<Self.maxAttempts {
            try followExternalRotation()
            if descriptor < 0 { try openFile() }
            try rotateIfDue(adding: batch.count, now: now)
            try append(batch.copy)
            switch externalChange {
            case nil: return
            // gzip may have read the file to its end before the batch arrived.
            case .moved: continue
            case .truncated(let rest):
                do {
                    // If the batch came just after the truncation, the lost lines belong before it.
                    return try restoreTruncatedLines(keeping: rest <= batch.count ? 0 : rest)
                } catch {
                    // The batch counts as not written, so it must not be restored later.
                    closeFile()
                    throw error
                }
            }
        }
        throw SinkError("\(path): another program keeps renaming it")
    }

    private func append(_ lines: [UInt8]) throws(SinkError) {
        var offset = 0
        while offset < lines.count {
            let count = lines[offset...].withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
            if count < 0 && errno == EINTR { continue }
            guard count > 0 else {
                let reason = FileReading.reason(errno)
                try undo()
                throw SinkError("\(path): \(reason)")
            }
            offset += count
        }
        size += lines.count
        recent.add(lines, now: latest)
        isSynced = false
    }

    /// Removes a half-written batch, so the file has no incomplete line inside.
    private func undo() throws(SinkError) {
        if !shrink(to: size) {
            let reason = FileReading.reason(errno)
            closeFile()
            throw SinkError("\(path): a half-written batch cannot be cut: \(reason)")
        }
    }

    /// Unlike `ftruncate`, it does not fill a file with zeros that another program has truncated.
    private func shrink(to size: Int) -> Bool {
        lseek(descriptor, 0, SEEK_END) <= size || ftruncate(descriptor, off_t(size)) == 0
    }

    /// - Parameter removingBytes: how much to cut from the end of the file if that fails.
    private func sync(removingBytes count: Int) throws(SinkError) {
        guard !isSynced, descriptor >= 0 else { return }
        guard fdatasync(descriptor) == 0 else {
            // After a failed sync the kernel may drop the pages and report success next time. So remove the batch and
            // open the file again.
            let reason = FileReading.reason(errno)
            size -= count
            _ = shrink(to: max(0, size))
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
        closeFile()
        size = 0
        begun = 0
        try openFile()
        guard options.maxFiles > 0 else { return }
        let old = RotatedFiles.names(of: path)
        for name in old.prefix(max(0, old.count - options.maxFiles)) { unlink("\(directory)/\(name)") }
    }

    // MARK: - Rotation by other programs

    private enum ExternalChange {
        /// Renamed or deleted.
        case moved
        case truncated(to: Int)
    }

    private var externalChange: ExternalChange? {
        guard descriptor >= 0 else { return nil }
        var info = stat()
        guard stat(path, &info) == 0, LineReader.Identity(info) == identity else { return .moved }
        return info.st_size < size ? .truncated(to: Int(info.st_size)) : nil
    }

    private func followExternalRotation() throws(SinkError) {
        switch externalChange {
        case nil: return
        case .truncated(let rest): try restoreTruncatedLines(keeping: rest)
        case .moved:
            awaitNextFile()
            // The next batch opens the new file.
            closeFile()
            size = 0
            begun = 0
        }
        try? headFile?.save(written.head, isSynced: options.sync != .never)
    }

    /// logrotate's `create` fails if the sink creates the file first. Its own file belongs to root for a moment.
    private func awaitNextFile() {
        for _ in 0..<Self.maxCreateMilliseconds {
            var old = stat()
            let isDeleted = fstat(descriptor, &old) != 0 || old.st_nlink == 0
            if isDeleted || access(path, R_OK | W_OK) == 0 || access(directory, F_OK) != 0 { return }
            usleep(1000)
        }
    }

    /// Writes the lines again that are neither in the file nor in logrotate's copy of it.
    private func restoreTruncatedLines(keeping rest: Int) throws(SinkError) {
        let before = (size, recent)
        do throws(SinkError) {
            guard shrink(to: rest) else { throw SinkError(errnoAt: path) }
            size = rest
            dropped = 0
            try cutTornLine()
            if size == 0 { begun = latest }
            if recent.isEmpty { return }
            let missing = recent.lines(after: size > 0 ? try lastLine(path) : lastCopiedLine)
            recent = RecentLines()
            try append(missing.lines)
            if !missing.isComplete {
                truncationLoss = SinkError("\(path): another program has truncated it, and lines may be lost")
            }
        } catch {
            // The file still counts as truncated, so the next batch or tick tries again.
            if descriptor >= 0 { (size, recent) = before }
            throw error
        }
        if options.sync != .never { try sync(removingBytes: 0) }
    }

    private var lastCopiedLine: [UInt8]? {
        for copy in RotatedFiles.all(of: path).dropLast().reversed() where RotatedFiles.isExternal(copy) {
            if let line = lastLine(ofExternal: copy) { return line }
        }
        return nil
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

    package func tick(now: Double) throws(SinkError) {
        latest = now
        try followExternalRotation()
        recent.expire(now: now)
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
        if let loss = truncationLoss.take() { throw loss }
    }

    /// The lines are rarely read soon. In the page cache they would evict database pages and count towards a
    /// container's memory limit.
    private func dropCachedPages() {
        guard descriptor >= 0, size - dropped >= Self.droppedBytes else { return }
        posix_fadvise(descriptor, 0, off_t(size), POSIX_FADV_DONTNEED)
        dropped = size
    }

    package func close() {
        if case .truncated(let rest) = externalChange { try? restoreTruncatedLines(keeping: rest) }
        if descriptor >= 0 && latest > 0 { try? sign(now: latest) }
        closeFile()
        if latest > 0 { try? headFile?.save(written.head, isSynced: options.sync != .never) }
        headFile = nil
    }

    private func closeFile() {
        guard descriptor >= 0 else { return }
        if !isSynced && options.sync != .never { _ = fdatasync(descriptor) }
        Glibc.close(descriptor)
        descriptor = -1
        recent = RecentLines()
    }
}
