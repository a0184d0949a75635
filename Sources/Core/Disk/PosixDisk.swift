import CMoonraftSupport
import Glibc

/// Files of the operating system. It has no state, so one instance serves all threads.
package final class PosixDisk: Disk, Sendable {
    /// Tries to make room for so many bytes, and may block. Returns whether to repeat the operation.
    package typealias NoSpaceHandler = @Sendable (_ bytes: Int, _ attempt: Int) -> Bool

    private let onNoSpace: NoSpaceHandler?

    /// - Parameter onNoSpace: is called if a file cannot be created, extended or renamed for lack of space. A failed sync
    ///   is never repeated.
    package init(onNoSpace: NoSpaceHandler? = nil) { self.onNoSpace = onNoSpace }

    /// Returns if the operation should be repeated, and throws its error otherwise.
    private func recover(from error: DiskError, needing bytes: Int = 0, _ attempt: inout Int) throws(DiskError) {
        attempt += 1
        guard error.reason == .system(ENOSPC), onNoSpace?(bytes, attempt) == true else { throw error }
    }

    package func createDirectory(_ path: String) throws(DiskError) {
        if mkdir(path, 0o700) == 0 {
            return try synchronizeParent(of: path)
        }
        if errno == ENOENT {
            try createParents(of: path)
            if mkdir(path, 0o700) == 0 {
                return try synchronizeParent(of: path)
            }
        }
        guard errno == EEXIST else {
            throw DiskError(.createDirectory, path: path, .system(errno))
        }
        var status = stat()
        guard stat(path, &status) == 0 else {
            throw DiskError(.status, path: path, .system(errno))
        }
        guard status.st_mode & S_IFMT == S_IFDIR else {
            throw DiskError(.createDirectory, path: path, .notADirectory)
        }
    }

    /// Creates the missing parents of `path`. Existing ones are not checked.
    private func createParents(of path: String) throws(DiskError) {
        for slash in path.indices.dropFirst() where path[slash] == "/" {
            let parent = String(path[..<slash])
            if mkdir(parent, 0o700) == 0 {
                try synchronizeParent(of: parent)
            } else if errno != EEXIST {
                throw DiskError(.createDirectory, path: parent, .system(errno))
            }
        }
    }

    /// Makes the entry of a new directory durable.
    private func synchronizeParent(of path: String) throws(DiskError) {
        do throws(DiskError) {
            try synchronizeDirectory(parentDirectory(of: path))
        } catch {
            // A parent can be writable but not readable. Its entries cannot be synced then.
            guard error.reason == .system(EACCES) else { throw error }
        }
    }

    /// Closes the directories of a member to other users. `root` itself is often the top of a volume, whose mode the
    /// member's user cannot change.
    ///
    /// If any user can write to `root`, missing directories are created, before somebody else does it.
    ///
    /// - Throws: `.foreign` if somebody else may have created one of them.
    package func protect(_ names: [String], in root: String) throws(DiskError) {
        var status = stat()
        guard stat(root, &status) == 0, status.st_mode & S_IFMT == S_IFDIR else { return }
        let isOpen = status.st_mode & S_IWOTH != 0
        for path in names.map({ "\(root)/\($0)" }) {
            if isOpen { try createDirectory(path) }
            guard lstat(path, &status) == 0 else { continue }
            if isOpen, ![0, geteuid()].contains(status.st_uid), status.st_uid != Self.ownerOfNewFiles(in: root) {
                throw DiskError(.createDirectory, path: path, .foreign(owner: status.st_uid))
            }
            // The operator may let others read on purpose. Some file systems have no modes, so a failure is no error.
            if status.st_mode & S_IFMT == S_IFDIR, status.st_mode & S_IWOTH != 0 {
                _ = chmod(path, status.st_mode & 0o7770)
            }
        }
    }

    /// On SMB shares, FAT and some directories that a host shares with its containers, all files have one owner. NFS may
    /// map users to others.
    private static func ownerOfNewFiles(in directory: String) -> uid_t? {
        let probe = "\(directory)/.owner-\(getpid())"
        let file = Glibc.open(probe, O_CREAT | O_EXCL | O_WRONLY | O_CLOEXEC, 0o600)
        guard file >= 0 else { return nil }
        defer { _ = (unlink(probe), Glibc.close(file)) }
        var status = stat()
        return fstat(file, &status) == 0 ? status.st_uid : nil
    }

    /// The permission bits of a directory if anyone but its owner has access; nil otherwise, or if they cannot be
    /// read.
    package func openPermissions(_ path: String) -> UInt32? {
        var status = stat()
        guard stat(path, &status) == 0, status.st_mode & 0o077 != 0 else { return nil }
        return UInt32(status.st_mode & 0o777)
    }

    package func list(_ path: String) throws(DiskError) -> [String] {
        guard let directory = opendir(path) else {
            throw DiskError(.list, path: path, .system(errno))
        }
        defer { closedir(directory) }
        var names: [String] = []
        while true {
            errno = 0
            guard let entry = readdir(directory) else {
                guard errno == 0 else {
                    throw DiskError(.list, path: path, .system(errno))
                }
                break
            }
            let name = withUnsafeBytes(of: &entry.pointee.d_name) { bytes in
                String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
            }
            if name != "." && name != ".." {
                names.append(name)
            }
        }
        return names.sorted()
    }

    package func open(_ path: String, _ mode: DiskOpenMode) throws(DiskError) -> DiskFile {
        let flags: Int32
        switch mode {
        case .read: flags = O_RDONLY | O_NOFOLLOW
        case .readWrite: flags = O_RDWR | O_NOFOLLOW
        case .createNew: flags = O_RDWR | O_CREAT | O_EXCL | O_NOFOLLOW
        }
        var attempt = 0
        while true {
            let descriptor = moonraft_open(path, flags, 0o600)
            if descriptor >= 0 { return DiskFile(descriptor: descriptor, path: path) }
            try recover(from: DiskError(.open, path: path, .system(errno)), &attempt)
        }
    }

    package func size(_ file: DiskFile) throws(DiskError) -> UInt64 {
        var status = stat()
        guard fstat(file.descriptor, &status) == 0 else {
            throw DiskError(.status, path: file.path, .system(errno))
        }
        return UInt64(max(0, status.st_size))
    }

    package func read(
        _ file: DiskFile, at offset: UInt64, into buffer: UnsafeMutableRawBufferPointer
    ) throws(DiskError) -> Int {
        guard let base = buffer.baseAddress else {
            return 0
        }
        var done = 0
        while done < buffer.count {
            let position = try Self.position(offset, done, .read, file)
            let count = pread(file.descriptor, base + done, buffer.count - done, position)
            if count > 0 {
                done += count
            } else if count == 0 {
                break
            } else if errno != EINTR {
                throw DiskError(.read, path: file.path, .system(errno))
            }
        }
        return done
    }

    package func write(
        _ file: DiskFile, at offset: UInt64, _ bytes: UnsafeRawBufferPointer
    ) throws(DiskError) {
        guard let base = bytes.baseAddress else {
            return
        }
        var done = 0
        var attempt = 0
        while done < bytes.count {
            let position = try Self.position(offset, done, .write, file)
            let count = pwrite(file.descriptor, base + done, bytes.count - done, position)
            if count > 0 {
                done += count
            } else if count == 0 {
                // No progress and no error: treat it as a full disk instead of looping forever.
                throw DiskError(.write, path: file.path, .system(ENOSPC))
            } else if errno != EINTR {
                try recover(from: DiskError(.write, path: file.path, .system(errno)), needing: bytes.count, &attempt)
            }
        }
    }

    package func bypassCache(_ file: DiskFile) -> Bool {
        moonraft_bypass_cache(file.descriptor, UInt32(DiskFile.blockBytes)) == 0
    }

    package func preallocate(_ file: DiskFile, size: UInt64) throws(DiskError) {
        let length = try Self.position(size, 0, .preallocate, file)
        var attempt = 0
        while true {
            // posix_fallocate returns its error and does not set errno.
            let code = posix_fallocate(file.descriptor, 0, length)
            if code == 0 {
                return
            }
            if code != EINTR {
                try recover(from: DiskError(.preallocate, path: file.path, .system(code)), needing: length, &attempt)
            }
        }
    }

    package func synchronize(_ file: DiskFile) throws(DiskError) {
        // Do not repeat this after EINTR or EIO: a second call may report success for pages that the kernel has
        // dropped.
        guard fdatasync(file.descriptor) == 0 else {
            throw DiskError(.synchronize, path: file.path, .system(errno))
        }
    }

    /// Starts to write the dirty pages of a range, so that a later `synchronize` has less to do. With `wait` it
    /// returns when they are written. This alone makes nothing durable. It has no effect on file systems that do
    /// not support it.
    package func writeBack(
        _ file: DiskFile, at offset: UInt64, count: UInt64, wait: Bool
    ) throws(DiskError) {
        let start = try Self.position(offset, 0, .synchronize, file)
        let length = try Self.position(count, 0, .synchronize, file)
        guard moonraft_write_back(file.descriptor, Int64(start), Int64(length), wait ? 1 : 0) != 0 else { return }
        if errno == ENOSYS || errno == EINVAL || errno == ESPIPE { return }
        // The kernel reports a failed write only once, so this error must not be ignored.
        throw DiskError(.synchronize, path: file.path, .system(errno))
    }

    package func synchronizeDirectory(_ path: String) throws(DiskError) {
        let descriptor = moonraft_open(path, O_RDONLY | O_DIRECTORY, 0)
        guard descriptor >= 0 else {
            throw DiskError(.synchronizeDirectory, path: path, .system(errno))
        }
        let code: Int32 = fsync(descriptor) == 0 ? 0 : errno
        Glibc.close(descriptor)
        guard code == 0 else {
            throw DiskError(.synchronizeDirectory, path: path, .system(code))
        }
    }

    package func rename(_ from: String, to: String) throws(DiskError) {
        var attempt = 0
        while Glibc.rename(from, to) != 0 {
            try recover(from: DiskError(.rename, path: from, .system(errno)), &attempt)
        }
    }

    package func remove(_ path: String) throws(DiskError) {
        guard unlink(path) == 0 else {
            throw DiskError(.remove, path: path, .system(errno))
        }
    }

    package func close(_ file: DiskFile) throws(DiskError) {
        // Linux has closed the descriptor even if close reports EINTR.
        guard Glibc.close(file.descriptor) == 0 || errno == EINTR else {
            throw DiskError(.close, path: file.path, .system(errno))
        }
    }

    package func lock(_ path: String) throws(DiskError) -> DiskFile {
        let descriptor = moonraft_open(path, O_RDWR | O_CREAT | O_NOFOLLOW, 0o600)
        guard descriptor >= 0 else {
            throw DiskError(.lock, path: path, .system(errno))
        }
        let file = DiskFile(descriptor: descriptor, path: path)
        guard moonraft_flock_exclusive(descriptor) == 0 else {
            let code = errno
            let holder = code == EWOULDBLOCK ? readHolder(file) : nil
            Glibc.close(descriptor)
            throw DiskError(.lock, path: path, code == EWOULDBLOCK ? .held(by: holder) : .system(code))
        }
        // The process id only serves the error message above. The kernel holds the actual lock.
        guard ftruncate(descriptor, 0) == 0 else {
            let code = errno
            Glibc.close(descriptor)
            throw DiskError(.lock, path: path, .system(code))
        }
        // A member must also start on a full disk.
        try? write(file, at: 0, Array("\(getpid())\n".utf8))
        return file
    }

    private func readHolder(_ file: DiskFile) -> Int32? {
        let bytes = (try? read(file, at: 0, count: 16)) ?? []
        return Int32(String(decoding: bytes.prefix { $0 != 10 }, as: UTF8.self))
    }

    private static func position(
        _ offset: UInt64, _ done: Int, _ operation: DiskError.Operation, _ file: DiskFile
    ) throws(DiskError) -> off_t {
        guard let start = off_t(exactly: offset), start <= off_t.max - off_t(done) else {
            throw DiskError(operation, path: file.path, .system(EFBIG))
        }
        return start + off_t(done)
    }
}
