// Property: hooks get events, and receivers get lines, in the forms of docs/plugins/other-systems.md, and a sink that fails is
// noticed. Method: whole lines in sinks in memory, compared with text written by hand.

import Foundation
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks
@testable import MoonraftPluginTools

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

    @Test func linesThatWouldBreakTheirFormAreRejected() throws {
        let plain = """
            eq(out:write('hi'), true) eq(out:write(''), true)
            fails('newline', out.write, out, 'a\\n') fails('no options', out.write, out, 'a', { id = 'i' })
            """
        #expect(try lines("path = 'a'", plain) == ["hi", ""])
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
