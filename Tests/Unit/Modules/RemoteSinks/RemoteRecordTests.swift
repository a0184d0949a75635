// A record fits into a syslog message, and forwarded records are numbered.

import MoonraftCryptography
import MoonraftModuleKit
import MoonraftRemoteSinks
import MoonraftText
import Testing

@testable import MoonraftAuditSearch
@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools

@Suite struct RemoteRecordTests {
    private let fixture: PluginFixture

    init() throws { fixture = try PluginFixture(extensions: PluginExtensions(of: [RemoteSinksModule.self])) }

    private func lines(_ records: [AuditRecord], to sink: String = "path = 'a'", _ options: String) throws -> [String] {
        let (hooks, sinks) = try fixture.events(
            "sink.open{ \(sink) }:records{ \(options) }", ["audit": "hook.records"])
        #expect(hooks.audit(records).allSatisfy { $0 == .written })
        hooks.shutdown()
        return sinks.lines.lines
    }

    private func json(_ line: String) throws -> JSONValue { try JSONValue.parse(Array(line.drop { $0 != "{" }.utf8)) }
    private func long(_ text: String, _ count: Int) -> String { String(repeating: text, count: count) }
    private func hash(_ text: String) -> String { Hex.encode(HashFunction.sha256.hash(Array(text.utf8)).bytes) }

    /// Every field that a caller or a plugin controls is long, and consists of the character with the longest escape.
    private func oversized(_ length: Int) -> AuditRecord {
        let text = long("\u{1}", length)
        var op = PluginOp(kind: .put, key: Array(text.utf8), rangeEnd: Array(text.utf8), value: Array(text.utf8))
        op.path = long("success.0.", 30)
        var request = PluginRequest(rpc: .txn, ops: Array(repeating: op, count: 40))
        request.name = text
        let caller = PluginIdentity(user: text, roles: Array(repeating: text, count: 40), peer: text, source: .plugin)
        let decision = DecisionRecord(
            plugin: PluginLabel(id: "q", version: "1"), hook: .authz, verdict: .deny, microseconds: 1,
            detail: .init(text: text, annotations: [("a", text)]))
        return .of(request, by: caller) { record in
            record.stage = .completed
            record.isAllowed = false
            record.code = 7
            record.message = text
            record.decisions = Array(repeating: decision, count: 20)
            record.details = [("list", .array(Array(repeating: .string(text), count: 40)))]
        }
    }

    @Test(arguments: [("", 8000), (", max_message = 2048", 2048)])
    func aRecordFitsIntoASyslogMessage(option: String, limit: Int) throws {
        let found = try lines([10, 3000].map(oversized), to: "syslog = 'udp://h'" + option, "level = 'full'")
        #expect(found.allSatisfy { $0.utf8.count <= limit })
        #expect(try found.map { try json($0)["code"]?.number } == [7, 7])
    }

    @Test func anyOtherLongSyslogLineBecomesItsPrefixSizeAndHash() throws {
        let (hooks, sinks) = try fixture.events(
            "out = sink.open{ syslog = 'udp://h' }", ["on_event": #"function() out:write(('"'):rep(9000)) end"#])
        #expect(hooks.deliver([.change("put", [1])], to: 0).isTaken)
        let line = try #require(sinks.lines.lines.first)
        let substitute = try json(line)
        #expect((7900...8000).contains(line.utf8.count) && substitute["prefix"]?.string?.hasPrefix("\"\"") == true)
        #expect(substitute["size"]?.number == 9000 && substitute["hash"]?.string == hash(long("\"", 9000)))
    }

    @Test func aChangeTooLargeForSyslogLosesOnlyItsValue() throws {
        let (hooks, sinks) = try fixture.events(
            "sink.open{ syslog = 'udp://h' }:changes{}", ["on_event": "hook.changes"])
        #expect(hooks.deliver([.change("put", Array("/k".utf8), Array(long("v", 9000).utf8))], to: 0).isTaken)
        let change = try json(try #require(sinks.lines.lines.first))
        #expect(change["key"]?.string == "/k" && change["value"] == nil && change["truncated"] != nil)
    }

    @Test func numbersOfForwardedRecordsContinueAfterARestartAndShowALoss() throws {
        fixture.environment.keepsState = true
        let start = "sink.open{ url = 'http://h' }:records{}"
        let (hooks, sinks) = try fixture.events(start, ["audit": "hook.records"])
        _ = hooks.audit([.of(put("/a"))])
        sinks.lines.failure = "no room"
        _ = hooks.audit([.of(put("/lost"))])
        hooks.shutdown()
        let later = try lines([.of(put("/b"))], to: "url = 'http://h'", "")
        #expect(try (sinks.lines.lines + later).map { try json($0)["data"]?["seq"]?.number } == [1, 3])
    }
}
