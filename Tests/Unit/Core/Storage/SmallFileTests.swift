// A crash at any point leaves the old or the new content, and a file that can be replaced again.

import MoonraftDisk
import Testing

@Suite struct SmallFileTests {
    private func file(_ disk: MemoryDisk) -> SmallFile { SmallFile(disk: disk, directory: "/d", name: "f") }

    /// - Parameter keepsNames: whether names that were not synchronized survive the crash.
    @Test(arguments: [false, true])
    func aCrashAtAnyPointLeavesAFileThatWorks(_ keepsNames: Bool) throws {
        let start = MemoryDisk()
        try start.createDirectory("/d")
        try file(start).replace(with: [1])
        for step in 0...10 {
            let disk = start.clone()
            disk.failAt = (step, 5)
            var isDone = false
            do throws(DiskError) {
                try file(disk).replace(with: [2, 2])
                isDone = true
            } catch {}
            let next = disk.afterPowerCut(newNames: keepsNames) { _, _ in false }
            let content = try file(next).read()
            #expect(content == [2, 2] || !isDone && content == [1], "operation \(step)")
            try file(next).replace(with: [3])
            #expect(try file(next).read() == [3], "operation \(step)")
        }
    }
}
