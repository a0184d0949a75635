// Replaces the backend's data file by a received snapshot or by a rebuilt file. This is a rename, so nothing is
// written twice, and a crash leaves either the old or the new file.

import CMoonraftLMDB
import Glibc
import MoonraftDisk

/// A new file that is in place on disk but not active: until `activate`, readers still see the old state. Nothing
/// may be written in that time.
package final class BackendReplacement: Sendable {
    private let environments: BackendEnvironments
    private let environment: BackendEnvironment

    init(_ environments: BackendEnvironments, _ environment: BackendEnvironment) {
        self.environments = environments
        self.environment = environment
    }

    /// Makes a reader of the new state. It can be used before `activate`.
    package func makeReader() throws(BackendError) -> BackendReader { try BackendReader(environment) }

    /// Makes the new state active. Readers see it from their next `renew` on.
    package func activate() { environments.replace(by: environment) }
}

extension Backend {
    /// Replaces this backend's data file. The new file must be durable and on the same file system.
    ///
    /// - Parameters:
    ///   - file: the path of the new file. The file is moved away from there.
    ///   - isVerified: whether this process has written or verified the file. Otherwise its structure is checked here.
    ///   - disk: decides what happens if it is full.
    /// - Throws: either before anything has changed, or with the new file in place. The caller must stop the
    ///   process.
    package func replace(withFile file: String, isVerified: Bool = false, on disk: PosixDisk = PosixDisk())
        throws(BackendError) -> BackendReplacement
    {
        if !isVerified { try Self.checkFile(file) }
        let directory = parentDirectory(of: file)
        try onBackendDisk { () throws(DiskError) in
            // The new environment needs its own lock file (BackendEnvironment.swift). It must not count on the blocks of the old
            // one, because another program may take them. A rebuild has one already.
            let lock =
                directory == BackendFiles.rebuild(path) ? BackendFiles.lock(directory) : BackendFiles.nextLock(path)
            try BackendFiles.allocateLock(lock, readers: configuration.maxReaders, on: disk)
            try disk.rename(file, to: BackendFiles.data(path))
            try disk.synchronizeDirectory(path)
            try disk.synchronizeDirectory(directory)
            try disk.rename(lock, to: BackendFiles.lock(path))
        }
        return BackendReplacement(environments, try BackendEnvironment(path: path, configuration: configuration))
    }

    /// Moves the data file of a backend's directory to `path`, for inspection, and replaces an older file there. The
    /// backend may be open, but must not be written any more.
    package static func setAside(directory: String, as path: String) throws(BackendError) {
        let disk = PosixDisk()
        try onBackendDisk { () throws(DiskError) in
            guard try disk.list(directory).contains(BackendFiles.dataName) else { return }
            try disk.rename(BackendFiles.data(directory), to: path)
            try disk.synchronizeDirectory(parentDirectory(of: path))
            try disk.synchronizeDirectory(directory)
        }
    }

    /// Returns the replaced files that no active reader uses. Call it after `BackendReplacement.activate` and again from time to
    /// time.
    @discardableResult
    package func releaseReplaced() -> [ReplacedFile] { environments.letGo().map(ReplacedFile.init) }
}

/// A former data file that nothing reads any more. It is closed with its last reference, which takes long for a large one.
package final class ReplacedFile: Sendable {
    private let environment: BackendEnvironment

    init(_ environment: BackendEnvironment) { self.environment = environment }

    package var descriptor: Int32 { environment.descriptor }
}

/// The files in a backend's directory.
package enum BackendFiles {
    static let dataName = "data.mdb"
    static let lockName = "lock.mdb"
    private static let lockBytesPerReader: UInt64 = 64

    package static func data(_ directory: String) -> String { directory + "/" + dataName }

    static func lock(_ directory: String) -> String { directory + "/" + lockName }

    static func nextLock(_ directory: String) -> String { lock(directory) + ".new" }

    /// Gives a new lock file its blocks. LMDB writes it through a memory map, so a full disk would raise SIGBUS.
    static func allocateLock(_ path: String, readers: UInt32, on disk: PosixDisk) throws(DiskError) {
        var status = stat()
        let exists = stat(path, &status) == 0
        // An allocation that has failed can leave a part of the blocks, but not the whole size.
        let bytes = UInt64(readers) * lockBytesPerReader
        if exists, status.st_blocks > 0, status.st_size >= bytes { return }
        do throws(DiskError) {
            let file = try disk.open(path, exists ? .readWrite : .createNew)
            defer { try? disk.close(file) }
            try disk.preallocate(file, size: bytes)
        } catch {
            // LMDB reports the other errors, if they matter.
            if error.reason == .system(ENOSPC) { throw error }
        }
    }

    /// The directory of a rebuild. The new file needs a directory of its own: LMDB records in a file whether it was
    /// opened without one, and the check at start does not know such files.
    package static func rebuild(_ directory: String) -> String { directory + "/rebuild" }

    /// Removes a rebuild, for example one that a crash left behind. Usually there is none.
    package static func removeRebuild(_ directory: String) {
        let disk = PosixDisk()
        try? disk.remove(data(rebuild(directory)))
        try? disk.remove(lock(rebuild(directory)))
        _ = rmdir(rebuild(directory))
    }
}
