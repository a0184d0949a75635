// Property: the checks of a plugin's tests fail when they should, and what a test describes is what the plugin gets.
// Method: test files for small plugins.

import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools

@Suite struct TestLibraryTests {
    private func run(_ manifest: String, _ lua: String, tests: [String]) throws -> [String] {
        let fixture = try PluginFixture()
        let file = tests.enumerated().map { "test('\($0.offset)', function(t) \($0.element) end)" }
        try fixture.package(
            "p", manifest: "budget.time = \"1s\"\n" + manifest, lua: lua,
            files: ["tests/a_test.lua": file.joined(separator: "\n")])
        return try PluginTestRunner.run(path: fixture.root + "/plugins/p").cases.map { $0.failure ?? "" }
    }

    @Test func eachCheckCanFail() throws {
        let wrong = [
            "t.equal({ a = 1 }, {})", "t.equal({}, { a = 1 })", "t.equal(1, '1')", "t.truthy(false)", "t.falsy(0)",
            "t.contains('abc', 'a.c')", "t.contains(nil, '')", "t.matches('abc', '^b')", "t.raises(function() end)",
            "t.raises(function() error('a', 0) end, 'b')", "t.fail()", "t.allowed{ verdict = 'deny' }",
            "t.allowed{ verdict = 'allow', error = 'x' }", "t.denied{ verdict = 'allow' }",
            "t.denied{ verdict = 'deny', error = 'x' }", "t.denied({ verdict = 'deny', code = 'a' }, 'b')",
            "t.denied({ verdict = 'deny', text = 'a' }, nil, 'b')", "t.plugin{ confg = {} }",
            "t.plugin{}:authz{ rpc = 'put', kee = 'a' }",
        ]
        let failures = try run("hooks = [\"authz\"]", "return { authz = function() end }", tests: wrong)
        #expect(failures.count == wrong.count)
        #expect(zip(wrong, failures).filter { $0.1.isEmpty }.map(\.0) == [])
    }

    @Test(arguments: [
        ("now = '2026-01-05T03:00:00Z'", "now must be seconds"), ("now = 0/0", "now must be seconds"),
        ("now = time.parse('2026-01-05 03:00')", "is not a time"), ("kv = 'a'", "kv must be a table"),
        ("leases = 7", "leases must be a table"),
    ])
    func aWrongOptionFailsTheTestInsteadOfUsingTheDefault(option: String, message: String) throws {
        let lua = "return { authz = function() end }"
        let failures = try run("hooks = [\"authz\"]", lua, tests: ["t.plugin{ \(option) }"])
        #expect(failures.first?.contains(message) == true, "\(failures)")
    }

    @Test func aSlowCallDoesNotChangeTheLogLinesThatATestSees() throws {
        let failures = try run(
            "hooks = [\"authz\"]\nbudget.instructions = 10000000",
            "return { authz = function() for i = 1, 5000000 do end end }",
            tests: ["local p = t.plugin{}; t.allowed(p:authz{ rpc = 'put', key = 'a' }); t.equal(p:logs(), {})"])
        #expect(failures == [""])
    }

    @Test func recordsAndEventsArriveAsTheTestWroteThem() throws {
        let lua = """
            local out
            return { init = function() out = sink.open{ path = 'a' } end,
              audit = function(rec) return out:write(rec:json{ level = 'full' }) end,
              on_event = function(batch) return out:write(json.encode(batch[1])) end }
            """
        let record = """
            local p = t.plugin{}
            t.truthy(p:audit{ rpc = 'txn', id = 'i', stage = 'completed', time = 1.5, code = 3, message = 'm',
              user = 'u', roles = { 'r' }, result_revision = 4, term = 5, index = 6, hooks_us = 7, raft_us = 8,
              total_us = 9, ops = {
                { kind = 'range', path = 's', key = 'a', range_end = 'b', limit = 1, revision = 2, keys_only = true },
                { kind = 'compare', key = 'a', target = 'mod', result = '<', number = 3 },
                { kind = 'delete_range', key = 'a', prev_kv = true } } }.ok)
            local r = json.decode(p:sink('a')[1])
            t.equal({ r.id, r.stage, r.time, r.code, r.message, r.allowed, r.user, r.roles,
              r.revision, r.term, r.index },
              { 'i', 'completed', '1970-01-01T00:00:01.500000Z', 3, 'm', false, 'u', { 'r' }, 4, 5, 6 })
            t.equal(r.us, { hooks = 7, raft = 8, total = 9 })
            t.equal(r.ops, {
              { kind = 'range', path = 's', key = 'a', range_end = 'b', limit = 1, revision = 2, keys_only = true },
              { kind = 'compare', key = 'a', target = 'mod', result = '<', number = 3 },
              { kind = 'delete_range', key = 'a', prev_kv = true } })
            """
        let event = """
            local p = t.plugin{}
            local e = { type = 'put', id = 'i', revision = 9, sub = 1, time = 1.5, source = 's', key = 'k', value = 'v',
              create_revision = 2, mod_revision = 3, version = 4, lease = 5, reason = 'txn', cause = 'client' }
            t.truthy(p:on_event{ e }.ok)
            t.equal(json.decode(p:sink('a')[1]), e)
            p:fail_sink('a', 'no space')
            t.equal(p:on_event{ e }, { ok = false, error = 'no space' })
            """
        let manifest = "hooks = [\"init\", \"audit\", \"on_event\"]\ncapabilities = [\"file.append\"]"
        #expect(try run(manifest, lua, tests: [record, event]) == ["", ""])
    }

    @Test func theSimulatedWorldFollowsTheTest() throws {
        let lua = """
            return { admit_mutate = function(req)
              local pair, found = kv.get('/k'), lease.get(7)
              req:annotate('seen', ('%d %s %d %d'):format(time.now(), pair and pair.value .. pair.lease,
                found.ttl, found.remaining))
              metric.h:observe(2.5)
              req:op(1):set_value('new')
            end }
            """
        let test = """
            local p = t.plugin{ now = 100, kv = { ['/k'] = 'a' }, leases = { [7] = { ttl = 60, remaining = 15 } },
              match = { prefixes = { '/in' } } }
            local function ask() return p:admit_mutate{ rpc = 'put', key = '/in', lease = 7 } end
            local d = ask()
            t.equal({ d.ran, d.changed, d.request.value, d.request.lease, d.annotations.seen },
              { true, true, 'new', 7, '100 a0 60 15' })
            p:advance(10) p:kv_put('/k', 'b', 7)
            t.equal(ask().annotations.seen, '110 b7 60 5')
            p:kv_delete('/k')
            t.equal(ask().annotations.seen, '110 nil 60 5')
            t.equal({ p:metric('h') }, { 3, 7.5 })
            d = p:admit_mutate{ rpc = 'put', key = '/out' }
            t.equal({ d.ran, d.changed }, { false, false })
            """
        let manifest = """
            hooks = ["admit_mutate"]
            capabilities = ["kv.read", "metrics"]
            metrics.h.type = "histogram"
            """
        #expect(try run(manifest, lua, tests: [test]) == [""])
    }

    @Test func aTrialNamesEachChangeButNoValue() {
        let old = PluginOp(kind: .put, key: [0x61], rangeEnd: [0x62], value: [1])
        var new = PluginOp(kind: .put, key: [0x63], rangeEnd: [0x64], value: [1, 2])
        new.lease = 1
        new.limit = 5
        let expected =
            #"key "a" becomes "c", range end "b" becomes "d", value of "c", 1 to 2 bytes, lease of "c", "#
            + "limit 0 becomes 5"
        #expect(TrialText.changes(from: [old, old], to: [old, new]) == expected)
    }
}
