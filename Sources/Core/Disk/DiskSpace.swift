import Glibc
import Synchronization

/// Measures a file system, and checks that a copy fits.
package enum DiskSpace {
    /// A copy leaves this much free, or an eighth of a small disk, so that the member need not reject writes because of it.
    private static let maxMarginBytes: UInt64 = 128 << 20

    package struct Missing: Error, CustomStringConvertible {
        package let directory: String
        let free: UInt64
        let needed: UInt64

        package var lackingBytes: UInt64 { needed - min(free, needed) }

        package var description: String {
            "a copy needs \(needed) free bytes on the disk of \(directory), but only \(free) are free"
        }
    }

    /// - Parameter margin: the bytes that must stay free; nil for enough to keep accepting writes.
    package static func check(_ directory: String, for bytes: UInt64, leaving margin: UInt64? = nil) throws(Missing) {
        guard let (free, size) = usage(directory) else { return }
        let needed = bytes + (margin ?? min(maxMarginBytes, size / 8))
        if free < needed { throw Missing(directory: directory, free: free, needed: needed) }
    }

    /// The maximum if it is unknown.
    package static func freeBytes(_ directory: String) -> UInt64 { usage(directory)?.free ?? .max }

    /// The free bytes and the size of the file system; nil if they are unknown.
    package static func usage(_ directory: String) -> (free: UInt64, size: UInt64)? {
        var statistics = statvfs()
        guard statvfs(directory, &statistics) == 0 else { return nil }
        let (size, overflow) = UInt64(statistics.f_blocks).multipliedReportingOverflow(by: UInt64(statistics.f_frsize))
        if overflow || size == 0 { return nil }
        // Some file systems have no fixed number of inodes, and report 0 for both.
        let lacksInodes = statistics.f_files > 0 && statistics.f_favail == 0
        return (lacksInodes ? 0 : UInt64(statistics.f_bavail) &* UInt64(statistics.f_frsize), size)
    }
}

/// Remembers on which volume this process has found each directory that it writes to. Any thread.
///
/// A volume that is unmounted leaves an empty directory behind. Files that were written there would fill another disk, and
/// disappear when the volume returns.
package enum Volumes {
    /// Further directories are not checked.
    private static let maxDirectories = 1024
    private static let mountPoints = Mutex([String: String]())

    /// Call it before a directory is created or used.
    ///
    /// - Throws: if its volume has gone since an earlier call.
    package static func check(_ directory: String) throws(DiskError) {
        let present = mountPoint(of: directory)
        let missing: String? = mountPoints.withLock { known in
            if let earlier = known[directory], isUnmounted(earlier, leaving: present) { return earlier }
            if known[directory] != nil || known.count < maxDirectories { known[directory] = present }
            return nil
        }
        if let missing { throw DiskError(.open, path: directory, .unmounted(missing)) }
    }

    /// Whether a path that was below the mount point `earlier` has fallen back to the volume around it.
    static func isUnmounted(_ earlier: String, leaving present: String) -> Bool {
        earlier != present && (present == "/" || earlier.hasPrefix(present + "/"))
    }

    /// For a path that does not exist, that of the nearest parent that does.
    static func mountPoint(of path: String) -> String {
        guard let real = realpath(path, nil) else {
            let parent = parentDirectory(of: path)
            return parent == path ? path : mountPoint(of: parent)
        }
        defer { free(real) }
        var top = String(cString: real)
        while top != "/", device(of: top) == device(of: parentDirectory(of: top)) { top = parentDirectory(of: top) }
        return top
    }

    private static func device(of path: String) -> dev_t? {
        var status = stat()
        return stat(path, &status) == 0 ? status.st_dev : nil
    }
}
