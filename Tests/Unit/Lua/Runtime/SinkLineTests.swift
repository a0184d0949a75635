// Property: hooks get events, and receivers get lines, in the forms of docs/plugins/other-systems.md, and a sink that fails is
// noticed. Method: whole lines in sinks in memory, compared with text written by hand.

import Foundation
import Testing

@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks
@testable import MoonraftPluginTools
@testable import MoonraftRemoteSinks

@Suite struct SinkLineTests {
    private let fixture: PluginFixture
    private let event = HookEvent.change("put", Array("/k".utf8))

    init() throws { fixture = try PluginFixture() }

    private func lines(_ options: String, _ body: String) throws -> [String] {
        let (hooks, sinks) = try fixture.events(
            "out = sink.open{ \(options) }", ["on_event": "function(batch) \(body) end"])
        let outcome = hooks.deliver([event], to: 0)
        #expect(outcome.isTaken, "\(outcome)")
        return sinks.lines.lines
    }

    @Test func hooksSeeEveryFieldOfAnEvent() throws {
        let (hooks, sinks) = try fixture.events(
            "out = sink.open{ path = 'a' }",
            ["on_event": "function(batch) for _, e in ipairs(batch) do out:write(json.encode(e)) end end"])
        #expect(hooks.deliver([event, .change("delete", Array("/k".utf8))], to: 0).isTaken)
        #expect(
            sinks.lines.lines == [
                #"{"cause":"client","create_revision":4,"id":"9.1","key":"/k","lease":7,"mod_revision":9,"#
                    + #""reason":"txn","revision":9,"source":"c1/d2","sub":1,"time":1.5,"type":"put","value":"v","version":3}"#,
                #"{"cause":"client","id":"9.1","key":"/k","mod_revision":9,"reason":"txn","revision":9,"#
                    + #""source":"c1/d2","sub":1,"time":1.5,"type":"delete"}"#,
            ])
    }

    @Test func aLineBecomesACloudEvent() throws {
        let found = try lines(
            "url = 'http://h'",
            """
            out:write('hi')
            out:write('[1]', { id = 'i', type = 't', source = 's', subject = 'u', time = 1.5 })
            out:write('2', { id = 'i', subject = '', time = 2 })
            fails('unknown or has a wrong value', out.write, out, '1', { id = 1 })
            fails('unknown or has a wrong value', out.write, out, '1', { time = 1e11 })
            fails('unknown or has a wrong value', out.write, out, '1', { time = math.mininteger })
            """)
        #expect(
            found == [
                #"{"specversion":"1.0","id":"8f434346648f6b96df89dda901c5176b","source":"moonraft/p","#
                    + #""type":"moonraft.line","time":"2023-11-14T22:13:20.000000Z","datacontenttype":"text/plain","#
                    + #""data":"hi"}"#,
                #"{"specversion":"1.0","id":"i","source":"s","type":"t","subject":"u","#
                    + #""time":"1970-01-01T00:00:01.500000Z","datacontenttype":"application/json","data":[1]}"#,
                #"{"specversion":"1.0","id":"i","source":"moonraft/p","type":"moonraft.line","#
                    + #""time":"1970-01-01T00:00:02.000000Z","datacontenttype":"application/json","data":2}"#,
            ])
    }

    @Test func theEventOfARecordHasItsIdStageAndTime() throws {
        let (hooks, sinks) = try fixture.events(
            "sink.open{ url = 'http://h', source = 'mine' }:records{}", ["audit": "hook.records"],
            manifest: "failure.audit = \"open\"")
        // Event loops only write lines for files.
        #expect(AuditEncoder(hooks.set).othersUse(.of(put("/a")) { _ in }))
        #expect(hooks.audit([.of(put("/a")) { $0.stage = .completed }]) == [.written])
        let start =
            #"{"specversion":"1.0","id":"r1/completed","source":"mine","type":"moonraft.audit","#
            + #""time":"2023-11-14T22:13:20.250000Z","datacontenttype":"application/json","data":{"id":"r1","#
        #expect(sinks.lines.lines.map { String($0.prefix(start.count)) } == [start])
    }

    @Test func linesThatWouldBreakTheirFormAreRejected() throws {
        let plain = """
            eq(out:write('hi'), true) eq(out:write(''), true)
            fails('newline', out.write, out, 'a\\n') fails('no options', out.write, out, 'a', { id = 'i' })
            """
        #expect(try lines("path = 'a'", plain) == ["hi", ""])
    }

    @Test func aMessageToALocalSocketHasTheHeaderOfTheCLibrary() throws {
        let line = try #require(try lines("syslog = '/a'", "out:write('a b')").first)
        // The day and the hour depend on the time zone.
        #expect(line.hasPrefix("<134>Nov 1") && line.dropFirst(17) == ":20 moonraft[\(getpid())]: a b")
    }

    @Test func aSyslogMessageHasTheHeaderOfRFC5424() throws {
        func withoutHost(_ line: String) -> String {
            line.split(separator: " ").enumerated().filter { $0.offset != 2 }.map { String($0.element) }
                .joined(separator: " ")
        }
        let time = "2023-11-14T22:13:20.000000Z"
        let standard = try lines("syslog = 'udp://h'", "out:write('a b') out:write('c', { severity = 'emerg' })")
        #expect(
            standard.map(withoutHost) == [
                "<134>1 \(time) moonraft \(getpid()) p - a b", "<128>1 \(time) moonraft \(getpid()) p - c",
            ])
        let own = try lines(
            "syslog = 'udp://h', facility = 'authpriv', severity = 'warning', program = 'a b' .. ('c'):rep(50)",
            "out:write('x')")
        #expect(own.map(withoutHost) == ["<84>1 \(time) a_b\(String(repeating: "c", count: 45)) \(getpid()) p - x"])
        let facilities = ["kern", "user", "daemon", "auth", "cron", "audit", "local7"]
        #expect(facilities.map { SyslogFormat.facilities.firstIndex(of: $0) } == [0, 1, 3, 4, 9, 13, 23])
        #expect(LineAttributes.severities == ["emerg", "alert", "crit", "err", "warning", "notice", "info", "debug"])
    }

    @Test func theNodeDescribesChangesAndGapsOnly() throws {
        fixture.environment.secrets = SecretPrefixes(["/s"])
        let (hooks, sinks) = try fixture.events("sink.open{ path = 'a' }:changes()", ["on_event": "hook.changes"])
        var gap = HookEvent(type: "gap", id: "8.0", revision: 8, sub: 0, time: 1, source: "c1/d2")
        gap.fields = [("from", .integer(5)), ("to", .integer(6)), ("reason", .text("compacted"))]
        let other = HookEvent(type: "compact", id: "1.2", revision: 3, sub: 0, time: 1, source: "c1/d2")
        let batch: [HookEvent] = [
            event, other, .change("delete", Array("/k".utf8)), .change("put", [0xFF], [0xFE]),
            .change("put", Array("/s1".utf8)), gap,
        ]
        #expect(hooks.deliver(batch, to: 0).isTaken)
        let middle = #""lease":"0000000000000007","cause":"client","reason":"txn","revision":9,"type":"put""#
        #expect(
            sinks.lines.lines == [
                #"{"create_revision":4,"key":"/k",\#(middle),"value":"v","version":3}"#,
                #"{"key":"/k","cause":"client","reason":"txn","revision":9,"type":"delete"}"#,
                #"{"create_revision":4,"key_b64":"/w==",\#(middle),"value_b64":"/g==","version":3}"#,
                #"{"create_revision":4,"key":"/s1",\#(middle),"version":3}"#,
                #"{"from":5,"reason":"compacted","revision":8,"to":6,"type":"gap"}"#,
            ])
        #expect(hooks.set.plugins.first?.shared.hookStatistics.map(\.calls).reduce(0, +) == 1)
        sinks.lines.failure = "no space"
        #expect(hooks.deliver([event], to: 0) == .rejected("no space"))
    }

    @Test func allMembersSendTheSameEventAboutAChange() throws {
        let (hooks, sinks) = try fixture.events(
            "sink.open{ url = 'http://h' }:changes{ values = false }", ["on_event": "hook.changes"])
        #expect(hooks.deliver([event], to: 0).isTaken)
        #expect(
            sinks.lines.lines == [
                #"{"specversion":"1.0","id":"9.1","source":"moonraft/c1","type":"moonraft.put","subject":"/k","#
                    + #""time":"1970-01-01T00:00:01.500000Z","datacontenttype":"application/json","data":"#
                    + #"{"create_revision":4,"key":"/k","lease":"0000000000000007","cause":"client","reason":"txn","revision":9,"type":"put","#
                    + #""version":3}}"#
            ])
        #expect(hooks.deliveries(0).map(\.name) == ["out"])
    }

    @Test func aSinkIsUnhealthyFromAFailedLineToTheNextGoodOne() throws {
        let (hooks, sinks) = try fixture.events(
            "out = sink.open{ path = 'a' }",
            [
                "on_event": "function() return out:write('x') end",
                "health": "function() return out:problem() == nil, out:problem() end",
            ])
        var texts = hooks.health().map(\.text)
        for failure in ["no space", "no space", nil] {
            sinks.lines.failure = failure
            let outcome = hooks.deliver([event], to: 0)
            #expect(failure.map { outcome == .rejected($0) } ?? outcome.isTaken)
            texts += hooks.health().map(\.text)
        }
        #expect(texts == ["", "no space", "no space", ""])
        #expect(hooks.set.plugins.first?.shared.sinkErrors == 2)
        #expect(fixture.logged("plugin is not healthy") == ["warn reason=no space"])
        #expect(fixture.logged("plugin is healthy again") == ["info"])
    }

    @Test func aBatchThatCannotBeFlushedIsNotTaken() throws {
        let (hooks, sinks) = try fixture.events(
            "out = sink.open{ path = 'a' }",
            ["on_event": "function() out:write('x') end", "audit": "function() out:write('y') end"])
        let receipt = hooks.audit(.of(put("/a")))
        sinks.lines.failure = "no space"
        #expect(
            hooks.flushAudit().outcome(receipt) == .failed(.auditFailure(of: "p", "the audit record cannot be written"))
        )
        #expect(fixture.logged("audit sink failed") == ["error error=no space"])
        sinks.lines.failure = nil
        _ = hooks.audit(.of(put("/a")))
        sinks.lines.failure = "no space"
        #expect(hooks.deliver([event], to: 0) == .rejected("no space"))
        #expect(hooks.set.plugins.first?.shared.sinkErrors == 3)
    }

    @Test func everySinkIsSyncedTickedAndClosed() throws {
        let (hooks, sinks) = try fixture.events(
            "sink.open{ path = 'a' } sink.open{ path = 'b' }", ["on_event": "function() end"])
        #expect(hooks.makeDurable(0) == nil)
        hooks.tick()
        #expect(sinks.calls == ["sync", "sync", "tick", "tick"])
        sinks.lines.failure = "no disk"
        #expect(hooks.makeDurable(0) == "no disk")
        hooks.tick()
        #expect(fixture.logged("sink failed") == ["error error=no disk", "error error=no disk"])
        #expect(hooks.set.plugins.first?.shared.sinkErrors == 2)
        hooks.shutdown()
        #expect(sinks.calls.suffix(3) == ["tick", "close", "close"])
    }

    @Test func theLoadOfABatchIsItsShareOfTheBudget() throws {
        let (hooks, _) = try fixture.events(
            "", ["on_event": "function() for i = 1, 3000 do end end"], binding: "budget.instructions = 1000")
        guard case .taken(let load) = hooks.deliver([event], to: 0) else { return _ = Issue.record("not taken") }
        // Three fifths of the instructions. On a busy machine the share of the time can be larger.
        let time = Double(hooks.lastStatistics(0).nanoseconds) / 1e9
        #expect(load >= 0.55 && load <= max(0.65, time))
    }

    @Test func stateIsSavedEverySecondAndAtTheEnd() throws {
        fixture.environment.keepsState = true
        let (hooks, _) = try fixture.events(
            "", ["on_event": "function() state.incr('n') end"], capabilities: "\"state\"")
        for (count, save) in [(1, hooks.tick), (2, hooks.shutdown)] {
            #expect(hooks.deliver([event], to: 0).isTaken)
            save()
            let text = try String(contentsOfFile: fixture.root + "/sinks/.state-p", encoding: .utf8)
            #expect(text == "moonraft state 1\nbg== integer \(count)\n")
        }
    }
}
