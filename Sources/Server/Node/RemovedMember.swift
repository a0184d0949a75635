import FoundationEssentials
import MoonraftDisk

/// The data of a member that was removed from a cluster with managed membership. It may be the last copy of some
/// writes, so it is set aside and not deleted when the same cluster admits the process again.
package struct RemovedMember {
    private static let markerName = "removed"

    private let disk = PosixDisk()
    private let directory: DataDirectory

    package init(in directory: DataDirectory) { self.directory = directory }

    private var marker: SmallFile { SmallFile(disk: disk, directory: directory.member, name: Self.markerName) }

    /// Whether a data directory holds such a member. Needs no lock.
    package static func exists(in root: String) -> Bool {
        (try? PosixDisk().list(root + "/member"))?.contains(markerName) == true
    }

    /// Marks the member of a data directory as removed.
    package static func mark(in root: String, clusterID: UInt64) throws(DiskError) {
        try SmallFile(disk: PosixDisk(), directory: root + "/member", name: markerName)
            .replace(with: Array(String(clusterID, radix: 16).utf8))
    }

    /// The id of the cluster; nil if the member was not removed.
    package func clusterID() throws(DiskError) -> UInt64? {
        try marker.read().flatMap { UInt64(String(decoding: $0, as: UTF8.self), radix: 16) }
    }

    /// Moves the member out of the way in one step, in place of the one that was set aside before.
    ///
    /// - Returns: its new path.
    package func setAside() throws -> String {
        let (name, forced) = ("member.removed", DataDirectory.forcedMarker(in: directory.root))
        let (path, wasForced) = (directory.root + "/" + name, FileManager.default.fileExists(atPath: forced))
        if try disk.list(directory.root).contains(name) { try FileManager.default.removeItem(atPath: path) }
        try disk.rename(directory.member, to: path)
        try disk.createDirectory(directory.member)
        if wasForced { try disk.replaceFile(forced, with: [], syncing: .fileAndDirectory) }
        try disk.synchronizeDirectory(directory.root)
        return path
    }

    /// Makes the data count again.
    func unmark() throws(DiskError) {
        guard Self.exists(in: directory.root) else { return }
        try disk.remove(marker.path)
        try disk.synchronizeDirectory(directory.member)
    }
}
