// Property: people see of a record what it says, and a query finds exactly the records that it describes. Method:
// records and reports written by hand.

import Foundation
import MoonraftAuditSearch
import MoonraftAuditView
import MoonraftText
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools

@Suite struct AuditViewTests {
    private func record(_ fields: String, id: String = "r", stage: String = "completed", second: Int = 1) -> String {
        #"{"id":"\#(id)","stage":"\#(stage)","time":"2026-01-31T10:00:0\#(second).123456Z",\#(fields)}"#
    }

    private func rows(_ records: [String]) -> [AuditView.Row] { AuditView.rows(records.map { Array($0.utf8) }) }

    @Test func aLineNamesOutcomeCallerAndCall() {
        let three = #"{"kind":"compare","key":""},{"kind":"range","key_hash":"ab"},{"kind":"put","key_b64":"/w=="}"#
        let listed = #"txn compare "", range hash:ab, put base64:/w=="#
        let cases: [(String, String)] = [
            (
                #""user":"u","peer":"h:1","rpc":"put","ops":[{"kind":"put","key":"/a","value_size":1}],"code":0"#,
                "done     u@h:1  put /a (1 byte)"
            ),
            (
                #""rpc":"range","ops":[{"kind":"range","key":"a","range_end":"c"}],"code":14,"message":"away""#,
                "failed   -  range [a, c)  away"
            ),
            (
                #""rpc":"range","ops":[{"kind":"range","key":"/d/","range_end":"/d0"}],"code":0"#,
                "done     -  range prefix /d/"
            ),
            (
                #""rpc":"range","ops":[{"kind":"range","key":"a","range_end":"\u0000"}],"code":0"#,
                "done     -  range from a"
            ),
            (
                #""rpc":"range","ops":[{"kind":"range","key":"\u0000","range_end":"\u0000"}],"code":0"#,
                "done     -  range all keys"
            ),
            (
                #""rpc":"lease_grant","lease":"00000000000000ff","allowed":false,"code":7"#,
                "refused  -  lease_grant lease 00000000000000ff"
            ),
            (
                #""rpc":"lease_revoke","lease":"00ff","deleted":2,"code":0"#,
                "done     -  lease_revoke lease 00ff (2 deleted)"
            ),
            (#""rpc":"user_add","name":"a\tb","code":0"#, #"done     -  user_add "a\tb""#),
            (#""rpc":"txn","ops":[\#(three)],"code":0"#, "done     -  \(listed)"),
            (#""rpc":"txn","ops":[\#(three),{}],"code":0"#, "done     -  \(listed) and 1 more"),
        ]
        for (fields, expected) in cases {
            #expect(rows([record(fields)]).map(AuditView.line) == ["2026-01-31 10:00:01.123Z  \(expected)  [id r]"])
        }
    }

    @Test func requestsAreSortedByTimeAndShownWithTheirResult() {
        let fields = #""rpc":"put","code":0"#
        let found = rows([
            record(fields, id: "a", second: 3), record(fields, id: "a", stage: "decided", second: 1),
            record(fields, id: "c", stage: "decided", second: 2), record(fields, id: "b", second: 2),
        ])
        #expect(found.map(\.id) == ["c", "b", "a"])
        #expect(found.map { AuditView.line($0).contains("allowed") } == [true, false, false])
    }

    @Test func detailsHaveEverythingAboutARequest() {
        let fields = [
            #""member":"d2","user":"u","roles":["a","b"],"rpc":"txn","allowed":false,"code":8,"message":"full""#,
            #""ops":[{"kind":"put","path":"success.0","key":"/a","value_size":2,"value":"xy"}],"revision":9"#,
            #""plugins":[{"id":"q","hook":"authz","verdict":"deny","text":"no"}],"us":{"hooks":1,"total":1500}"#,
        ]
        let expected = """
            id        r
            time      2026-01-31T10:00:01.123456Z
            member    d2
            user      u (a, b)
            call      txn
                      success.0: put /a (2 bytes) = xy
            result    refused, ResourceExhausted: full
            plugin    q  authz  deny  no
            revision  9
            took      1.5 ms

            """
        #expect(rows([record(fields.joined(separator: ","))]).map(AuditView.details) == [expected])
        let codes = [
            3: "InvalidArgument", 7: "PermissionDenied", 9: "FailedPrecondition", 14: "Unavailable", 17: "code 17",
        ]
        for (code, name) in codes {
            #expect(rows([record("\"code\":\(code)")]).map(AuditView.details).joined().contains("failed, \(name)\n"))
        }
    }

    @Test func eachUnitOfAnAgeHasItsLength() {
        let times = [
            "1s": "01-31T23:59:59", "2m": "01-31T23:58:00", "3h": "01-31T21:00:00", "4d": "01-28T00:00:00",
            "1w1d": "01-24T00:00:00", "10:30:15": "02-01T10:30:15", "1970-01-05 10:30": "01-05T10:30:00",
        ]
        for (text, time) in times { #expect(PastTime.parse(text, now: 31 * 86_400) == "1970-\(time).000000Z") }
        for text in ["", "5", "h", "1h5", "1y"] { #expect(PastTime.parse(text, now: 0) == nil, "\(text)") }
    }

    @Test func everyConditionHoldsAtItsEdge() throws {
        func decision(_ plugin: String, _ verdict: String) -> String {
            #""rpc":"put","plugins":[{"id":"x","verdict":"deny"},{"id":"\#(plugin)","verdict":"\#(verdict)"}]"#
        }
        let records = [
            record(decision("q", "error"), id: "m/1", second: 1),
            record(decision("q", "would_deny"), id: "11", second: 2),
            record(decision("q", "changed"), id: "1", second: 3), record(decision("qq", "deny"), id: "4", second: 4),
            record(#""rpc":"txn","ops":[{"key":"/z"},{"key_b64":"L3Av/w=="}],"message":"plugin q: no""#, id: "5"),
            record(#""user":"u","rpc":"range","ops":[{"key":"/","range_end_b64":"/w=="}],"allowed":false"#, id: "6"),
            record(#""user":"u","rpc":"put","ops":[{"key":"/","range_end":"/p/"}],"allowed":true"#, id: "7"),
        ]
        let fixture = try PluginFixture()
        try fixture.write("x", records.map { $0 + "\n" }.joined())
        func found(_ change: (inout AuditQuery) -> Void) throws -> [String] {
            var query = AuditQuery()
            change(&query)
            var lines: [[UInt8]] = []
            try AuditSearch(query).search([fixture.root + "/x"]) { lines.append(Array($0)) }
            return AuditView.rows(lines).map(\.id).sorted()
        }
        #expect(try found { $0.id = "1" } == ["1", "m/1"])
        #expect(try found { $0.plugin = "q" } == ["11", "5", "m/1"])
        #expect(try found { $0.prefix = Array("/p/".utf8) } == ["5", "6"])
        #expect(
            try found {
                $0.user = "u"
                $0.isRejected = true
            } == ["6"])
        #expect(
            try found {
                $0.user = "u"
                $0.rpc = "put"
            } == ["7"])
        #expect(
            try found {
                $0.id = "5"
                $0.user = "u"
            } == [])
        let since = "2026-01-31T10:00:02.123456Z"
        let until = "2026-01-31T10:00:04.123456Z"
        #expect(
            try found {
                $0.since = since
                $0.until = until
            } == ["1", "11"])
        // A file that was rotated in the second in which the query begins can still have wanted records.
        try FileManager.default.moveItem(
            atPath: fixture.root + "/x", toPath: fixture.root + "/x.20260131T100004.500000Z")
        #expect(try found { $0.since = until } == ["4"])
    }

    @Test(arguments: 0...7)
    func theNewestLinesAreCutOnlyAboveTheirNumber(_ count: Int) {
        var newest = NewestLines(3)
        let lines = (0..<count).map { [UInt8($0)] }
        for line in lines { line.withUnsafeBytes { newest.add($0) } }
        let kept = newest.finish()
        #expect(kept == Array(lines.suffix(3)) && newest.isCut == (count > 3))
    }

    @Test func theTailSaysWhenItLeavesLinesOut() throws {
        let fixture = try PluginFixture()
        func line(_ bytes: Int) -> String {
            record("\"a\":\"\(String(repeating: "a", count: bytes - record("\"a\":\"\"").count))\"") + "\n"
        }
        var text = ""
        var tail = AuditTail(directory: fixture.root)
        let steps: [(added: String, lengths: [Int], isCut: Bool)] = [
            (line(16_384), [16_384], false), (line(16_385) + line(100), [100], true),
            (String(repeating: line(16_383), count: 4), [16_383, 16_383, 16_383, 16_383], false),
            (String(repeating: line(16_000), count: 5), [16_000, 16_000, 16_000, 16_000], true), ("", [], false),
        ]
        for step in steps {
            text += step.added
            try fixture.write("x", text)
            let found = tail.read()
            #expect(found.lines.map(\.utf8.count) == step.lengths && found.isCut == step.isCut)
        }
    }
}
