import MoonraftBase
import Testing

@testable import MoonraftPeering

@Suite struct LinkHistoryTests {
    private func second(_ number: Int) -> Instant { .distantPast + .seconds(number) }

    @Test func anAnnouncedShutdownExcusesOnlyOneLoss() {
        var history = LinkHistory(now: second(0))
        history.opened(at: second(1))
        history.shutdown = second(2)
        history.lost(at: second(3))
        history.opened(at: second(4))
        #expect(history.shutdown == second(2))
        history.lost(at: second(5))
        #expect(history.shutdown == nil)
    }

    @Test func onlyTheNewestLossesAreKept() {
        var history = LinkHistory(now: second(0))
        for number in 1...100 { history.lost(at: second(number)) }
        #expect(history.losses.count == LinkHistory.maxLosses && history.losses.last == second(100))
    }
}
