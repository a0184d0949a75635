// Property: each outcome of a hook is counted once, in the series of docs/plugins/develop.md, and is logged.
// Method: a different number of each kind of event, and all series compared at once.

import MoonraftRPC
import MoonraftMetrics
import Testing

@testable import MoonraftPluginFixture
@testable import MoonraftPluginRuntime
@testable import MoonraftPluginTools

@Suite struct HostMetricTests {
    private let fixture: PluginFixture

    init() throws {
        fixture = try PluginFixture()
    }

    /// The series that are not 0, as `name label… value`, without those that depend on the machine.
    private func series(_ set: PluginSet) -> [String] {
        set.hostMetricFamilies().flatMap { family -> [String] in
            let name = String(family.name.dropFirst("moonraft_plugin_".count))
            if ["duration_seconds", "vm_bytes", "info"].contains(name) { return [] }
            return family.samples.filter { $0.value != 0 }.map { sample in
                let labels: [String] = sample.labels.dropFirst().map(\.value)
                return ([name] + labels + ["\(Int(sample.value))"]).joined(separator: " ")
            }
        }
    }

    @Test func eachCounterHasItsOwnSeries() throws {
        let set = try fixture.loop(hook: "authz", body: "").set
        let shared = try #require(set.plugins.first).shared
        // Half of the events are those of a VM that has ended.
        for hasEnded in [true, false] {
            let counters = HookCounters()
            shared.attach(counters)
            counters.denied(.authz)
            for _ in 0..<2 { counters.warned(.authz) }
            for _ in 0..<3 { counters.skipped(.authz) }
            for _ in 0..<4 { counters.called(.authz, nanoseconds: 1, slow: true, failure: nil) }
            for (number, failure) in HookFailure.allCases.enumerated() {
                for _ in 0..<number + 5 { counters.called(.authz, nanoseconds: 1, slow: false, failure: failure) }
            }
            counters.differed(.authz)
            if hasEnded { shared.detach(counters) }
        }
        shared.rebuilt()
        for _ in 0..<3 { shared.sinkFailed() }
        for _ in 0..<6 { _ = shared.mayLog(now: 0, perSecond: 1) }
        #expect(
            series(set) == [
                "calls_total authz 98", "errors_total authz lua 10", "errors_total authz instructions 12",
                "errors_total authz time 14", "errors_total authz memory 16", "errors_total authz result 18",
                "errors_total authz step 20", "denies_total authz 2", "warns_total authz 4", "slow_calls_total authz 8",
                "breaker_skips_total authz 6", "vm_rebuilds_total 1", "log_dropped_total 5", "sink_errors_total 3",
            ])
    }

    @Test func durationsAreCumulativeAndInSeconds() throws {
        let set = try fixture.loop(hook: "authz", body: "").set
        let counters = HookCounters()
        try #require(set.plugins.first).shared.attach(counters)
        for time: UInt64 in [1_000, 1_001, 50_000_000, 449_997_999] {
            counters.called(.authz, nanoseconds: time, slow: false, failure: nil)
        }
        let family = try #require(set.hostMetricFamilies().first { $0.name == "moonraft_plugin_duration_seconds" })
        let expected = Histogram(
            bounds: [1e-6, 2e-6, 5e-6, 1e-5, 2.5e-5, 5e-5, 1e-4, 2.5e-4, 5e-4, 1e-3, 5e-3, 0.05],
            counts: [1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1], sum: 0.5)
        #expect(
            family.samples.map(\.histogram) == [expected] && family.samples[0].labels.map(\.value) == ["p", "authz"])
    }

    @Test func theMemoryOfABindingIsThatOfItsLivingVMs() {
        let shared = PluginSharedState()
        let one = HookCounters()
        let other = HookCounters()
        shared.memory(100, of: one)
        shared.memory(1, of: one)
        shared.memory(20, of: other)
        #expect(shared.memoryBytes == 21)
        shared.detach(other)
        #expect(shared.memoryBytes == 1)
    }

    @Test func aPluginThatIsOffOnlyHasItsInfo() throws {
        let set = try fixture.loop(
            hook: "authz", body: "", manifest: "metrics.g.type = \"gauge\"", binding: "id = \"q\"\nmode = \"off\""
        ).set
        let digest = try #require(set.plugins.first).package.digest
        let labels = set.hostMetricFamilies().flatMap(\.samples).map { $0.labels.map { "\($0.name)=\($0.value)" } }
        #expect(labels == [["plugin=q", "name=p", "version=1.0.0", "digest=\(digest)", "mode=off"]])
        #expect(set.metricFamilies().isEmpty)
    }

    @Test(arguments: ["authn", "authz", "admit_validate"], ["enforce", "warn", "audit"])
    func aRejectionCountsByTheMode(_ hook: String, _ mode: String) throws {
        let loop = try fixture.loop(hook: hook, body: "return false, 'no'", binding: "mode = \"\(mode)\"")
        _ = loop.authenticate(AuthnRequest(.token([1])))
        _ = loop.authorize(put("/a"), alice)
        _ = loop.validate(put("/a"), alice)
        let counter = mode == "enforce" ? "denies_total" : "warns_total"
        #expect(series(loop.set) == ["calls_total \(hook) 1", "\(counter) \(hook) 1"])
        #expect(loop.records.map(\.verdict.name) == [mode == "enforce" ? "deny" : "would_deny"])
    }

    @Test func aFailureThatRejectsCountsAsBoth() throws {
        let loop = try fixture.loop(
            hook: "authz",
            body: """
                if a.key == '/lua' then error('x', 0) elseif a.key == '/result' then return 1 end
                for i = 1, 5000 do end
                """, binding: "budget.instructions = 1000")
        for key in ["/lua", "/result", "/result", "/long"] { _ = loop.authorize(put(key), alice) }
        #expect(
            series(loop.set) == [
                "calls_total authz 4", "errors_total authz lua 1", "errors_total authz instructions 1",
                "errors_total authz result 2", "denies_total authz 4", "vm_rebuilds_total 1",
            ])
        #expect(fixture.logged("hook failed").first == "error hook=authz reason=lua error=x")
        #expect(fixture.logged("request rejected").count == 4)
    }

    @Test func hooksBesideRequestsAreCountedToo() throws {
        let rejecting = "function() return false, 'no' end"
        let (hooks, _) = try fixture.events(
            "", ["audit": rejecting, "metrics_collect": rejecting, "health": "function() error('ill', 0) end"])
        _ = hooks.audit([.of(put("/a"))])
        hooks.run(.metricsCollect)
        #expect(hooks.health() == [PluginHealth(id: "p", isHealthy: false, isCritical: false, text: "ill")])
        #expect(
            series(hooks.set) == [
                "calls_total audit 1", "calls_total metrics_collect 1", "calls_total health 1",
                "errors_total health lua 1", "denies_total audit 1", "denies_total metrics_collect 1",
            ])
        #expect(fixture.logged("audit record not written") == ["error error=no"])
        #expect(fixture.logged("metrics not collected") == ["error error=no"])
        let (healthy, _) = try fixture.events("", ["health": "function() end"])
        _ = healthy.health()
        #expect(series(healthy.set) == ["calls_total health 1", "healthy 1"])
    }

    @Test func aSlowCallIsCountedAndLoggedOnceASecond() throws {
        fixture.environment.limits.slowNanoseconds = 0
        fixture.environment.limits.nanosecondsPerByte = 0
        let loop = try fixture.loop(hook: "authz", body: "for i = 1, 50000 do end")
        _ = loop.authorize(put("/a"), alice)
        let microseconds = loop.lastStatistics(0).nanoseconds / 1000
        #expect(loop.records.map { UInt64($0.microseconds) } == [microseconds])
        _ = loop.authorize(put("/a"), alice)
        #expect(series(loop.set).contains("slow_calls_total authz 2"))
        #expect(fixture.logged("slow hook") == ["warn hook=authz microseconds=\(microseconds)"])
    }

    @Test func theWarningAboutASlowCallTakesNoLogLineFromTheScript() throws {
        fixture.environment.limits.slowNanoseconds = 0
        fixture.environment.limits.nanosecondsPerByte = 0
        let loop = try fixture.loop(hook: "authz", body: "log.info('called')")
        for _ in 0..<3 { _ = loop.authorize(put("/a"), alice) }
        #expect(fixture.logged("slow hook").count == 1)
        #expect(fixture.logged("called").count == 3)
    }

    @Test func theStatusShowsAWarningForAnHour() throws {
        let loop = try fixture.loop(hook: "authz", body: "return false, a.key", binding: "mode = \"warn\"")
        var warning: String? { loop.set.plugins[0].shared.recentWarning(now: fixture.environment.clock.monotonic()) }
        #expect(warning == nil)
        for key in ["/a", "/b"] { _ = PolicyRun(put(key), alice, through: loop) }
        fixture.clock.advance(3600)
        #expect(warning == "/b")
        fixture.clock.advance(1)
        #expect(warning == nil)
    }

    @Test func aRejectionIsLoggedWithWhatNamesTheRequest() throws {
        let loop = try fixture.loop(hook: "authz", body: "return false, 'no'")
        let key = String(repeating: "k", count: 128)
        var named = PluginRequest(rpc: .leaseGrant)
        named.lease = 255
        named.name = "n"
        for request in [put(key), PluginRequest(rpc: .txn, ops: put(key + "k").ops + put("/b").ops), named] {
            _ = loop.authorize(request, PluginIdentity(user: "u"))
        }
        #expect(
            fixture.logged("request rejected") == [
                "warn hook=authz rpc=put key=\(key) user=u reason=no",
                "warn hook=authz rpc=txn key=\(key)… operations=2 user=u reason=no",
                "warn hook=authz rpc=lease_grant lease=ff name=n user=u reason=no",
            ])
    }

    @Test(arguments: ["enforce", "warn", "audit"])
    func anUnmetPreconditionCountsLikeARejection(_ mode: String) throws {
        let loop = try fixture.loop(
            hook: "admit_validate",
            body: "for _, t in ipairs{ 'a', 'b', 'c' } do a:require{ key = t, exists = true, text = t } end",
            binding: "mode = \"\(mode)\"")
        _ = loop.validate(put("/a"), alice)
        let outcome = try #require(loop.state.preconditions).failed([1, 2], put("/a"), alice)
        let isEnforced = mode == "enforce"
        #expect(outcome.denial?.message == (isEnforced ? "plugin p: b" : nil))
        #expect(outcome.decisions.map(\.detail?.text) == ["b", "c"])
        #expect(outcome.decisions.allSatisfy { $0.verdict == (isEnforced ? .deny : .wouldDeny) })
        #expect(series(loop.set).last == "\(isEnforced ? "denies" : "warns")_total admit_validate 2")
        #expect(fixture.logged("request rejected").count == (isEnforced ? 2 : 0))
        #expect(fixture.logged("would deny").count == (mode == "warn" ? 2 : 0))
        let warning = loop.set.plugins[0].shared.recentWarning(now: fixture.environment.clock.monotonic())
        #expect((warning != nil) == (mode == "warn"))
        loop.beginRequest()
        #expect(loop.state.preconditions == nil && loop.records.isEmpty)
    }

    @Test func aVMThatCannotStartIsTriedAgainAfterASecond() throws {
        try fixture.package(
            "p", manifest: "hooks = [\"init\", \"authz\", \"shutdown\"]\ncapabilities = [\"store\"]",
            lua: """
                return { init = function() return store.incr('starts') ~= 2, 'not now' end, authz = function() end,
                  shutdown = function() log.info('bye') end }
                """)
        let loop = HookChain(try fixture.load("[[plugin]]\nname = \"p\""))
        #expect(fixture.logged("plugin VM cannot be built") == ["error error=not now"])
        let allowed = [0, 0.75, 0.25].map { (seconds: Double) in
            fixture.clock.advance(seconds)
            return loop.authorize(put("/a"), alice).isAllowed
        }
        #expect(allowed == [false, false, true])
        #expect(
            series(loop.set) == [
                "calls_total authz 3", "errors_total init lua 1", "errors_total authz lua 2", "denies_total authz 2",
            ])
        loop.shutdown()
        #expect(fixture.logged("bye") == ["info"])
    }
}
