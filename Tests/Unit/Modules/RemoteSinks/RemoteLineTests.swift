// Receivers get lines in the forms of docs/plugins/other-systems.md.

import Foundation
import MoonraftModuleKit
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks
@testable import MoonraftPluginTools
@testable import MoonraftRemoteSinks

@Suite struct RemoteLineTests {
    private let fixture: PluginFixture
    private let event = HookEvent.change("put", Array("/k".utf8))

    init() throws { fixture = try PluginFixture(extensions: PluginExtensions(of: [RemoteSinksModule.self])) }

    private func lines(_ options: String, _ body: String) throws -> [String] {
        let (hooks, sinks) = try fixture.events(
            "out = sink.open{ \(options) }", ["on_event": "function(batch) \(body) end"])
        let outcome = hooks.deliver([event], to: 0)
        #expect(outcome.isTaken, "\(outcome)")
        return sinks.lines.lines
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
}
