import Foundation
import Testing

@testable import MoonraftPluginSinks
@testable import MoonraftRemoteSinks

/// Both kinds of backlog give their lines back in order, once, and whole.
@Suite struct BacklogTests {
    private let directory = NSTemporaryDirectory() + "moonraft-outbound-" + UUID().uuidString

    private func add(_ lines: [String], to backlog: any Backlog) throws {
        let text = lines.map { $0 + "\n" }.joined()
        try Array(text.utf8).withUnsafeBytes { try backlog.append($0, count: lines.count) }
    }

    private func lines(_ batch: ExportBatch?) -> [String] {
        var lines: [String] = []
        batch?.forEach { lines.append(String(decoding: $0, as: UTF8.self)) }
        return lines
    }

    private func spool(_ maximum: Int = 1 << 20) throws -> SpoolBacklog {
        try SpoolBacklog(directory: directory, maxBytes: maximum)
    }

    @Test func linesComeInOrderAndStayUntilTheyAreDropped() throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        for backlog in [MemoryBacklog(), try spool()] as [any Backlog] {
            try add(["one", "two"], to: backlog)
            try add(["three", String(repeating: "x", count: 100), "five"], to: backlog)
            #expect(lines(try backlog.first(2, bytes: 1_000)) == ["one", "two"])
            let first = try #require(try backlog.first(2, bytes: 1_000))
            #expect(lines(first) == ["one", "two"])
            #expect(backlog.drop(first))
            // A limit of bytes ends before the line that would break it, but a large line still comes alone.
            let third = try #require(try backlog.first(9, bytes: 50))
            #expect(lines(third) == ["three"])
            _ = backlog.drop(third)
            let large = try #require(try backlog.first(9, bytes: 50))
            #expect(large.count == 1 && large.bytes.count == 101)
            _ = backlog.drop(large)
            let last = try #require(try backlog.first(9, bytes: 50))
            _ = backlog.drop(last)
            #expect(try backlog.first(9, bytes: 50) == nil)
            #expect(backlog.size == 0)
        }
    }

    /// Feeds wait while the backlog is full. They would wait for ever if delivered lines still counted.
    @Test func deliveredLinesMakeRoom() throws {
        let backlog = MemoryBacklog()
        try add(Array(repeating: "line", count: 5_000), to: backlog)
        #expect(backlog.isFull)
        #expect(backlog.drop(try #require(backlog.first(10, bytes: 1_000, after: 0))))
        #expect(!backlog.isFull)
        #expect(backlog.clear() == 4_990)
    }

    @Test func aSpoolGoesOnAfterARestart() throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let before = try spool()
        try add((0..<10).map { "line \($0)" }, to: before)
        let first = try #require(try before.first(4, bytes: 1_000))
        _ = before.drop(first)
        before.save()
        // A crash in the middle of a write leaves a part of a line, which nobody was promised.
        let file = try #require(FileHandle(forWritingAtPath: directory + "/1.lines"))
        try file.seekToEnd()
        try file.write(contentsOf: Data("torn".utf8))
        try file.close()
        let after = try spool()
        #expect(try SpoolBacklog.contents(of: directory).lines == 6)
        try add(["new"], to: after)
        #expect(lines(try after.first(99, bytes: 1_000)) == (4..<10).map { "line \($0)" } + ["new"])
    }

    @Test func aFullSpoolRejectsAndAReceivedFileIsRemoved() throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let backlog = try spool(30 << 20)
        let line = String(repeating: "x", count: 5 << 20)
        for _ in 0..<5 { try add([line], to: backlog) }
        #expect(backlog.isFull)
        #expect(throws: SinkError.self) { try add([line], to: backlog) }
        func files() throws -> Int {
            try FileManager.default.contentsOfDirectory(atPath: directory).filter { $0.hasSuffix(".lines") }.count
        }
        #expect(try files() == 3)
        while let batch = try backlog.first(1, bytes: 1_000) { _ = backlog.drop(batch) }
        #expect(try files() == 1 && backlog.size == 0)
        try add([line], to: backlog)
    }

    @Test(arguments: [((256 << 10) - 1, true), (256 << 10, false)])
    func aReceivedLastFileDoesNotKeepTheDiskFull(bytes: Int, stays: Bool) throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let backlog = try spool()
        try add([String(repeating: "x", count: bytes - 1)], to: backlog)
        let batch = try #require(try backlog.first(1, bytes: bytes))
        #expect(backlog.drop(batch))
        #expect(FileManager.default.fileExists(atPath: directory + "/1.lines") == stays)
        try add(["new"], to: backlog)
        #expect(lines(try backlog.first(9, bytes: 100)) == ["new"])
        #expect(lines(try spool().first(9, bytes: 100)) == ["new"])
    }

    @Test func aBatchFromBeforeAClearanceDropsNothing() throws {
        let backlog = MemoryBacklog()
        try add(["old"], to: backlog)
        let old = try #require(backlog.first(1, bytes: 100, after: 0))
        #expect(backlog.clear() == 1)
        try add(["new"], to: backlog)
        #expect(!backlog.drop(old))
        #expect(lines(backlog.first(1, bytes: 100, after: 0)) == ["new"])
    }

    @Test func memoryIsFullBeforeItRejects() throws {
        let backlog = MemoryBacklog()
        for _ in 0..<5_000 { try add(["x"], to: backlog) }
        #expect(backlog.isFull)
        let line = String(repeating: "x", count: 4 << 20)
        #expect(throws: SinkError.self) { for _ in 0..<20 { try add([line], to: backlog) } }
    }

    @Test func aLaterShortLineDoesNotOvertakeALongOne() throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        for backlog in [MemoryBacklog(), try spool()] as [any Backlog] {
            for line in ["a", "0123456789", "b"] { try add([line], to: backlog) }
            var sent: [[String]] = []
            while sent.count < 5, let batch = try backlog.first(9, bytes: 8) {
                sent.append(lines(batch))
                #expect(backlog.drop(batch))
            }
            #expect(sent == [["a"], ["0123456789"], ["b"]])
        }
    }
}
