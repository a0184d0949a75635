import CMoonraftSupport
import Glibc
import MoonraftDisk

/// Creates the files and directories of a sink with its mode and group, whatever the umask is.
struct FileAccess {
    /// Room for the names of all users in a group.
    private static let maxGroupBytes = 1 << 20

    private let mode: mode_t?
    private let group: gid_t?

    init(_ options: SinkOptions) throws(SinkError) {
        group = try options.group.map(Self.number)
        mode = options.mode ?? (options.group == nil ? nil : 0o640)
    }

    private static func number(ofGroup name: String) throws(SinkError) -> gid_t {
        if let number = gid_t(name) { return number }
        var entry = Glibc.group()
        var found: UnsafeMutablePointer<Glibc.group>?
        var buffer = [CChar](repeating: 0, count: maxGroupBytes)
        guard getgrnam_r(name, &entry, &buffer, maxGroupBytes, &found) == 0, found != nil else {
            throw SinkError("there is no group \"\(name)\"")
        }
        return entry.gr_gid
    }

    /// Creates `root`, and the directories of the relative `path` below it.
    func makeDirectories(_ root: String, below path: String) throws(SinkError) {
        try AtomicFile.createDirectory(root)
        var current = root
        for part in path.split(separator: "/").dropLast() {
            admitReaders(to: current, mayList: false)
            current += "/" + part
            try AtomicFile.checkVolume(of: current)
            var info = stat()
            guard mkdir(current, 0o700) == 0 || errno == EEXIST, lstat(current, &info) == 0 else {
                throw SinkError(errnoAt: current)
            }
            // The operator may make the root a symbolic link, but not the directories below it.
            guard info.st_mode & S_IFMT == S_IFDIR else { throw SinkError("\(current): not a directory") }
        }
        admitReaders(to: current, mayList: true)
    }

    /// Only adds permissions, because sinks share directories. A failure is no error: a mount point often belongs to root.
    private func admitReaders(to directory: String, mayList: Bool) {
        let read = (mode ?? 0) & (S_IRGRP | S_IROTH)
        let search = read >> 2
        var info = stat()
        guard read != 0, stat(directory, &info) == 0 else { return }
        if let group, group != info.st_gid, chown(directory, info.st_uid, group) != 0 { return }
        _ = chmod(directory, info.st_mode & 0o7777 | search | (mayList ? read : 0))
    }

    /// Opens a file for appending, and creates it if it is missing. The caller must close the descriptor.
    static func openRegularFile(_ path: String) throws(SinkError) -> Int32 {
        let opened = moonraft_open(path, O_RDWR | O_CREAT | O_APPEND | O_NOFOLLOW, 0o600)
        guard opened >= 0 else { throw SinkError(errnoAt: path) }
        var info = stat()
        guard fstat(opened, &info) == 0, info.st_mode & S_IFMT == S_IFREG else {
            close(opened)
            throw SinkError("\(path): not a regular file")
        }
        return opened
    }

    /// Sets group and mode, unless the file belongs to another user.
    func apply(to descriptor: Int32, at path: String) throws(SinkError) {
        var info = stat()
        guard let mode, fstat(descriptor, &info) == 0, info.st_uid == geteuid() else { return }
        if let group, group != info.st_gid, fchown(descriptor, info.st_uid, group) != 0 {
            let reason = FileReading.reason(errno)
            throw SinkError(
                "\(path): cannot set the group \(group): \(reason); the member's user must be in that group")
        }
        // Some file systems have no modes.
        _ = fchmod(descriptor, mode)
    }
}

extension SinkError {
    /// The error of the last system call.
    init(errnoAt path: String) { self.init("\(path): \(FileReading.reason(errno))") }
}

/// Reads regular files up to a size limit.
package enum FileReading {
    package struct Failure: Error, Equatable {
        package let message: String

        package init(message: String) { self.message = message }
    }

    package static func reason(_ code: Int32) -> String { String(cString: strerror(code)) }

    /// Why a path is not a readable regular file, or nil if it is one.
    package static func problem(_ path: String) -> String? {
        var info = stat()
        guard stat(path, &info) == 0 else { return reason(errno) }
        guard info.st_mode & S_IFMT == S_IFREG else { return "not a regular file" }
        guard access(path, R_OK) == 0 else { return reason(errno) }
        return nil
    }

    /// Reads a whole regular file of at most `maximum` bytes.
    package static func read(_ path: String, maximum: Int, followLinks: Bool) throws(Failure) -> [UInt8] {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | (followLinks ? 0 : O_NOFOLLOW))
        guard descriptor >= 0 else { throw Failure(message: reason(errno)) }
        defer { close(descriptor) }
        return try read(descriptor: descriptor, maximum: maximum)
    }

    package static func read(descriptor: Int32, maximum: Int) throws(Failure) -> [UInt8] {
        var info = stat()
        guard fstat(descriptor, &info) == 0 else { throw Failure(message: reason(errno)) }
        guard info.st_mode & S_IFMT == S_IFREG else { throw Failure(message: "not a regular file") }
        guard info.st_size <= maximum else { throw Failure(message: "larger than \(maximum) bytes") }
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        while true {
            let count = Glibc.read(descriptor, &chunk, chunk.count)
            if count < 0 && errno == EINTR { continue }
            guard count >= 0 else { throw Failure(message: reason(errno)) }
            if count == 0 { return bytes }
            // The file may grow while it is read.
            guard bytes.count + count <= maximum else { throw Failure(message: "larger than \(maximum) bytes") }
            bytes.append(contentsOf: chunk.prefix(count))
        }
    }
}

/// A small text file that is always replaced atomically.
package struct AtomicFile: Sendable {
    package let directory: String
    package let name: String

    package init(directory: String, name: String) {
        self.directory = directory
        self.name = name
    }
    package var path: String { "\(directory)/\(name)" }

    /// The text, or nil if there is no file.
    package func read(maximum: Int) throws(SinkError) -> String? {
        if access(path, F_OK) != 0 && errno == ENOENT { return nil }
        do throws(FileReading.Failure) {
            return String(
                decoding: try FileReading.read(path, maximum: maximum, followLinks: false), as: UTF8.self)
        } catch {
            throw SinkError("\(path): \(error.message)")
        }
    }

    /// Creates the directory of all sinks, unless the data directory around it has been emptied. `kubeadm reset` does
    /// that before it stops the member, and the next `kubeadm init` fails if anything is there again.
    package static func createDirectory(_ path: String) throws(SinkError) {
        try checkVolume(of: path)
        if access(path, F_OK) == 0 { return }
        if let slash = path.lastIndex(of: "/"), (try? PosixDisk().list(String(path[...slash]))) == [] {
            throw SinkError("\(path): the data directory has been emptied")
        }
        guard mkdir(path, 0o700) == 0 || errno == EEXIST else {
            throw SinkError("\(path): mkdir: \(FileReading.reason(errno))")
        }
    }

    static func checkVolume(of directory: String) throws(SinkError) {
        do { try Volumes.check(directory) } catch { throw SinkError(error.description) }
    }

    /// Replaces the file. After a crash it has this text or an earlier one.
    ///
    /// - Parameter isSynced: false if the text may be lost or torn when the machine loses power.
    package func replace(_ text: String, isSynced: Bool = true) throws(SinkError) {
        let isNew = access(path, F_OK) != 0
        try Self.createDirectory(directory)
        // If a power failure restores the old file, it is merely outdated.
        let sync: FileReplacement.Sync = isNew ? .fileAndDirectory : .file
        do throws(DiskError) {
            try PosixDisk().replaceFile(path, with: Array(text.utf8), syncing: isSynced ? sync : .nothing)
        } catch {
            throw SinkError(error.description)
        }
    }
}
