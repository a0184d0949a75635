// Each rule between settings at its limit, and every spelling of a value.
import Foundation
import Logging
import MoonraftBase
import Testing

@testable import MoonraftLogging
@testable import MoonraftSettings
@testable import MoonraftText

@Suite struct SettingBoundTests {
    @Test func everyUnitAndEveryTruthValueIsRead() throws {
        let durations = try ["1ns", "1us", "1µs", "1μs", "1ms", "1s", "1m", "1h"].map {
            try SettingText.duration($0).wholeNanoseconds
        }
        #expect(durations == [1, 1000, 1000, 1000, 1_000_000, 1_000_000_000, 60_000_000_000, 3_600_000_000_000])
        #expect(
            try ["1B", "1KB", "1MB", "1GB", "1TB"].map(SettingText.size) == [
                1, 1000, 1_000_000, 1_000_000_000, 1_000_000_000_000,
            ])
        #expect(try ["1KiB", "1MiB", "1GiB", "1TiB"].map(SettingText.size) == [10, 20, 30, 40].map { 1 << $0 })
        for text in ["1", "t", "T", "true", "TRUE", "True"] { #expect(try SettingText.boolean(text)) }
        for text in ["0", "f", "F", "false", "FALSE", "False"] { #expect(try !SettingText.boolean(text)) }
        for text in ["yes", "tRUE", ""] { #expect(throws: SettingText.Problem.self) { try SettingText.boolean(text) } }
    }

    @Test func warningsBeginJustAboveWhatIsRecommended() throws {
        func count(_ flag: String) throws -> Int { try load(nil, [flag]).warnings.count }
        #expect(try [10 << 20, 10 << 20 + 1].map { try count("--max-request-bytes=\($0)") } == [0, 1])
        #expect(
            try ["1s", "999ms", "1000000", "1000001"].map { try count("--auto-compaction-retention=\($0)") } == [
                0, 1, 0, 1,
            ])
    }

    @Test func rulesBetweenSettingsHaveExactLimits() {
        let crowd = (0..<64).map { "m\($0)=http://h:\($0 + 1)" }.joined(separator: ",")
        let cases: [([String], String)] = [
            (["--max-request-bytes=1MiB", "--storage.wal-segment-size=1088KiB"], "no error"),
            (["--max-request-bytes=1048577", "--storage.wal-segment-size=1088KiB"], "must be 64KiB more than"),
            (["--auto-compaction-retention=1", "--auto-compaction-mode=revision"], "no error"),
            (["--name=m0", "--initial-advertise-peer-urls=http://h:1", "--initial-cluster=\(crowd)"], "no error"),
            (["--listen-client-urls=unix:///" + String(repeating: "x", count: 106)], "no error"),
            (["--listen-client-urls=http://localhost:0", "--listen-peer-urls=http://localhost:0"], "no error"),
        ]
        for (arguments, expected) in cases { #expect(failure(nil, arguments).contains(expected), "\(arguments)") }
    }

    @Test func whatCannotWorkIsRejectedAtItsFlag() {
        let cases: [[String]] = [
            ["--name=a,b"], ["--name=a=b"], ["--name=a b"], ["--plugins.folder="], ["--listen-peer-urls="],
            ["--listen-metrics-urls=http://localhost:2380"],
            ["--listen-client-http-urls=http://localhost:2379"], ["--listen-metrics-urls=http://example.org:1"],
            ["--initial-advertise-peer-urls=http://:1"], ["--initial-advertise-peer-urls=unix:///x"],
            ["--peer-client-cert-file=/c"], ["--initial-cluster=default"],
        ]
        for arguments in cases {
            let flag = arguments.first?.prefix { $0 != "=" } ?? ""
            #expect(failure(nil, arguments).hasPrefix("\(flag): "), "\(arguments)")
        }
        #expect(failure("[log]\noutputs = [\"\"]").contains("expected default, stderr, stdout or a path"))
        #expect(failure("[member]\ndata-dir = \"a\\u0000\"").contains("U+0000"))
    }

    @Test func whatIsNotGivenFollowsWhatIs() throws {
        let loaded = try load(
            nil,
            [
                "--listen-peer-urls=https://10.0.0.1:0", "--peer-auto-tls", "--auto-compaction-retention=0s",
                "--snapshot-count=0",
            ])
        #expect(loaded.configuration.peers.advertise.map(\.description) == ["https://10.0.0.1:2380"])
        #expect(loaded.configuration.automaticCompaction == .off && loaded.configuration.raft.snapshotCount == 10_000)
        #expect(try load(nil, ["--backend-batch-interval=0s"]).configuration.storage == NodeConfiguration().storage)
    }

    @Test func formerNamesOfFlagsSetWhatThePresentOnesSet() {
        let names = [
            "compaction-batch-limit", "compaction-sleep-interval", "max-learners", "peer-skip-client-san-verification",
            "snapshot-catchup-entries", "warning-apply-duration", "warning-unary-request-duration",
            "watch-progress-notify-interval",
        ]
        for name in names { #expect(SettingTable.core.byFlag["experimental-" + name]?.flagName == name) }
        #expect(SettingTable.core.byFlag["log-output"]?.flagName == "log-outputs")
    }

    @Test func flagsEndAtTwoDashesAndTheLastOfSeveralWins() throws {
        #expect(try load(nil, ["--name=a", "--name", "b", "--"]).configuration.member.name == "b")
        #expect(failure(nil, ["--", "--name=a"]) == "\"--name=a\" is not a valid flag")
        #expect(try CommandLineFlags(["x", "--name", "y", "-"], takesOperands: true).operands == ["x", "-"])
        let forced = try [[], ["--force-new-cluster"], ["--force-new-cluster=false"]].map {
            try load(nil, $0).configuration.cluster.forcesNewCluster
        }
        #expect(forced == [false, true, false])
    }

    @Test func keysInTheSectionsOfEtcdsFileBecomeTheirFlags() throws {
        let text = """
            ---
            client-transport-security:
              allowed-hostname: [a, "b"]
              cert-file: /c#1 # the first sign is part of the name
            peer-transport-security:
              allowed-cn:
                - x
                - y
              key-file: ~
            socket-options:
              reuse-port: null
            name: n
            """
        let entries = try EtcdConfigurationFile.parse(text: text, file: "e").map { "\($0.flag)=\($0.text)" }
        #expect(
            entries == [
                "client-cert-allowed-hostname=a,b", "cert-file=/c#1", "peer-cert-allowed-cn=x,y", "peer-key-file=",
                "socket-reuse-port=", "name=n",
            ])
    }

    // MARK: The log

    @Test func eachLevelWritesItselfAndThoseAboveAndFilesArePrivateAndKept() throws {
        let path = FileManager.default.temporaryDirectory.appending(path: "moonraft-log-\(UUID())").path
        defer { try? FileManager.default.removeItem(atPath: path) }
        for level in LogLevel.allCases {
            let output = try LogOutput(outputs: [path])
            let logger = Logger(label: "node") {
                StructuredLogHandler(label: $0, level: level, format: .console, output: output)
            }
            for written in [Logger.Level.debug, .info, .warning, .error, .critical] { logger.log(level: written, "m") }
        }
        let levels = try String(contentsOfFile: path, encoding: .utf8).split(separator: "\n").map {
            String($0.dropFirst("level=".count).prefix { $0 != " " })
        }
        let all = ["debug", "info", "warn", "error", "fatal"]
        #expect(levels == [0, 1, 2, 3, 4, 4].flatMap { all.dropFirst($0) })
        #expect(try FileManager.default.attributesOfItem(atPath: path)[.posixPermissions] as? Int == 0o600)
    }

    @Test func aLineIsCutOnlyAboveItsLimitAndQuotesWhatCouldMislead() {
        func line(_ value: String, limit: Int = 100) -> String {
            var line = LogLine(isJSON: false)
            line.field("k", value)
            return String(decoding: line.finish(limit: limit), as: UTF8.self)
        }
        #expect(line("12345", limit: 8) == "k=12345\n" && line("12345", limit: 7).contains("record too long"))
        for value in ["a\"", "a\\", "a\u{7F}", "a\t"] { #expect(line(value).hasPrefix("k=\"a"), "\(value)") }
        #expect(line("!é~") == "k=!é~\n")
    }
}
