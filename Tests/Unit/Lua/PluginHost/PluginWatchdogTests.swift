// Property: a step of the plugin thread becomes a stall at its limit, and the failure of a sink is forgotten after a while.

import MoonraftBase
import Testing

@testable import MoonraftAPI
@testable import MoonraftPluginHost

@Suite struct PluginWatchdogTests {
    @Test func aStepIsAStallFromItsLimitOn() {
        let progress = PluginWatchdog.Progress(running: (.audit, Instant(nanoseconds: 100)))
        let steps = [99, 149, 150].map { progress.stalledStep(limit: .nanoseconds(50), now: Instant(nanoseconds: $0)) }
        #expect(steps == [nil, nil, .audit])
        #expect(PluginWatchdog.Progress().stalledStep(limit: .nanoseconds(50), now: Instant(nanoseconds: 1000)) == nil)
    }

    @Test func aMemberWithoutRequestsBecomesReadyAgainAfterAFailure() {
        let progress = PluginWatchdog.Progress(failure: ("full", Instant(nanoseconds: 100)))
        let end = Instant(nanoseconds: 100) + PluginWatchdog.Progress.failureMemory
        #expect([end - .nanoseconds(1), end].map { progress.recentFailure(now: $0) } == ["full", nil])
    }
}
