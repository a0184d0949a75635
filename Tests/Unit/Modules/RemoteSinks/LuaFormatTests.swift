// Property: a format gets the records of docs/plugins/other-systems.md, and none of its mistakes counts as a delivery.
// Method: the format that a plugin has passed to a sink in memory is called as the sender calls it.

import Foundation
import MoonraftModuleKit
import MoonraftRemoteSinks
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks

@Suite struct LuaFormatTests {
    private let fixture: PluginFixture
    private let success = ReceiverResponse(status: 200, body: Array("fine".utf8))

    init() throws { fixture = try PluginFixture(extensions: PluginExtensions(of: [RemoteSinksModule.self])) }

    private func open(_ format: String) throws -> (format: any BatchFormat, hooks: EventHooks, sinks: SinkCapture) {
        let (hooks, sinks) = try fixture.events(
            "out = sink.open{ url = 'http://h', format = \(format) } out:changes()", ["on_event": "hook.changes"],
            manifest: #"config.token = { type = "string", secret = true, default = "hush" }"#)
        return (try #require(sinks.options.first?.batchFormat), hooks, sinks)
    }

    private func encoder(_ code: String) throws -> any BatchFormat {
        try open("{ encode = function(records) \(code) end }").format
    }

    private func verdicts(_ code: String) throws -> [RecordVerdict]? {
        try open("{ encode = error, judge = function(response, records) \(code) end }").format
            .judge(success, to: batch("1", "2"))
    }

    private func batch(_ lines: String...) -> ExportBatch {
        ExportBatch(bytes: Array((lines.joined(separator: "\n") + "\n").utf8), count: lines.count)
    }

    private func body(_ format: any BatchFormat, _ batch: ExportBatch) throws -> String {
        String(decoding: try format.encode(batch).body, as: UTF8.self)
    }

    private func field(_ name: String, of event: HookEvent) throws -> String {
        let (format, hooks, sinks) = try open("{ encode = function(records) return tostring(records[1].\(name)) end }")
        #expect(hooks.deliver([event], to: 0).isTaken)
        defer { #expect(sinks.options.count == 1, "the format's VM opens no sink") }
        return try body(format, batch(try #require(sinks.lines.lines.first)))
    }

    @Test func aKeyCannotImitateTheFieldsOfARecord() throws {
        let event = HookEvent.change("delete", Array(#"","data":\"#.utf8))
        let json = #"{"key":"\",\"data\":\\","cause":"client","reason":"txn","revision":9,"type":"delete"}"#
        #expect(try field("json", of: event) == json)
        #expect(try field("event", of: event).hasSuffix(#""data":\#(json)}"#))
        #expect(try field("time", of: event) == "1970-01-01T00:00:01.500000Z")
        #expect(try field("microseconds", of: event) == "1500000")
    }

    @Test func aChangeHasTheSameIDOnTheNextLeader() throws {
        let first = HookEvent.change("put", [0x6B])
        var again = HookEvent(type: "put", id: "9.1", revision: 9, sub: 1, time: 99, source: "c1/e3")
        again.keyValue = first.keyValue
        #expect(try field("id", of: first).count == 32)
        #expect(try field("id", of: first) == field("id", of: again))
    }

    @Test func anotherChangeAtARestoredRevisionHasAnotherID() throws {
        let events: [HookEvent] = [.change("put", [0x6B]), .change("put", [0x6B], [0x77]), .change("put", [0x6C])]
        #expect(Set(try events.map { try field("id", of: $0) }).count == 3)
    }

    @Test func linesOfTheOlderJSONFormatKeepTheirTime() throws {
        let format = try encoder("return records[1].microseconds .. records[1].json")
        let line = #"{"id":"r1","time":"2023-11-14T22:13:20.250000Z"}"#
        #expect(try body(format, batch(line)) == "1700000000250000" + line)
    }

    @Test func aLineThatEndsAnywhereIsStillARecord() throws {
        let format = try encoder("assert(json.decode(records[1].json)) return 'ok'")
        let line =
            #"{"specversion":"1.0","id":"\"","source":"s","type":"t","time":"","datacontenttype":"","data":1}"#
        for length in 0...line.count { #expect(try body(format, batch(String(line.prefix(length)))) == "ok") }
    }

    @Test func headersCanHoldTheContentTypeAndSecrets() throws {
        let format = try encoder("return 'b', { ['Content-Type'] = 'text/csv', Token = conf.token }")
        #expect(
            try format.encode(batch("1")).headers == [
                .init(name: "Content-Type", value: "text/csv"), .init(name: "Token", value: "hush"),
            ])
    }

    @Test(arguments: [
        ("error('broken')", "init.lua:3: broken"), ("while true do end", "budget is spent"),
        ("local s = 'x' while true do s = s .. s end", "memory budget"), ("return", "body as a string"),
        ("return ''", "body as a string"), ("return print", "a function cannot"),
        ("return 'b', { Host = 'h' }", "cannot be set"), (#"return 'b', { A = '\r\n' }"#, "control character"),
        ("out:write('1')", "cannot be called in a format"),
    ])
    func aFormatWorksAgainAfterAMistake(mistake: String, message: String) throws {
        let format = try encoder("if records[1].json == '1' then \(mistake) end return 'fine'")
        let text = errorText { try format.encode(batch("1")) }
        #expect(text.contains("format.encode failed: ") && text.contains(message), "\(text)")
        #expect(try body(format, batch("2")) == "fine")
    }

    @Test func aBodyHasLessThan16MiB() throws {
        let format = try encoder(
            """
            local parts, part = {}, ('x'):rep(1 << 20)
            for i = 1, tonumber(records[1].json) do parts[i] = part end
            return table.concat(parts)
            """)
        #expect(try format.encode(batch("15")).body.count == 15 << 20)
        #expect(errorText { try format.encode(batch("17")) }.contains("larger than 16 MiB"))
    }

    @Test(arguments: ["json", "jsonl", "elasticsearch", "loki", "splunk", "otlp", "fluentd"])
    func eachBundledFormatTakesTheLongestLine(name: String) throws {
        let format = try open("require('moonraft.formats.\(name)')()").format
        let start = #"{"specversion":"1.0","id":"","source":"","type":"","time":"","datacontenttype":"","data":{"a":""#
        let line = Array(start.utf8) + [UInt8](repeating: UInt8(ascii: "\\"), count: LineLimit.bytes) + "\"}}\n".utf8
        #expect(try format.encode(ExportBatch(bytes: line, count: 1)).body.count > LineLimit.bytes)
    }

    @Test func aJudgeDecidesForAllRecordsOrForEach() throws {
        #expect(try encoder("").judge(success, to: batch("1")) == nil)
        #expect(try verdicts("") == nil)
        #expect(try verdicts("return 'accepted'") == [.accepted, .accepted])
        #expect(try verdicts("return 'retry', response.body .. #records") == [.retry("fine2"), .retry("fine2")])
        #expect(
            try verdicts("return { 'retry', 'rejected' }, { [2] = 'why' }") == [
                .retry("HTTP 200: fine"), .rejected("why"),
            ])
        let longest = String(repeating: "x", count: LuaFormat.maxReasonBytes)
        #expect(try verdicts("return 'retry', ('x'):rep(1025)")?.first == .retry(longest))
    }

    @Test(arguments: [
        "error('broken')", "while true do end", "return true", "return false", "return 'ok'", "return {}",
        "return { 'accepted' }", "return { [2] = 'accepted' }", "return { 'accepted', 'accepted', 'accepted' }",
        "return nil, 'not JSON'",
    ])
    func aMistakeOfAJudgeAcceptsNothing(mistake: String) {
        #expect(errorText { try verdicts(mistake) as Any }.contains("format.judge failed"))
    }

    @Test(arguments: ["{}", "{ encode = 1 }", "{ encode = error, jugde = error }", "error", "'loki'"])
    func aPluginWithAnInvalidFormatDoesNotLoad(format: String) {
        #expect(errorText { try open(format) }.contains("encode"))
    }
}
