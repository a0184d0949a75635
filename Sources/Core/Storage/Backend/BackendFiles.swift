import Glibc
import MoonraftDisk

/// The files in a backend's directory.
package enum BackendFiles {
    static let dataName = "data.mdb"
    static let lockName = "lock.mdb"

    package static func data(_ directory: String) -> String { directory + "/" + dataName }

    static func lock(_ directory: String) -> String { directory + "/" + lockName }

    /// The directory of a rebuild. The new file needs a directory of its own: LMDB records in a file whether it was
    /// opened without one, and the check at start does not know such files.
    static func rebuild(_ directory: String) -> String { directory + "/rebuild" }

    /// Removes a rebuild, for example one that a crash left behind. Usually there is none.
    static func removeRebuild(_ directory: String) {
        let disk = PosixDisk()
        try? disk.remove(data(rebuild(directory)))
        try? disk.remove(lock(rebuild(directory)))
        _ = rmdir(rebuild(directory))
    }
}
