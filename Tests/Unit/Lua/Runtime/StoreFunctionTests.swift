// Property: the functions that keep or read values do what docs/generated/functions.md says, exactly up to their
// limits. Method: scripts that try the values on both sides of each limit.

import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginSinks

@Suite struct StoreFunctionTests {
    private let fixture: PluginFixture

    init() throws { fixture = try PluginFixture() }

    @Test func storeAndStateTakeKeysAndValuesOfTheLargestSize() throws {
        try fixture.check(
            """
            local key, value = ('k'):rep(256), ('v'):rep(4096)
            for _, t in ipairs{ store, state } do
              t.set(key, value) eq(t.get(key), value)
              fails('256 bytes', t.get, key .. 'k') fails('4096 bytes', t.set, key, value .. 'v')
              t.set('n', math.maxinteger) fails('out of range', t.incr, 'n') eq(t.get('n'), math.maxinteger)
            end
            fails('ttl must be positive', store.incr, 'i', 1, -1)
            """, capabilities: #""store", "state""#)
    }

    @Test func valuesOfTheStoreEndAfterTheirOwnTime() throws {
        let loop = try fixture.check(
            "store.set('a', 1, 10) store.incr('b', 2, 20) store.set('c', 1, 5) store.set('c', 3)",
            capabilities: "\"store\"")
        let store = try #require(loop.set.plugins.first).shared.store
        let left = [9.5, 10, 20].map { seconds in
            ["a", "b", "c"].filter { store.get(Array($0.utf8), now: fixture.clock.now + seconds) != nil }
        }
        #expect(left == [["a", "b", "c"], ["b", "c"], ["c"]])
    }

    @Test func theStateHolds256KiBAndGetsRoomBack() throws {
        let state = try DurableState(nil)
        func text(_ count: Int) -> LuaValue { .string([UInt8](repeating: 0, count: count)) }
        #expect(!state.set([1], text(262_144 - 32)) && state.get([1]) == nil)
        #expect(state.set([1], text(262_144 - 33)))
        #expect(state.increment([2], by: 1)?.isKept == false && state.get([2]) == nil)
        #expect(state.set([1], .null) && state.set([2], text(262_144 - 33)))
        let file = AtomicFile(directory: fixture.root, name: "state")
        let saved = try DurableState(file)
        #expect(saved.set([1], text(262_144 - 33)))
        try saved.save()
        #expect(try !DurableState(file).set([2], .integer(1)))
    }

    @Test func aRateIsSharedAmongTheMembersThatTheScriptNames() throws {
        // Another member has used up the limit of the key `k` of the binding `p`.
        fixture.environment.rates.received(["100 70006b"], from: 2, fixture.environment.clock)
        try fixture.check(
            """
            local passed = 0
            for i = 1, 20 do if limit.take('k', 12, 4) then passed = passed + 1 end end
            eq(passed, 3)
            eq(limit.take(('k'):rep(256), 1, 1), true) eq(limit.take('l', 1000000000), true)
            fails('256 bytes', limit.take, ('k'):rep(257), 1) fails('per_second', limit.take, 'k', 0)
            fails('per_second', limit.take, 'k', 1000000001) fails('members', limit.take, 'k', 1, 0)
            """, capabilities: "\"store\"")
    }

    @Test func pairsAndLeasesHaveAllTheirFields() throws {
        let store = FakeStore()
        for key in ["/b", "/a/1", "/a/2", "/a/1", "/a/1", "/a/2", "/a/2", "/a/2", "/a/1"] {
            store.put(Array(key.utf8), Array("xyz".utf8), lease: 7)
        }
        store.put(Array("/a/3".utf8), [])
        store.leases = [7: PluginLease(ttl: 60, remaining: 5, keyCount: 2000, keys: nil)]
        try fixture.check(
            """
            eq(json.encode(kv.get('/a/1')),
              '{"create_revision":3,"key":"/a/1","lease":7,"mod_revision":10,"value":"xyz","version":4}')
            eq(json.encode(kv.stats('/a/')), '{"bytes":18,"keys":3}') eq(kv.stats('').keys, 4)
            local list, more = kv.range{ key = '/a/1', range_end = '/a/3', limit = 2, keys_only = false }
            eq(#list, 2) eq(more, false) eq(list[2].value, 'xyz') eq(#kv.range{ key = '/a/' }, 0)
            local all = { prefix = '/a/' }
            eq(kv.first(all, 'create_revision').key, '/a/1') eq(kv.first(all, 'mod_revision').key, '/a/2')
            eq(kv.first(all, 'version').key, '/a/3') eq(kv.first(all, 'mod_revision', true).key, '/a/3')
            eq(kv.first(all, 'create_revision', false).key, '/a/1')
            fails('limit must', kv.range, { prefix = '', limit = 0 }) fails('needs key', kv.count, { key = '' })
            eq(json.encode(lease.get(7)), '{"key_count":2000,"remaining":5,"ttl":60}')
            eq(lease.get(8), nil) eq(lease.get(0), nil)
            """, capabilities: "\"kv.read\"", store: store)
    }

    @Test func aRangeEndsAt100KeysOrOneMiB() throws {
        let store = FakeStore()
        for number in 0...100 { store.put([0x61, UInt8(number)], []) }
        for number in 0..<2 { store.put([0x62, UInt8(number)], [UInt8](repeating: 0, count: (512 << 10) - 2)) }
        store.put([0x63], [])
        try fixture.check(
            """
            local list, more = kv.range{ prefix = 'a', limit = 101 } eq(#list, 100) eq(more, true)
            list, more = kv.range{ prefix = 'b' } eq(#list, 2) eq(more, false)
            list, more = kv.range{ key = 'b', range_end = 'd' } eq(#list, 2) eq(more, true)
            """, capabilities: "\"kv.read\"", store: store)
    }

    @Test func anAgeIsAtLeastTheFirstAndAtMostTheSecondNumber() throws {
        let now = fixture.clock.now
        let store = EvaluatingStore(store: FakeStore().machine.store, reader: NoRecords()) { revision in
            revision == 1 ? (nil, now + 1) : (now - 30, now - 20)
        }
        let set = try fixture.loop(
            hook: "admit_validate",
            body: "local x, y = kv.age(2) eq(x, 20) eq(y, 30) x, y = kv.age(1) eq(x, 0) eq(y, nil)",
            capabilities: "\"kv.read\"", head: PluginFixture.checks
        ).set
        let loop = HookChain(set, storeView: store)
        withExtendedLifetime(store) { #expect(loop.validate(put("/a"), alice) == .allow) }
    }
}
