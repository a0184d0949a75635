import Glibc
import MoonraftDisk
import MoonraftStorage
import Testing

/// A directory of its own under /tmp, removed with the value.
final class TemporaryDirectory {
    let path: String

    init() {
        var template = Array("/tmp/moonraft-storage-XXXXXX".utf8CString)
        path = template.withUnsafeMutableBufferPointer { buffer in
            buffer.baseAddress.flatMap { mkdtemp($0) }.map { String(cString: $0) } ?? ""
        }
        precondition(!path.isEmpty, "no temporary directory")
    }

    deinit {
        Self.remove(path)
    }

    private static func remove(_ path: String) {
        if let names = try? PosixDisk().list(path) {
            for name in names { remove(path + "/" + name) }
            rmdir(path)
        } else {
            unlink(path)
        }
    }
}

/// The real files: what is rejected, and that the log works on them as on the disk in memory.
@Suite struct PosixDiskTests {
    @Test func logOnRealFiles() throws {
        let temporary = TemporaryDirectory()
        let disk = PosixDisk()
        let directory = temporary.path + "/wal"
        #expect(try WAL.exists(disk: disk, directory: directory) == false)
        let wal = try WAL.create(
            disk: disk, directory: directory, configuration: small, metadata: testMetadata)
        try wal.append(WALHardState(term: 1, vote: 1))
        for index in 1...200 as ClosedRange<UInt64> {
            try wal.append(entries(index...index, term: 1)[0])
            try wal.append(WALHardState(term: 1, vote: 1, commit: index))
            try wal.flush()
            if index % 20 == 0 {
                if index % 40 == 0 { try wal.prepareSegment() }
                try wal.truncate(before: index - 10)
            }
        }
        #expect(wal.statistics.segmentsRecycled > 0 && wal.statistics.segmentsRemoved > 0)
        let first = wal.firstIndex
        try wal.close()
        let opened = try openLog(disk, directory, replayFrom: first)
        #expect(opened.log.entries == entries(first...200, term: 1))
        for name in try disk.list(directory) {
            var status = stat()
            #expect(stat(directory + "/" + name, &status) == 0)
            #expect(status.st_mode & 0o777 == 0o600)
        }
        #expect(throws: WALError.exists(directory: directory)) {
            try WAL.create(disk: disk, directory: directory, metadata: testMetadata)
        }
    }

    @Test func secondProcessIsRejectedByName() throws {
        let temporary = TemporaryDirectory()
        let root = temporary.path + "/data"
        let held = try DataDirectory(root: root, disk: PosixDisk())
        let error = #expect(throws: DiskError.self) {
            try DataDirectory(root: root, disk: PosixDisk())
        }
        #expect(error?.reason == .held(by: getpid()))
        #expect(error?.description.contains("process \(getpid()) is using") == true)
        try held.close()
        let again = try DataDirectory(root: root, disk: PosixDisk())
        try again.close()
    }

    @Test func missingParentsAreMade() throws {
        let temporary = TemporaryDirectory()
        let directory = try DataDirectory(root: temporary.path + "/a/b//c/", disk: PosixDisk())
        try directory.close()
        var status = stat()
        #expect(stat(temporary.path + "/a/b", &status) == 0 && status.st_mode & 0o777 == 0o700)
        // Nothing can be created in /proc, however often it is tried.
        #expect(throws: DiskError.self) { try PosixDisk().createDirectory("/proc/moonraft/data") }
    }

    @Test func aDirectoryOfEtcdIsNamedAsSuch() throws {
        let temporary = TemporaryDirectory()
        let disk = PosixDisk()
        try disk.createDirectory(temporary.path + "/data/member/snap")
        try disk.close(disk.open(temporary.path + "/data/member/snap/db", .createNew))
        let error = #expect(throws: DiskError.self) {
            try DataDirectory(root: temporary.path + "/data", disk: disk)
        }
        #expect(error?.description.contains("is a data directory of etcd") == true)
        #expect(try disk.list(temporary.path + "/data/member") == ["snap"])
    }

    /// Container platforms mount volumes with all these modes.
    @Test(arguments: [0o700, 0o755, 0o777, 0o1777] as [mode_t])
    func theMembersDirectoryIsClosedInAnyVolume(mode: mode_t) throws {
        let temporary = TemporaryDirectory()
        let root = temporary.path + "/data"
        let disk = PosixDisk()
        mkdir(root, 0o700)
        chmod(root, mode)
        try disk.protect(["member", "other"], in: root)
        try DataDirectory(root: root, disk: disk).close()
        #expect(disk.openPermissions(root) == (mode == 0o700 ? nil : UInt32(mode & 0o777)))
        #expect(disk.openPermissions(root + "/member") == nil)
        #expect(try disk.list(root).contains("other") == (mode & S_IWOTH != 0))
        chmod(root + "/member", 0o707)
        try disk.protect(["member"], in: root)
        #expect(disk.openPermissions(root + "/member") == nil)
    }

    @Test func aFileIsNoDataDirectory() {
        let temporary = TemporaryDirectory()
        let file = temporary.path + "/file"
        close(open(file, O_CREAT | O_WRONLY, 0o600))
        #expect(throws: DiskError(.createDirectory, path: file, .notADirectory)) {
            try PosixDisk().createDirectory(file)
        }
    }

    @Test func linksAreNotFollowed() throws {
        let temporary = TemporaryDirectory()
        let disk = PosixDisk()
        let target = temporary.path + "/target"
        let link = temporary.path + "/link"
        try disk.close(try disk.open(target, .createNew))
        #expect(symlink(target, link) == 0)
        for mode in [.read, .readWrite, .createNew] as [DiskOpenMode] {
            #expect(throws: DiskError.self) { try disk.open(link, mode) }
        }
        #expect(throws: DiskError.self) { try disk.lock(link) }
    }

    @Test func errorsNamePathAndCause() throws {
        let error = #expect(throws: DiskError.self) {
            try PosixDisk().open("/nonexistent/file", .read)
        }
        #expect(
            error?.description
                == "cannot open \"/nonexistent/file\": No such file or directory (errno 2)")
        let full = try PosixDisk().open("/dev/full", .readWrite)
        let rejected = #expect(throws: DiskError.self) {
            try PosixDisk().write(full, at: 0, [1, 2, 3])
        }
        #expect(rejected?.reason == .system(ENOSPC))
        try PosixDisk().close(full)
    }
}
