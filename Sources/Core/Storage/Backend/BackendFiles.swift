import Glibc
import MoonraftDisk

/// The files in a backend's directory.
package enum BackendFiles {
    static let dataName = "data.mdb"
    static let lockName = "lock.mdb"
    private static let lockBytesPerReader: UInt64 = 64

    package static func data(_ directory: String) -> String { directory + "/" + dataName }

    static func lock(_ directory: String) -> String { directory + "/" + lockName }

    /// Gives a new lock file its blocks. LMDB writes it through a memory map, so a full disk would raise SIGBUS.
    static func allocateLock(_ directory: String, readers: UInt32) throws(DiskError) {
        var status = stat()
        let exists = stat(lock(directory), &status) == 0
        if exists, status.st_blocks > 0 { return }
        let disk = PosixDisk()
        do throws(DiskError) {
            let file = try disk.open(lock(directory), exists ? .readWrite : .createNew)
            defer { try? disk.close(file) }
            try disk.preallocate(file, size: UInt64(readers) * lockBytesPerReader)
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
