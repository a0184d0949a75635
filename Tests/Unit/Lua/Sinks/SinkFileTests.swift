// Property: files of sinks rotate, are signed and are kept exactly when their options say so, and the small files
// beside them survive damage. Method: real files, and times that the test chooses.

import Foundation
import MoonraftCryptography
import MoonraftText
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks
@testable import MoonraftPluginTools

@Suite struct SinkFileTests {
    private let fixture: PluginFixture
    private var directory: String { fixture.root + "/sinks" }

    init() throws { fixture = try PluginFixture() }

    private func open(_ change: (inout SinkOptions) -> Void) throws -> FileSink {
        var options = SinkOptions(path: "x")
        options.sync = .never
        change(&options)
        return try FileSink(directory: directory, options: options)
    }

    private func write(_ line: String, to sink: FileSink, now: Double) throws {
        try Array(line.utf8).withUnsafeBytes { try sink.write($0, now: now) }
        try sink.flush(now: now)
    }

    private func read(_ name: String) throws -> String {
        try String(contentsOfFile: "\(directory)/\(name)", encoding: .utf8)
    }

    private func files() throws -> [String: String] {
        let names = try FileManager.default.contentsOfDirectory(atPath: directory)
        return Dictionary(uniqueKeysWithValues: try names.map { ($0, try read($0)) })
    }

    @Test func aFileMayReachItsSizeAndOnlyTheOldestOnesGo() throws {
        for name in ["x.bak", "xy.19700101T000000.000000Z"] { try fixture.write("sinks/" + name, "other") }
        let sink = try open {
            $0.maxBytes = 4
            $0.maxFiles = 2
        }
        for (second, line) in ["too large", "a", "b", "c", "d", "e"].enumerated() {
            try write(line, to: sink, now: Double(second + 1))
        }
        let expected = [
            "x": "e\n", "x.19700101T000006.000000Z": "c\nd\n", "x.19700101T000004.000000Z": "a\nb\n", "x.bak": "other",
            "xy.19700101T000000.000000Z": "other",
        ]
        #expect(try files() == expected)
    }

    @Test func withoutALimitEveryOldFileStays() throws {
        let sink = try open {
            $0.maxBytes = 2
            $0.maxFiles = 0
        }
        for line in 0..<20 { try write("\(line)", to: sink, now: Double(line + 1)) }
        #expect(try files().count == 20)
    }

    @Test func rotationsAtTheSameTimeOverwriteNothing() throws {
        let sink = try open { $0.maxBytes = 2 }
        for line in ["a", "b", "c", "d"] { try write(line, to: sink, now: 1) }
        let all = RotatedFiles.all(of: directory + "/x")
        #expect(try all.map { try String(contentsOfFile: $0, encoding: .utf8) } == ["a\n", "b\n", "c\n", "d\n"])
        #expect(all.allSatisfy { RotatedFiles.current(of: $0) == directory + "/x" })
    }

    @Test func theAgeOfAFileCountsFromItsFirstLine() throws {
        let sink = try open { $0.maxAge = 10 }
        try sink.tick(now: 50)
        for (line, now) in [("a", 100.0), ("b", 109), ("c", 110), ("d", 119)] { try write(line, to: sink, now: now) }
        for now in [119.0, 120, 500] { try sink.tick(now: now) }
        let expected = ["x": "", "x.19700101T000150.000000Z": "a\nb\n", "x.19700101T000200.000000Z": "c\nd\n"]
        #expect(try files() == expected)
    }

    @Test func withSyncAlwaysALineWaitsForNoBatch() throws {
        let sink = try open { $0.sync = .always }
        try [UInt8(0x61)].withUnsafeBytes { try sink.write($0, now: 1) }
        #expect(try read("x") == "a\n")
        let attributes = try FileManager.default.attributesOfItem(atPath: directory)
        #expect(attributes[.posixPermissions] as? Int == 0o700)
    }

    @Test func aLongTornLineIsCutAndALongLastLineIsContinued() throws {
        let long = String(repeating: "a", count: 70_000)
        let first = try open { $0.isChained = true }
        for _ in 0..<2 { try write("{\"a\":\"\(long)\"}", to: first, now: 1) }
        first.close()
        try fixture.write("sinks/x", try read("x") + long)
        try write("{}", to: try open { $0.isChained = true }, now: 2)
        #expect(try ChainVerifier.verify([[directory + "/x"]], keys: []).chains.first?.lastSequence == 3)
    }

    @Test func aChainHasTheDocumentedFormAndGoesOnFromTheNewestRotatedFile() throws {
        let key = Array("key".utf8)
        for now in [10.0, 20, 30] {
            let sink = try open {
                $0.isChained = true
                $0.chainKey = key
                $0.maxAge = 1
            }
            try write("{}", to: sink, now: now)
            try sink.tick(now: now + 1)
            sink.close()
        }
        var previous = String(repeating: "0", count: 64)
        for number in 1...3 {
            let covered = #"{"seq":\#(number),"prev":"\#(previous)""#
            previous = Hex.encode(HMACKey(.sha256, key).code(Array(covered.utf8)).bytes)
            #expect(try read("x.19700101T0000\(number)1.000000Z") == #"\#(covered),"hash":"\#(previous)"}"# + "\n")
        }
        try FileManager.default.removeItem(atPath: directory + "/x.19700101T000011.000000Z")
        #expect(
            try PluginReports.verifyChains([[directory + "/x"]], keys: [key].compactMap(\.self))
                == "2 records hold, 2 to 3\nlast hash \(previous)\nrecords 1 to 1 are not in these files\n")
    }

    @Test func aLineOfAnotherChainDoesNotFitThoughItHasTheNextNumber() throws {
        var lines: [Substring] = []
        for name in ["a", "b"] {
            let sink = try open {
                $0.path = name
                $0.isChained = true
            }
            for _ in 0..<2 { try write("{\"\(name)\":1}", to: sink, now: 1) }
            lines += try read(name).split(separator: "\n")
        }
        try fixture.write("sinks/x", "\(lines.first ?? "")\n\(lines.last ?? "")\n")
        let path = directory + "/x"
        #expect(throws: ChainVerifier.Defect(file: path, line: 2, message: "record 2 does not continue record 1")) {
            try ChainVerifier.verify([[path]], keys: [])
        }
    }

    @Test func checkpointsComeAtTheirIntervalAndSignTheDocumentedText() throws {
        let key = try #require(PrivateKey(generating: .ed25519))
        let sink = try open {
            $0.isChained = true
            $0.signingKey = Array(key.pem.utf8)
            $0.checkpointInterval = 10
        }
        for now in [100.0, 109, 110] {
            try write("{}", to: sink, now: now)
            try sink.tick(now: now)
        }
        try sink.tick(now: 200)
        try write("{}", to: sink, now: 201)
        let lines = try read("x").split(separator: "\n").map { try JSONValue.parse(Array($0.utf8)) }
        #expect(lines.map { $0["stage"] != nil } == [false, true, false, false, true, false])
        let checkpoint = try #require(lines.last { $0["stage"] != nil })
        let time = "1970-01-01T00:01:50.000000Z"
        let text = Array("moonraft audit checkpoint\n4\n\(checkpoint["prev"]?.string ?? "")\n\(time)\n".utf8)
        let signature = Array((checkpoint["signature"]?.string ?? "").utf8).withUnsafeBytes { Base64.decode($0) }
        #expect(text.withUnsafeBytes { key.publicKey.isValid(signature ?? [], of: $0, .ed25519) })
        let signer = try #require(CheckpointKey(pem: Array(key.publicKey.pem.utf8)))
        let report = try PluginReports.verifyChains([[directory + "/x"]], keys: [], signers: [signer])
        #expect(report.hasSuffix("signed up to record 5 at \(time); 1 later records are not signed\n"))
    }

    @Test func aTrialLeavesNoFileAndFindsTwoPluginsWithOne() throws {
        try fixture.write("sinks/old", "kept\n")
        let sinks = ProbeSinks(directory: directory)
        for path in ["old", "new"] { _ = try sinks.open(SinkOptions(path: path)) }
        #expect(try files() == ["old": "kept\n"])
        #expect(throws: SinkError("another plugin has it open")) { try sinks.open(SinkOptions(path: "new")) }
    }

    @Test func positionsBeginAtRevisionOne() throws {
        let positions = FeedPositions(directory: directory, clusterID: 0xAB)
        try positions.write([("a", 1)])
        #expect(try read(".positions") == "moonraft feeds 1 ab\na 1\n" && positions.read() == ["a": 1])
        try positions.write([("a", 0)])
        #expect(throws: SinkError.self) { try positions.read() }
    }
}
