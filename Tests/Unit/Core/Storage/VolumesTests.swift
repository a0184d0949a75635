import Foundation
import Testing

@testable import MoonraftDisk

@Suite struct VolumesTests {
    @Test(arguments: [
        ("/mnt/backup", "/", true), ("/mnt/backup", "/mnt", true), ("/mnt/backup", "/mnt/backup", false),
        ("/mnt/backup", "/mnt/back", false), ("/", "/mnt/backup", false), ("/", "/", false),
    ])
    func onlyAFallBackToTheSurroundingVolumeCounts(earlier: String, present: String, isUnmounted: Bool) {
        #expect(Volumes.isUnmounted(earlier, leaving: present) == isUnmounted)
    }

    /// A link to another file system stands for a mount, which needs privileges.
    @Test func aDirectoryIsRefusedWhileItsVolumeIsAway() throws {
        let link = NSTemporaryDirectory() + "/moonraft-volume-" + UUID().uuidString
        defer { unlink(link) }
        symlink("/proc", link)
        try Volumes.check(link + "/archive")
        unlink(link)
        symlink("/", link)
        #expect(throws: DiskError(.open, path: link + "/archive", .unmounted("/proc"))) {
            try Volumes.check(link + "/archive")
        }
        unlink(link)
        symlink("/proc", link)
        try Volumes.check(link + "/archive")
    }
}
