// Property: a request passes only with its required record, and a line is lost neither to its size nor to its
// neighbours. Method: sinks that fail on demand, and values at the limits.

import Foundation
import MoonraftText
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct LostLineTests {
    private let fixture: PluginFixture

    init() throws { fixture = try PluginFixture() }

    /// The line that fills the batch comes from a waiting request, or from an event loop.
    @Test(arguments: [true, false])
    func aFailedEarlyFlushRejectsEveryRecordOfItsBatch(isWaiting: Bool) throws {
        try fixture.package(
            "p", manifest: "hooks = [\"init\", \"audit\"]\ncapabilities = [\"file.append\"]\n",
            lua: """
                local function init() sink.open{ path = 'a' }:records{ level = 'full', max_bytes = 4 << 20 } end
                return { init = init, audit = hook.records }
                """)
        let hooks = try EventHooks(try fixture.load("[[plugin]]\nname = \"p\"\nfailure.audit = \"closed\""))
        let path = fixture.root + "/sinks/a"
        try FileManager.default.removeItem(atPath: path)
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: false)
        hooks.tick()
        let large = AuditRecord.of(put("/a", String(repeating: "x", count: 3 << 20)))
        let receipts = (0..<(isWaiting ? 3 : 2)).map { _ in hooks.audit(large) }
        if !isWaiting {
            var lines = AuditLines()
            let bytes = [UInt8](repeating: 0x31, count: 3 << 20) + [0x0A]
            lines.parts.append(AuditLines.Part(plugin: "p", sink: "a", count: 1, bytes: bytes))
            hooks.write(lines)
        }
        // The file works again, so only the early flush has failed.
        try FileManager.default.removeItem(atPath: path)
        let flush = hooks.flushAudit()
        #expect(receipts.allSatisfy { flush.outcome($0) != .written })
        #expect(hooks.audit([.of(put("/b"))]) == [.written])
    }

    @Test func aRecordOfTheLevelNoneIsNotRejectedWithItsNeighbours() throws {
        let (hooks, sinks) = try fixture.events(
            "sink.open{ path = 'a' }:records{ rules = { { level = 'none', prefixes = { '/quiet' } } } }",
            ["audit": "hook.records"])
        let receipts = [put("/a"), get("/quiet")].map { hooks.audit(.of($0)) }
        sinks.lines.failure = "no space"
        let flush = hooks.flushAudit()
        #expect(receipts.map { flush.outcome($0) == .written } == [false, true])
    }

    @Test func aChangeFullOfControlCharactersIsNotSkipped() throws {
        let (hooks, sinks) = try fixture.events("sink.open{ path = 'a' }:changes()", ["on_event": "hook.changes"])
        let zeros = [UInt8](repeating: 0, count: 700 << 10)
        #expect(hooks.deliver([.change("put", [0x6B], zeros), .change("put", [0x6B], [0, 0, 0])], to: 0).isTaken)
        let lines = try sinks.lines.lines.map(object)
        #expect(lines.map { $0["key"] as? String } == ["k", "k"])
        #expect(lines.map { $0["value"] as? String } == [nil, "\0\0\0"])
        let isWhole = lines.first?["value_b64"] as? String == Base64.encode(zeros)
        #expect(isWhole)
    }

    /// Each of the values would fit alone.
    @Test func aRecordFullOfControlCharactersFitsIntoALine() throws {
        let (hooks, sinks) = try fixture.events(
            "sink.open{ path = 'a' }:records{ level = 'full', max_bytes = 4 << 20 }", ["audit": "hook.records"],
            manifest: "failure.audit = \"open\"")
        let zeros = [UInt8](repeating: 0, count: 400 << 10)
        let ops = [zeros, [0x76], zeros].map { PluginOp(kind: .put, key: [0x6B], value: $0) }
        let entry = AuditRecord.of(PluginRequest(rpc: .txn, ops: ops))
        #expect(hooks.audit([entry]) == [.written])
        let line = try #require(sinks.lines.lines.first)
        let written = try #require(try object(line)["ops"] as? [[String: Any]])
        #expect(written.map { $0["value"] as? String } == [nil, "v", nil])
        #expect(written.map { $0["value_b64"] as? String == Base64.encode(zeros) } == [true, false, true])
        // Event loops write the same line, so that the readers of audit files can take it.
        let encoder = AuditEncoder(hooks.set)
        for _ in 0..<2 { encoder.writeRecord(entry) }
        let isSame = encoder.finish()?.parts.first?.bytes == Array("\(line)\n\(line)\n".utf8)
        #expect(isSame)
    }

    private func object(_ line: String) throws -> [String: Any] {
        try #require(try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any])
    }

    @Test(arguments: [
        ("", "loaded"), (#"match.stages = ["decided"]"#, "loaded"), (#"mode = "off""#, "loaded"),
        (#"match = { users = [], roles = ["r"] }"#, "loaded"), (#"match.stages = ["completed"]"#, #"lacks "decided""#),
        ("match.rpcs = []", "selects no request"), ("match.users = []", "selects no request"),
        (#"mode = "warn""#, #"mode is "warn""#), (#"config.level = "none""#, #"the level "none""#),
    ])
    func aClosedAuditMustRequireSomething(binding: String, result: String) throws {
        try fixture.package(
            "p",
            manifest: """
                hooks = ["init", "audit"]
                capabilities = ["file.append"]
                config.level = { type = "string", default = "keys" }
                """,
            lua: """
                local function init(conf) sink.open{ path = 'a' }:records{ level = conf.level } end
                return { init = init, audit = hook.records }
                """)
        let text = "[[plugin]]\nname = \"p\"\n\(binding)\n"
        #expect(fixture.loadError(text + #"failure.audit = "closed""#).contains(result))
        #expect(fixture.loadError(text) == "loaded")
    }

    @Test func aRuleThatMatchesEverythingCanTurnAllRecordsOff() {
        var reads = AuditLevels.Rule(.none)
        reads.rpcs = RPCSet(.range)
        #expect(AuditLevels(.keys, [.init(.none), .init(.keys)]).recordsNothing)
        #expect(!AuditLevels(.keys, [reads]).recordsNothing)
        #expect(!AuditLevels(.none, [reads, .init(.keys)]).recordsNothing)
    }
}
