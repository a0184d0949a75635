import MoonraftBase
import Testing

@testable import MoonraftPeering

@Suite struct LinkRecordTests {
    private func second(_ number: Int) -> Instant { .distantPast + .seconds(number) }

    @Test func anAnnouncedShutdownExcusesOnlyOneLoss() {
        var history = LinkRecord(now: second(0))
        history.opened(at: second(1))
        history.shutdown = second(2)
        history.lost(at: second(3))
        history.opened(at: second(4))
        #expect(history.shutdown == second(2))
        history.lost(at: second(5))
        #expect(history.shutdown == nil)
    }

    @Test func onlyTheNewestLossesAreKept() {
        var history = LinkRecord(now: second(0))
        for number in 1...100 { history.lost(at: second(number)) }
        #expect(history.losses.count == LinkRecord.maxLosses && history.losses.last == second(100))
    }
}
