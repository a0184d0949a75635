// Property: the small values that decide about waits, batches and leases have the numbers of docs/plugins/.
// Method: tables, with the values on both sides of each limit.

import MoonraftBase
import MoonraftKVCodec
import MoonraftRPC
import Testing

@testable import MoonraftLogging
@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime

@Suite struct PaceAndRequestTests {
    @Test(arguments: [(0.24, 64), (0.25, 32), (0.5, 32), (0.51, 10)])
    func aBatchGrowsBelowAQuarterAndShrinksAboveHalf(_ load: Double, _ events: Int) {
        var pace = FeedPacer()
        _ = pace.next(after: .taken(load: load), of: 20, now: .distantPast)
        #expect(pace.events == events)
    }

    @Test func aRejectedFeedWaitsTwiceAsLongEachTimeUntilItIsTaken() {
        var pace = FeedPacer()
        for _ in 0..<9 { _ = pace.next(after: .taken(load: 0), of: 1, now: .distantPast) }
        #expect(pace.events == 1000 && FeedPacer.maxBytes == 524_288)
        for _ in 0..<2 {
            let waits = (0..<10).map { _ in
                _ = pace.next(after: .rejected("full"), of: 1, now: Instant(nanoseconds: 7_000_000))
                return pace.retryAt.uptime.wholeMilliseconds - 7
            }
            #expect(waits == [100, 200, 400, 800, 1600, 3200, 6400, 12_800, 25_600, 30_000])
            #expect(pace.events == 32)
            _ = pace.next(after: .taken(load: 0.3), of: 1, now: .distantPast)
            #expect(pace.retryAt == .distantPast && pace.problem == nil)
        }
        pace.pause(now: Instant(nanoseconds: 5))
        #expect(pace.retryAt.nanoseconds == 100_000_005)
    }

    @Test func anEventIsSkippedAtItsSixthFailureAndOnlyEightInARow() {
        var pace = FeedPacer()
        #expect(
            pace.next(after: .failed("x"), of: 9, now: Instant(nanoseconds: 1)) == .again && pace.events == 4
                && pace.retryAt == .distantPast)
        for _ in 0..<5 { _ = pace.next(after: .failed("x"), of: 1, now: Instant(nanoseconds: 1)) }
        _ = pace.next(after: .taken(load: 0), of: 1, now: Instant(nanoseconds: 1))
        let skips = (1...60).filter { _ in pace.next(after: .failed("x"), of: 1, now: Instant(nanoseconds: 1)) == .skip
        }
        #expect(skips == [6, 12, 18, 24, 30, 36, 42, 48] && pace.problem == "x")
    }

    @Test(arguments: [(10.0, false), (10.5, true)])
    func theBreakerCountsFiveFailuresInTenSeconds(_ fifth: Double, _ allows: Bool) {
        var breaker = CircuitBreaker()
        for now in [0.0, 1, 2, 3] {
            breaker.failed(now: now)
            breaker.succeeded()
        }
        #expect(breaker.allows(now: 3))
        breaker.failed(now: fifth)
        #expect(breaker.allows(now: 11) == allows)
    }

    @Test func aHookThatWorksAgainClosesItsBreaker() throws {
        let fixture = try PluginFixture()
        let loop = try fixture.loop(
            hook: "admit_validate", body: "assert(a.key == '/good')", manifest: "failure.admit_validate = \"open\"")
        for key in ["/1", "/2", "/3", "/4", "/5", "/good"] { _ = loop.validate(put(key), alice) }
        fixture.clock.advance(30)
        for key in ["/good", "/6", "/good"] { _ = loop.validate(put(key), alice) }
        #expect(loop.records.suffix(4).map(\.verdict.name) == ["skipped", "allow", "error", "allow"])
    }

    @Test func aHookThatIsSwitchedOffSaysSoOnceForAllEventLoops() throws {
        let fixture = try PluginFixture()
        let first = try fixture.loop(
            hook: "admit_validate", body: "if a.key ~= '/good' then error('broken', 0) end",
            manifest: "failure.admit_validate = \"open\"")
        let loops = [first, HookChain(first.set)]
        func fail(_ loop: HookChain, times: Int) { for _ in 0..<times { _ = loop.validate(put("/bad"), alice) } }
        func gauge() -> [Double] {
            first.set.hostMetricFamilies().filter { $0.name == "moonraft_plugin_breaker_open" }.flatMap(\.samples).map(
                \.value)
        }
        fail(HookChain(first.set, isDryRun: true), times: 9)
        for loop in loops { fail(loop, times: 4) }
        #expect(gauge() == [])
        for loop in loops { fail(loop, times: 9) }
        #expect(gauge() == [1])
        fixture.clock.advance(30)
        for loop in loops { _ = loop.validate(put("/good"), alice) }
        #expect(gauge() == [])
        #expect(
            fixture.logged("plugin is switched off after errors; requests pass without it")
                + fixture.logged("plugin is switched on again")
                == ["error hook=admit_validate seconds=30 error=lua: broken", "info hook=admit_validate"])
    }

    @Test func leftOutLinesAreReportedOnceAndPausesSaveNoMoreThanASecond() {
        var limit = LogRateLimit()
        let first = (0..<13).map { _ in limit.take(now: 0) }
        #expect(first == [Int?](repeating: 0, count: 10) + [nil, nil, nil])
        let second = (0..<3).map { _ in limit.take(now: 0.25) }
        #expect(second == [3, 0, nil])
        let later = (0..<50).count { _ in limit.take(now: 1000) != nil }
        #expect(later == 10)
        let shared = PluginSharedState()
        let lines = [0, 0.5, 1000].map { (now: Double) in (0..<50).count { _ in shared.mayLog(now: now, perSecond: 8) }
        }
        #expect(lines == [8, 4, 8])
    }

    @Test func theseCallsChangeSomething() {
        let writing = """
            put delete_range compact lease_grant lease_revoke alarm defragment move_leader member_add member_remove \
            member_update member_promote auth_enable auth_disable user_add user_delete user_change_password \
            user_grant_role user_revoke_role role_add role_delete role_grant_permission role_revoke_permission \
            call timer job lease_expire import plugin_upload plugin_push plugin_activate plugin_rollback \
            plugin_deactivate plugin_run config_apply holding_end sink_test sink_replay plugin_reload plugin_switch
            """
        let found = RPCKind.allCases.filter { PluginRequest(rpc: $0).isWrite }.map { "\($0.name)" }
        #expect(found.joined(separator: " ") == writing)
        let kinds = PluginOp.Kind.allCases.filter { kind in
            PluginRequest(rpc: .txn, ops: get("/a").ops + [PluginOp(kind: kind, key: [1])]).isWrite
        }
        #expect(kinds == [.put, .deleteRange, .leaseKey])
    }

    @Test func theseCallsUseLeases() {
        var leased = PluginOp(kind: .put, key: [1])
        leased.lease = -7
        let bare = RPCKind.allCases.filter { PluginRequest(rpc: $0, ops: put("/a").ops).usesLeases }
        #expect(bare == [.leaseRevoke, .leaseKeepAlive, .leaseTimeToLive, .leaseExpire])
        #expect(PluginRequest(rpc: .put, ops: [leased]).usesLeases)
        #expect(PluginRequest(rpc: .txn, ops: put("/a").ops + [leased]).usesLeases)
    }

    @Test func moreThan1000KeysOfALeaseBecomeOneRange() {
        let keys: [[UInt8]] = (0...1000).reversed().map { [UInt8($0 >> 8), UInt8($0 & 255)] }
        var request = put("/a")
        request.attach(leaseKeys: Array(keys.dropFirst()))
        #expect(request.leaseKeys == 1000 && request.ops.count == 1001 && request.ops.last?.kind == .leaseKey)
        request.detachLeaseKeys()
        #expect(request == put("/a"))
        request.attach(leaseKeys: keys)
        #expect(request.ops.dropFirst() == [PluginOp(kind: .leaseKey, key: [0, 0], rangeEnd: [3, 232, 0])])
        var whole = PluginRequest(rpc: .leaseRevoke)
        whole.attach(leaseKeys: keys)
        #expect(whole.ops.count == 1001, "an ending lease shows each key")

        var revocation = PluginRequest(rpc: .leaseRevoke)
        revocation.attach(leaseKeys: [[1], [9]], count: 5)
        revocation.dropLeaseKeys()
        #expect(
            revocation.leaseKeys == 5 && revocation.ops == [PluginOp(kind: .deleteRange, key: [1], rangeEnd: [9, 0])])
        revocation.detachLeaseKeys()
        #expect(revocation == PluginRequest(rpc: .leaseRevoke))
    }

    @Test func aCallAsksForAtMost16Leases() {
        var replay = HookReplay()
        let granted = (Int64(1)...17).filter { id in
            defer { replay.supply(.absent) }
            return replay.want(id)
        }
        #expect(granted == Array(1...16))
        replay.clear()
        #expect(replay.lease(1) == .unknown)
    }

    @Test func aSecondRunRepeatsResultsOnlyWhileItGoesTheSameWay() {
        var replay = HookReplay()
        replay.finished(.storeIncrement, 5)
        replay.finished(.logInfo, 0)
        replay.finished(.storeIncrement, 6)
        replay.restart()
        let functions: [HostFunction] = [.storeIncrement, .limitTake, .logInfo, .storeIncrement]
        let results = functions.map { replay.result(of: $0) }
        #expect(results == [5, nil, nil, nil])
    }

    @Test func everyReadAndEveryEffectWaitsForTheReadIndex() {
        func names(_ isWanted: (HostFunction) -> Bool) -> String {
            HostFunction.allCases.filter(isWanted).map { "\($0.definition.module).\($0.definition.name)" }
                .joined(separator: " ")
        }
        let effects = """
            log.debug log.info log.warn log.error store.set store.delete store.incr limit.take :metric.inc \
            :metric.set :metric.observe :metric.remove state.set state.incr
            """
        #expect(names { $0.footprint == .sideEffect } == effects)
        let reads = """
            kv.get kv.range kv.pairs kv.count kv.stats kv.first kv.age kv.revision kv.state lease.get :op.will_run \
            :op.deleted :op.previous :id.may_write
            """
        #expect(names { $0.footprint == .readsStore } == reads)
    }

    @Test func preconditionsHaveTheirLimits() throws {
        let fixture = try PluginFixture()
        let loop = try fixture.check(
            """
            local any = {}
            for i = 1, 16 do any[i] = { key = 'k', exists = true } end
            a:require{ any = any, text = ('t'):rep(513) }
            any[17] = any[1]
            fails('from 1 to 16', a.require, a, { any = any, text = 't' })
            fails('64 KiB', a.require, a, { key = 'k', value = ('v'):rep(65536), text = 't' })
            for i = 2, 256 do a:require{ key = 'k' .. i, exists = true, text = 't' } end
            fails('at most 256', a.require, a, { key = 'more', exists = true, text = 't' })
            """)
        let outcome = try #require(loop.state.preconditions).failed([0], put("/a"), alice)
        #expect(outcome.denial?.message == "plugin p: " + String(repeating: "t", count: 512))
        let members = try fixture.loop(
            hook: "admit_validate", body: "a:require{ key = 'k', exists = true, text = 't' }",
            binding: #"match.rpcs = ["member_add", "member_remove", "member_promote", "member_update"]"#)
        let calls: [RPCKind] = [.memberAdd, .memberRemove, .memberPromote, .memberUpdate]
        #expect(calls.filter { members.validate(PluginRequest(rpc: $0), alice).isAllowed } == [.memberUpdate])
    }

    @Test func eachComparisonLooksAtItsOwnNumber() throws {
        let store = FakeStore()
        for key in ["/x", "/x", "/k", "/x", "/k"] { store.put(Array(key.utf8), [1], lease: 9) }
        let loop = try PluginFixture().check(
            """
            for _, c in ipairs{ { version = 2 }, { create_revision = 4 }, { mod_revision = 6 }, { lease = 9 },
              { version = 3, result = '<' }, { version = 1, result = '>' }, { version = 2, result = '!=' },
              { version = 2, result = '<' }, { min_keys = 1 }, { max_deleted = 0 } } do
              c.key, c.text = '/k', 't'
              a:require(c)
            end
            """)
        let preconditions = try #require(loop.state.preconditions)
        #expect(store.unmet(preconditions, by: put("/a")) == [6, 7])
        let delete = PluginRequest(rpc: .deleteRange, ops: [PluginOp(kind: .deleteRange, key: Array("/k".utf8))])
        #expect(store.unmet(preconditions, by: delete) == [6, 7, 8, 9])
    }

    @Test func theIdOfARequestNamesItsMemberInPlainLetters() {
        let names = ["default", "", "m-1_a.B", "a\"b/ä", String(repeating: "n", count: 65)]
        let expected = ["", "", "m-1_a.B/", "a_b__/", String(repeating: "n", count: 64) + "/"]
        #expect(names.map(PluginEnvironment.idPrefix(ofMember:)) == expected)
    }

    @Test func aPrefixEndsAtTheNextKeyOfItsLength() {
        let prefixes: [[UInt8]] = [[], [1], [1, 0xFE], [1, 0xFF], [0xFF, 0xFF]]
        let ends: [[UInt8]] = [[0], [2], [1, 0xFF], [2], [0]]
        #expect(prefixes.map(KeyRange.prefixEnd) == ends)
    }

    @Test func whatAnotherMemberReportedCountsForThreeSeconds() {
        func clock(_ now: Double) -> PluginClock { PluginClock(now: { now }, monotonic: { now }) }
        let rates = PluginRates()
        rates.setMembers(Array(repeating: 1, count: 10))
        rates.received(["30 07"], from: 1, clock(0))
        rates.received(["20 07", "99 08"], from: 2, clock(0))
        func passed(at now: Double) -> Int { (0..<200).count { _ in rates.take([7], limit: 100, clock(now)) } }
        #expect(passed(at: 1) == 50)
        rates.received([], from: 2, clock(2))
        #expect(passed(at: 2.9) == 70 && passed(at: 3) == 100)
    }
}
