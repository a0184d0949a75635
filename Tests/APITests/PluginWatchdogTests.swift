// Property: a step of the plugin thread becomes a stall at its limit, and the failure of a sink is forgotten after a while.

import Testing

@testable import MoonraftAPI
@testable import MoonraftPluginHost

@Suite struct PluginWatchdogTests {
    @Test func aStepIsAStallFromItsLimitOn() {
        let progress = PluginWatchdog.Progress(running: (.audit, 100))
        #expect([99, 149, 150].map { progress.stalledStep(limit: 50, now: $0) } == [nil, nil, .audit])
        #expect(PluginWatchdog.Progress().stalledStep(limit: 50, now: 1000) == nil)
    }

    @Test func aMemberWithoutRequestsBecomesReadyAgainAfterAFailure() {
        let progress = PluginWatchdog.Progress(failure: ("full", 100))
        let end = 100 + PluginWatchdog.Progress.failureNanoseconds
        #expect([end - 1, end].map { progress.recentFailure(now: $0) } == ["full", nil])
    }
}
