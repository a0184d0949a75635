// Property: `plugin eval` can read keys and nothing else, within a budget. Method: code on a store in memory.

import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct EvaluationTests {
    private let fixture: PluginFixture
    private let store = FakeStore()

    init() throws {
        fixture = try PluginFixture()
        fixture.environment.secrets = SecretPrefixes(["/secret/"])
        for key in ["/a", "/b", "/secret/a"] { store.put(Array(key.utf8), Array("of \(key)".utf8)) }
    }

    private func run(_ source: String) throws -> LuaEvaluation {
        try LuaEvaluation(source, on: store, beside: PluginSet(environment: fixture.environment))
    }

    @Test(arguments: [
        ("1 + 1 -- a comment", "2"), ("local a = kv.get('/a') return a.value, a.version", "of /a\t1"),
        ("kv.get('/c')", "nil"),
        ("local a = 1", nil), ("", nil), ("require('string').rep('a', 2)", "aa"),
        ("kv.get('/secret/a').value, kv.range{ prefix = '/secret/' }[1].value", "nil\tnil"),
        ("kv.put, kv.delete, store, state, sink, metric, limit, jwt", "nil\tnil\tnil\tnil\tnil\tnil\tnil\tnil"),
        ("for i = 1, 3000 do kv.get('/' .. i) end return 'no limit on reads'", "no limit on reads"),
    ])
    func theSourceIsAnExpressionOrStatements(_ source: String, _ result: String?) throws {
        let evaluation = try run(source)
        #expect(evaluation.result == result && evaluation.error == nil && !evaluation.isTruncated, "\(evaluation)")
    }

    @Test func noFunctionThatItMayCallHasAnEffectOrACapabilityButReading() {
        for function in HostFunction.allCases where function.definition.phases.contains(.eval) {
            guard Set([PluginCapability.kvRead]).permits(function.definition.capability) else { continue }
            #expect(function.footprint != .sideEffect || function.definition.module == "log", "\(function)")
        }
    }

    @Test func aLongTableGetsALineForEachEntry() throws {
        #expect(
            try run("(kv.range{ key = '/a', range_end = '/c' })").result == """
                {
                  { create_revision = 2, key = "/a", lease = 0, mod_revision = 2, value = "of /a", version = 1 },
                  { create_revision = 3, key = "/b", lease = 0, mod_revision = 3, value = "of /b", version = 1 }
                }
                """)
    }

    @Test func whatItPrintsBeforeAnErrorIsKeptAndStaysOutOfTheLog() throws {
        let evaluation = try run("for i = 1, 200 do print(i) end log.warn('w', { t = { 1 } })\nerror('\\27 no')")
        #expect(evaluation.output.hasSuffix("199\n200\nw t={ 1 }\n") && fixture.log.all.isEmpty)
        #expect(evaluation.error == #"eval:2: \x1b no"#)
    }

    @Test(arguments: [
        ("while true do pcall(error) end", "budget is spent at eval:1"), ("local a = = 1", "eval:1: unexpected symbol"),
        ("local t = {} while true do t[#t + 1] = ('x'):rep(1 << 20) .. #t end", "the memory budget is spent"),
        ("lease.get(1)", "lease.get cannot be called in plugin eval"), ("\u{1B}Lua", "precompiled Lua is rejected"),
    ])
    func itEndsWithAnError(_ source: String, _ text: String) throws {
        #expect(try run(source).error?.contains(text) == true)
    }

    @Test(arguments: ["for _ = 1, 3 do print(('x'):rep(500000)) end", "('x'):rep(1 << 20) .. 'x'"])
    func theOutputIsBounded(_ source: String) throws {
        let evaluation = try run(source)
        #expect(
            evaluation.isTruncated
                && (evaluation.result ?? evaluation.output).utf8.count == LuaEvaluation.maxOutputBytes)
    }

    @Test func allReadsSeeOneRevision() throws {
        // The script reads the clock between its reads, and that is when another client writes.
        nonisolated(unsafe) let store = store
        fixture.environment.clock = PluginClock(
            now: {
                store.put(Array("/a".utf8), Array("newer".utf8))
                return 0
            }, monotonic: { 0 })
        #expect(try run("kv.get('/a').value, os.time(), kv.get('/a').value").result == "of /a\t0\tof /a")
        #expect(store.get(Array("/a".utf8))?.value == Array("newer".utf8))
    }
}
