// Property: whatever step of logrotate falls between two writes, no line is lost and the chain continues. A shipper can
// read the files. Method: real files, and the steps one at a time.

import Foundation
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginSinks

@Suite struct ExternalRotationTests {
    private let fixture: PluginFixture
    private var directory: String { fixture.root + "/sinks" }
    private var path: String { directory + "/a/x" }

    init() throws { fixture = try PluginFixture() }

    private func open(group: String? = nil) throws -> FileSink {
        var options = SinkOptions(path: "a/x")
        options.isChained = true
        options.sync = .never
        options.group = group
        return try FileSink(directory: directory, options: options)
    }

    private func write(to sink: FileSink) throws {
        try Array("{}".utf8).withUnsafeBytes { try sink.write($0, now: 1) }
        try sink.flush(now: 1)
    }

    private func numbers(_ ending: String = "") throws -> [UInt64?] {
        try FileReading.read(path + ending, maximum: 1 << 20, followLinks: false).split(separator: 0x0A).map {
            HashChain.link($0)?.sequence
        }
    }

    private func mode(_ path: String) throws -> Int? {
        try FileManager.default.attributesOfItem(atPath: path)[.posixPermissions] as? Int
    }

    @Test func theFirstLineAfterARenameGoesToTheNewFile() throws {
        let sink = try open()
        try write(to: sink)
        rename(path, path + ".1")
        try fixture.write("sinks/a/x", "")
        try write(to: sink)
        #expect(try numbers(".1") == [1] && numbers() == [2])
    }

    @Test(arguments: ["a/x.1", ".chain-a+x.last"])
    func theChainContinuesAfterARestartWithout(file: String) throws {
        try write(to: open())
        rename(path, path + ".1")
        try FileManager.default.removeItem(atPath: "\(directory)/\(file)")
        try write(to: open())
        #expect(try numbers() == [2])
    }

    @Test(arguments: ["write", "tick", "close", "reload"])
    func linesBetweenCopyAndTruncationAreWrittenAgain(at step: String) throws {
        var sink = try open()
        try write(to: sink)
        try FileManager.default.copyItem(atPath: path, toPath: path + ".1")
        try write(to: sink)
        if step == "reload" {
            sink.close()
            sink = try open()
        }
        truncate(path, 0)
        switch step {
        case "write": try write(to: sink)
        case "close": sink.close()
        default: try sink.tick(now: 2)
        }
        #expect(try numbers() == (step == "write" ? [2, 3] : [2]))
    }

    @Test func aCopyMayEndInTheMiddleOfALine() throws {
        let sink = try open()
        for _ in 0..<2 { try write(to: sink) }
        try fixture.write("sinks/a/x.1", String(String(contentsOfFile: path, encoding: .utf8).dropLast(9)))
        truncate(path, 0)
        try write(to: sink)
        #expect(try ChainVerifier.verify([[path]], keys: []).records == 3)
    }

    @Test func recentLinesAreLimitedInSizeAndAge() {
        var recent = RecentLines()
        recent.add([UInt8](repeating: 0x0A, count: RecentLines.maxBytes - 1), now: 0)
        recent.add([0x0A], now: 0)
        #expect(recent.lines(after: nil).isComplete)
        recent.add([0x0A], now: 0)
        recent.expire(now: RecentLines.maxSeconds)
        #expect(recent.lines(after: nil) == ([0x0A, 0x0A], false))
        recent.expire(now: RecentLines.maxSeconds + 1)
        #expect(recent.isEmpty)
    }

    @Test func onlyTheNamesOfLogrotateCountAsRotated() {
        let rotated = ["x2.1", "x2.12.gz", "x2-20260131", "x2-2026-01-31.gz"]
        #expect(rotated.allSatisfy { RotatedFiles.current(of: $0) == "x2" })
        #expect(["x", "x.gz", "x-1", "x.", "x.bak", "7", "a/2026-01-31-1200"].filter(RotatedFiles.isRotated) == [])
    }

    @Test func aGroupCanReachItsFilesAndNothingElse() throws {
        _ = try open()
        _ = try open(group: "\(getegid())")
        let paths = [directory, directory + "/a", path, directory + "/.chain-a+x.last"]
        #expect(try paths.map(mode) == [0o710, 0o750, 0o640, 0o600])
        // logrotate's `create` may have set the mode.
        _ = try open()
        #expect(try mode(path) == 0o640)
        #expect(throws: SinkError("there is no group \"no such\"")) { try open(group: "no such") }
    }
}
