// The rate of snapshot transfers follows the latency of clients.

import Testing

@testable import MoonraftReplica

@Suite struct SnapshotThrottleTests {
    /// Runs ticks whose slowest request takes `milliseconds` at the current rate in MiB per second. Returns the rates.
    @discardableResult
    private func run(
        _ throttle: inout SnapshotThrottle, ticks: Int, isTransferring: Bool = true, milliseconds: (Int) -> UInt64?
    ) -> [Int?] {
        (0..<ticks).map { _ in
            if let latency = milliseconds((throttle.bytesPerSecond ?? .max) >> 20) {
                throttle.observe(.nanoseconds(latency * 1_000_000))
            }
            throttle.tick(isTransferring: isTransferring)
            return throttle.bytesPerSecond.map { $0 >> 20 }
        }
    }

    /// A throttle whose clients usually wait 2 ms.
    private func busy() -> SnapshotThrottle {
        var throttle = SnapshotThrottle()
        run(&throttle, ticks: 50, isTransferring: false) { _ in 2 }
        return throttle
    }

    @Test func withoutClientsThereIsNoLimit() {
        #expect(SnapshotThrottle().bytesPerSecond == nil)
        var throttle = busy()
        #expect(run(&throttle, ticks: 6) { _ in nil } == [32, 32, 32, 32, nil, nil])
    }

    @Test func clientsThatNoticeNothingAllowTheHighestRateWithinTwoSeconds() {
        var throttle = busy()
        #expect(run(&throttle, ticks: 15) { _ in 2 }.last == 512)
    }

    @Test func theRateSettlesBelowThePointWhereClientsSuffer() {
        var throttle = busy()
        let rates = run(&throttle, ticks: 200) { $0 > 100 ? 10 : 2 }.dropFirst(10).compactMap { $0 }
        #expect(rates.allSatisfy { (50...126).contains($0) })
        #expect(rates.count { $0 > 100 } < rates.count / 3)
    }

    @Test func clientsThatAreSlowForAnotherReasonDelayATransferOnlyForAWhile() {
        var throttle = busy()
        let rates = run(&throttle, ticks: 50) { _ in 40 }
        #expect(rates.prefix(5) == [16, 8, 4, 4, 4])
        #expect(rates.last == 512)
    }

    @Test func aNewLeaderLearnsTheUsualLatencyAtTheLowestRate() {
        var throttle = SnapshotThrottle()
        #expect(run(&throttle, ticks: 7) { _ in 2 } == [4, 4, 4, 4, 4, 5, 6])
    }

    @Test func latenciesThatWereUnevenBeforeDoNotSlowATransferDown() {
        var throttle = SnapshotThrottle()
        var count = 0
        func uneven(_: Int) -> UInt64? {
            count += 1
            return count.isMultiple(of: 3) ? 20 : 2
        }
        run(&throttle, ticks: 50, isTransferring: false, milliseconds: uneven)
        #expect(run(&throttle, ticks: 15, milliseconds: uneven).last == 512)
    }
}
