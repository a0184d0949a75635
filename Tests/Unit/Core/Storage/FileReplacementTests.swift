// A replacement that fails leaves the old file and no other. SmallFileTests covers crashes.

import MoonraftDisk
import Testing

@Suite struct FileReplacementTests {
    @Test func theOldFileStaysUntilTheCommit() throws {
        let disk = MemoryDisk()
        try disk.createDirectory("/d")
        try disk.replaceFile("/d/f", with: [1], syncing: .file)
        var replacement = try FileReplacement(of: "/d/f", suffix: ".part", on: disk)
        try replacement.append([2, 2])
        #expect(try disk.list("/d") == ["f", "f.part"])
        replacement.discard()
        #expect(try disk.list("/d") == ["f"])
        #expect(try disk.size(disk.open("/d/f", .read)) == 1)
    }

    @Test func aLeftoverTemporaryFileIsNotReused() throws {
        let disk = MemoryDisk()
        try disk.createDirectory("/d")
        try disk.replaceFile("/d/f.tmp", with: [9, 9, 9], syncing: .nothing)
        try disk.replaceFile("/d/f", with: [1], syncing: .fileAndDirectory)
        #expect(try disk.list("/d") == ["f"])
        #expect(try disk.size(disk.open("/d/f", .read)) == 1)
    }
}
