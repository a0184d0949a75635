import Glibc

/// Checks that a copy of the database leaves enough free disk space.
package enum DiskSpace {
    /// Bytes that must stay free after a copy, because a full disk stops the node.
    static let reserveBytes: UInt64 = 128 << 20

    package struct Missing: Error, CustomStringConvertible {
        package let directory: String
        let free: UInt64
        let needed: UInt64

        package var description: String {
            "a copy needs \(needed) free bytes on the disk of \(directory), but only \(free) are free"
        }
    }

    /// - Throws: `Missing` when writing `bytes` would leave less than the reserve.
    package static func check(_ directory: String, for bytes: UInt64) throws(Missing) {
        let free = freeBytes(directory)
        let needed = bytes + reserveBytes
        if free < needed { throw Missing(directory: directory, free: free, needed: needed) }
    }

    /// The maximum if it is unknown.
    package static func freeBytes(_ directory: String) -> UInt64 { usage(directory)?.free ?? .max }

    /// The free bytes and the size of the file system; nil if they are unknown.
    package static func usage(_ directory: String) -> (free: UInt64, size: UInt64)? {
        var statistics = statvfs()
        guard statvfs(directory, &statistics) == 0 else { return nil }
        let (size, overflow) = UInt64(statistics.f_blocks).multipliedReportingOverflow(by: UInt64(statistics.f_frsize))
        return overflow || size == 0 ? nil : (UInt64(statistics.f_bavail) &* UInt64(statistics.f_frsize), size)
    }
}
