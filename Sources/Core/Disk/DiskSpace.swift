import Glibc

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
