import MoonraftBase
import Testing

@testable import MoonraftReplica

@Suite struct TickerTests {
    private var ticker = Ticker(ReplicaConfiguration(), now: .second(1))

    @Test mutating func aTickIsDueAfterExactlyOneInterval() {
        #expect(ticker.tick(now: .second(1.099)) == nil)
        #expect(!ticker.isCheckDue)
        #expect(ticker.tick(now: .second(1.1)) == .milliseconds(100))
        #expect(ticker.isCheckDue)
    }

    @Test mutating func aPauseCountsAsOneTick() {
        #expect(ticker.tick(now: .second(61)) == .seconds(60))
        #expect(ticker.nextTick == .second(61.1))
    }

    @Test mutating func theOldestBatchShowsHowLongTheDiskTakes() {
        ticker.beginPersisting(1, lastIndex: nil, now: .second(1))
        ticker.beginPersisting(2, lastIndex: nil, now: .second(2))
        #expect(ticker.persistingSince == .second(1))
        ticker.persisted(through: 1)
        #expect(ticker.persistingSince == .second(2))
        ticker.persisted(through: 2)
        #expect(ticker.persistingSince == nil)
    }

    @Test mutating func aLongPauseDoesNotCountAgainstTheDisk() {
        ticker.beginPersisting(1, lastIndex: nil, now: .second(1))
        _ = ticker.tick(now: .second(1.5))
        #expect(ticker.persistingSince == .second(1))
        _ = ticker.tick(now: .second(2.001))
        #expect(ticker.persistingSince == .second(1.501))
    }
}
