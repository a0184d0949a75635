// Property: hooks get the context that a policy needs. json.set changes one field and keeps every other byte; time.date
// knows time zones. Method: scripts in a hook, whose assertions name the line.

import MoonraftMVCC
import MoonraftRPC
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks

@Suite struct HookContextTests {
    private func run(_ body: String, capabilities: String = "") throws {
        let fixture = try PluginFixture()
        let loop = try fixture.loop(
            hook: "admit_validate", body: body, binding: "budget.instructions = 1000000", capabilities: capabilities)
        #expect(loop.validate(put("/a"), alice) == .allow, "\(loop.records.last?.detail?.text ?? "")")
    }

    /// Text, path, value as Lua code, and the result.
    @Test(arguments: [
        (#"{"a":1,"b":2}"#, "'a'", "9", #"{"a":9,"b":2}"#),
        (#" { "a" : 1e0 , "b" : [ ] } "#, "'b'", "'x'", #" { "a" : 1e0 , "b" : "x" } "#),
        (#"{"s":{"p":{"q":"}"}},"t":"\"}"}"#, "'s.p.q'", "true", #"{"s":{"p":{"q":true}},"t":"\"}"}"#),
        ("{\n  \"a\": 1\n}\n", "'b'", "{1, 2}", "{\n  \"a\": 1,\n  \"b\": [1,2]\n}\n"),
        (#"{ "a": 1 }"#, "'b.c'", "json.null", #"{ "a": 1, "b": {"c":null} }"#),
        ("{}", "'a'", "1.5", #"{"a":1.5}"#),
        ("{ }", "{ 'a.b' }", "1", #"{"a.b":1 }"#),
        (#"{"a\u002db":1}"#, "'a-b'", "2", #"{"a\u002db":2}"#),
        (#"{"a":[1,{"b":2},3]}"#, "{ 'a', 2, 'b' }", "7", #"{"a":[1,{"b":7},3]}"#),
        ("[1, 2]", "{ 3 }", "3", "[1, 2, 3]"),
        ("[]", "{ 1 }", "'x'", #"["x"]"#),
        ("7", "''", "8", "8"),
        // Without a value the field is removed.
        (#"{ "a": 1, "b": 2 }"#, "'a'", "nil", #"{ "b": 2 }"#),
        (#"{ "a": 1, "b": 2 }"#, "'b'", "nil", #"{ "a": 1 }"#),
        (#"{ "a": {"b": 2} }"#, "'a.b'", "nil", #"{ "a": {} }"#),
        (#"{"a":1}"#, "'x.y'", "nil", #"{"a":1}"#),
    ])
    func jsonSetChangesOneField(_ text: String, _ path: String, _ value: String, _ result: String) throws {
        try run(
            """
            local text = json.set([==[\n\(text)]==], \(path), \(value))
            if text ~= [==[\n\(result)]==] then error(text) end
            """)
    }

    @Test func jsonSetExplainsWhatIsWrong() throws {
        try run(
            """
            local function fails(expected, ...)
              local text, problem = json.set(...)
              if text or problem ~= expected then error(tostring(text or problem), 2) end
            end
            fails('unexpected character at byte 1', 'x', 'a', 1)
            fails('repeated key at byte 11', '{"a":1,"a":2}', 'b', 1)
            fails('the document is not an object', '[1]', 'a', 1)
            fails('a.b is not an object', '{"a":{"b":1}}', 'a.b.c', 1)
            fails('a is not an array', '{"a":{}}', { 'a', 1 }, 1)
            fails('a.3 does not exist', '{"a":[1]}', { 'a', 3 }, 1)
            assert(not pcall(json.set, '{}', '', nil) and not pcall(json.set, '{}', { true }, 1))
            assert(not pcall(json.set, '{}', 'a', print) and not pcall(json.set, '{}', { 'a', 1 }, 1))
            local mib = ('x'):rep(1 << 20)
            local _, problem = pcall(json.set, '["' .. mib .. mib .. mib .. '"]', { 2 }, mib)
            assert(problem:find('larger than 4 MiB'), problem)
            """)
    }

    @Test func datesAreLocal() throws {
        try run(
            """
            local utc = time.date('UTC', 1700000000.7)
            assert(utc.year == 2023 and utc.month == 11 and utc.day == 14 and utc.hour == 22 and utc.min == 13 and utc.sec == 20)
            assert(utc.weekday == 'tuesday' and utc.wday == 3 and utc.yday == 318 and utc.offset == 0 and not utc.isdst)
            local old = time.date('UTC', -1)
            assert(old.year == 1969 and old.hour == 23 and old.sec == 59 and old.weekday == 'wednesday')
            assert(time.date('UTC').year == 2023)
            for _, zone in ipairs{ '', 'Europe/Nowhere', '../../../etc/passwd', '/etc/passwd', 'Europe', 'Europe//Berlin' } do
              assert(not pcall(time.date, zone))
            end
            assert(not pcall(time.date, 'UTC', 1e300) and not pcall(time.date, 'UTC', 0/0))
            """)
        guard TimeZones.shared.rules("Europe/Berlin") != nil else { return }
        try run(
            """
            local monday = time.date('Europe/Berlin', 1783895400)
            assert(monday.hour == 0 and monday.weekday == 'monday' and monday.wday == 2, 'it is still Sunday in UTC')
            local summer = time.date('Europe/Berlin', 1784066400)
            assert(summer.hour == 0 and summer.day == 15 and summer.isdst and summer.offset == 7200)
            """)
    }

    // MARK: - Leases

    /// A store whose leases only the leader knows.
    private final class DistantStore: PluginStoreView {
        let store = FakeStore()
        var revision: Int64 { store.revision }
        var pinnedRevision: Int64 = 0
        var compactRevision: Int64 { store.compactRevision }
        func get(_ key: [UInt8]) -> PluginKeyValue? { store.get(key) }
        func range(
            _ key: [UInt8], _ rangeEnd: [UInt8], limit: Int, maxBytes: Int, keysOnly: Bool
        ) -> (keys: [PluginKeyValue], more: Bool) {
            store.range(key, rangeEnd, limit: limit, maxBytes: maxBytes, keysOnly: keysOnly)
        }
        func count(_ key: [UInt8], _ rangeEnd: [UInt8], limit: Int) -> Int { store.count(key, rangeEnd, limit: limit) }
        func total(_ key: [UInt8], _ rangeEnd: [UInt8]) -> LiveTotal { store.total(key, rangeEnd) }
        func first(
            _ key: [UInt8], _ rangeEnd: [UInt8], by order: PluginOrder, descending: Bool
        ) -> PluginKeyValue? { store.first(key, rangeEnd, by: order, descending: descending) }
        func written(_ revision: Int64) -> (after: Double?, before: Double) { store.written(revision) }
        func lease(_ id: Int64) -> PluginLease.Lookup { .unknown }
    }

    @Test func aHookWaitsForALeaseAndItsEffectsHappenOnce() throws {
        let fixture = try PluginFixture()
        try fixture.package(
            "p", manifest: "hooks = [\"admit_validate\"]\ncapabilities = [\"kv.read\", \"store\", \"state\"]",
            lua: """
                return { admit_validate = function(req)
                  local n = store.incr('n') + state.incr('n', 10)
                  log.info('asked')
                  local one, none = lease.get(1), lease.get(2)
                  store.incr('after')
                  return false, ('%d %d %d %d %s %s'):format(n, one.ttl, one.remaining, one.key_count, one.keys[1], none)
                end }
                """)
        let store = DistantStore()
        let loop = HookChain(try fixture.load("[[plugin]]\nname = \"p\""), storeView: store)
        loop.beginRequest(hasReadIndex: false)
        #expect(loop.validate(put("/a"), alice) == .wait(for: .readIndex))
        // It stopped at `store.incr`, so the lease is not known yet.
        let state = loop.state
        loop.suspend()
        #expect(state.replay?.wantedLease == nil)
        for (id, response) in [
            (Int64(1), PluginLease.Lookup.found(PluginLease(ttl: 60, remaining: 5, keyCount: 1, keys: [[97]]))),
            (2, .absent),
        ] {
            loop.turn(to: state)
            #expect(loop.validate(put("/a"), alice) == .wait(for: .lease))
            loop.suspend()
            #expect(state.replay?.wantedLease == id)
            state.replay?.supply(response)
            // Other requests run in the meantime.
            loop.beginRequest(hasReadIndex: false)
            _ = loop.validate(put("/b"), alice)
        }
        loop.turn(to: state)
        #expect(loop.validate(put("/a"), alice) == .deny(code: .invalidArgument, text: "plugin p: 11 60 5 1 a nil"))
        #expect(fixture.log.all.filter { $0.message == "asked" }.count == 1)
        let shared = loop.set.plugins[0].shared
        #expect(shared.store.get(Array("after".utf8), now: 0) == .integer(1))
    }

    // MARK: - Ages

    @Test func theOldestKeyAndItsAgeAreKnown() throws {
        let fixture = try PluginFixture()
        let clock = fixture.clock
        let store = FakeStore { clock.now }
        for key in ["/jobs/b", "/jobs/a", "/other"] {
            store.put(Array(key.utf8), [1])
            clock.advance(10)
        }
        store.put(Array("/jobs/b".utf8), [2])
        try fixture.package(
            "p", manifest: "hooks = [\"admit_validate\"]\ncapabilities = [\"kv.read\"]",
            lua: """
                return { admit_validate = function(req)
                  local jobs = { prefix = '/jobs/' }
                  local oldest = kv.first(jobs, 'create_revision')
                  assert(oldest.key == '/jobs/b' and oldest.value == nil and kv.age(oldest.create_revision) == 30)
                  assert(kv.first(jobs, 'mod_revision').key == '/jobs/a' and kv.first(jobs, 'version', true).key == '/jobs/b')
                  assert(kv.first({ prefix = '/none/' }, 'version') == nil and not pcall(kv.first, jobs, 'age'))
                end }
                """)
        let loop = HookChain(try fixture.load("[[plugin]]\nname = \"p\""), storeView: store)
        #expect(loop.validate(put("/a"), alice) == .allow, "\(loop.records.last?.detail?.text ?? "")")
    }

    // MARK: - State

    @Test func stateIsKeptOverRestarts() throws {
        let fixture = try PluginFixture()
        fixture.environment.keepsState = true
        func run(_ body: String) throws -> PluginSet {
            let loop = try fixture.loop(hook: "admit_validate", body: body, capabilities: "\"state\"")
            #expect(loop.validate(put("/a"), alice) == .allow, "\(loop.records.last?.detail?.text ?? "")")
            return loop.set
        }
        try run(
            """
            state.set('text', 'a \\n\\0\\xff') state.set('half', 0.5) state.set('no', false) state.set('gone', 1) state.set('gone')
            assert(state.incr('n') == 1 and state.incr('n', -3) == -2 and state.get('gone') == nil)
            for _, f in ipairs{ function() state.set('', 1) end, function() state.set('t', {}) end,
                function() state.set('v', ('v'):rep(4097)) end, function() state.incr('text') end } do assert(not pcall(f)) end
            """
        ).saveState()
        // Each set is a new start, because it has no previous one.
        _ = try run(
            "assert(state.get('text') == 'a \\n\\0\\xff' and state.get('half') == 0.5 and state.get('no') == false and state.get('n') == -2)"
        )
        _ = try run(
            """
            for i = 1, 1000 do if not pcall(state.set, 'k' .. i, ('v'):rep(4096)) then assert(i == 64) return end end
            error('the state has no limit')
            """)
        try fixture.write("sinks/.state-p", "moonraft state 1\nbm8= color red\n")
        #expect(fixture.loadError("[[plugin]]\nname = \"p\"").hasSuffix("the line \"bm8= color red\" is damaged"))
    }

    /// The value may never change again, so the next save must not wait for a change.
    @Test func stateThatCouldNotBeSavedIsSavedTheNextTime() throws {
        let fixture = try PluginFixture()
        let file = AtomicFile(directory: fixture.root + "/missing/sinks", name: "state")
        let state = try DurableState(file)
        #expect(state.set([1], .integer(7)))
        #expect(throws: SinkError.self) { try state.save() }
        try fixture.write("missing/other", "")
        try state.save()
        #expect(try DurableState(file).get([1]) == .integer(7))
    }

    /// A counter that runs for months must not use up the room of the state.
    @Test func aNewValueTakesTheRoomOfTheOldOne() throws {
        let state = try DurableState(nil)
        let key = Array("count".utf8)
        let changes = Int64(DurableState.maxBytes / 16)
        for number in 1...changes {
            guard let sum = state.increment(key, by: 1), sum.isKept, sum.value == number else {
                Issue.record("change \(number) was not kept")
                return
            }
        }
        #expect(state.set(Array("other".utf8), .string([UInt8](repeating: 0, count: 4096))))
    }
}
