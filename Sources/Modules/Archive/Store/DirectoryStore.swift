import CMoonraftSupport
import Glibc
import MoonraftDisk
import MoonraftModuleKit

/// An archive in a directory, which may be on another machine.
struct DirectoryStore: ObjectStore {
    /// The end of a file's name until the file is complete.
    static let unfinished = ".part"
    private static let readBytes = 1 << 20
    /// How network file systems report that they cannot reach their server.
    private static let outageCodes = [EAGAIN, ECONNABORTED, EHOSTDOWN, EHOSTUNREACH, EIO, ENOTCONN, ESTALE, ETIMEDOUT]

    let location: String
    let isMetered = false
    let canHang = true
    private let disk = PosixDisk()

    init(location: String) { self.location = location }

    /// The store in which a path is an object.
    static func holding(_ path: String) -> (store: DirectoryStore, name: String) {
        (DirectoryStore(location: parentDirectory(of: path)), baseName(of: path))
    }

    /// Does not create the parent. If that is missing, a disk is probably not mounted.
    func create() throws {
        try Volumes.check(location)
        if mkdir(location, 0o700) != 0, errno != EEXIST {
            throw DiskError(.createDirectory, path: location, .system(errno))
        }
    }

    func list(_ prefix: String) throws -> [String] {
        let names: [String]
        do { names = try disk.list(location) } catch { throw Self.classified(error) }
        return names.filter { $0.hasPrefix(prefix) }
    }

    func read(_ name: String, _ consume: ([UInt8]) throws -> Void) throws {
        let path = "\(location)/\(name)"
        // A backup may be a symbolic link, unlike the files of a data directory.
        let file = DiskFile(descriptor: moonraft_open(path, O_RDONLY, 0), path: path)
        guard file.descriptor >= 0 else {
            if errno == ENOENT || errno == ESTALE { throw ArchiveError(missing: path) }
            throw Self.classified(DiskError(.open, path: path, .system(errno)))
        }
        defer { try? disk.close(file) }
        var offset: UInt64 = 0
        while case let bytes = try chunk(of: file, at: offset), !bytes.isEmpty {
            offset += UInt64(bytes.count)
            try consume(bytes)
        }
    }

    private func chunk(of file: DiskFile, at offset: UInt64) throws -> [UInt8] {
        do {
            return try disk.read(file, at: offset, count: Self.readBytes)
        } catch {
            // With NFS, an open file does not survive its deletion by another machine.
            if error.reason == .system(ESTALE) { throw ArchiveError(missing: file.path) }
            throw Self.classified(error)
        }
    }

    /// Marks the failure of a read that may succeed later.
    static func classified(_ error: DiskError) -> any Error {
        guard case .system(let code) = error.reason, outageCodes.contains(code) else { return error }
        return ArchiveError("\(error)", kind: .unavailable)
    }

    func size(of name: String) -> UInt64 {
        var info = stat()
        // Another link would keep the blocks.
        guard lstat("\(location)/\(name)", &info) == 0, info.st_nlink == 1 else { return 0 }
        return UInt64(clamping: info.st_blocks) * 512
    }

    func beginUpload(_ name: String) throws -> any Upload {
        try Volumes.check(location)
        return try FileUpload(to: "\(location)/\(name)")
    }

    func remove(_ name: String) throws {
        let path = "\(location)/\(name)"
        if unlink(path) != 0, errno != ENOENT { throw DiskError(.remove, path: path, .system(errno)) }
    }

    func checkSpace(for bytes: UInt64) throws { try DiskSpace.check(location, for: bytes) }
}

private struct FileUpload: Upload {
    /// How much may wait for the disk. The final sync has no progress to report, so it must be short.
    private static let maxUnwrittenBytes: UInt64 = 8 << 20

    private let disk = PosixDisk()
    private let path: String
    private var file: FileReplacement
    private var writtenBytes: UInt64 = 0

    init(to path: String) throws {
        self.path = path
        file = try FileReplacement(of: path, suffix: DirectoryStore.unfinished, on: disk)
    }

    mutating func append(_ bytes: [UInt8]) throws {
        try file.append(bytes)
        guard file.size - writtenBytes >= Self.maxUnwrittenBytes else { return }
        try disk.writeBack(file.file, at: writtenBytes, count: file.size - writtenBytes, wait: true)
        writtenBytes = file.size
    }

    mutating func finish(check: (String) throws -> Void) throws {
        try disk.synchronize(file.file)
        // The check then reads the disk, not this machine's memory.
        posix_fadvise(file.file.descriptor, 0, 0, POSIX_FADV_DONTNEED)
        try check(file.file.path)
        try file.commit(syncing: .fileAndDirectory)
    }

    mutating func abandon() { file.discard() }
}
