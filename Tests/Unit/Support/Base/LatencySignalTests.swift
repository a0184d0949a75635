import MoonraftBase
import Testing

@Suite struct LatencySignalTests {
    private func signal(_ tolerance: LatencySignal.Tolerance, usualMilliseconds: Int64) -> LatencySignal {
        var signal = LatencySignal(tolerance)
        signal.observe(nanoseconds: usualMilliseconds * 1_000_000, now: .distantPast)
        return signal
    }

    private func begins(_ isLate: (Int64) -> Bool, afterMilliseconds limit: Int64) -> Bool {
        !isLate(limit * 1_000_000) && isLate(limit * 1_000_000 + 1)
    }

    @Test func nothingIsLateBeforeTheFirstLatency() {
        #expect(!LatencySignal(.proposals).isVeryLate(nanoseconds: .max))
        #expect(!LatencySignal(.slowestRequests, undisturbed: []).isLate(nanoseconds: .max))
    }

    @Test(arguments: [(2, 17, 32), (100, 150, 200)] as [(Int64, Int64, Int64)])
    func aProposalMayTakeFifteenMillisecondsOrAHalfLonger(usual: Int64, late: Int64, veryLate: Int64) {
        let signal = signal(.proposals, usualMilliseconds: usual)
        #expect(begins(signal.isLate, afterMilliseconds: late))
        #expect(begins(signal.isVeryLate, afterMilliseconds: veryLate))
    }

    @Test(arguments: [(1, 15), (10, 40)] as [(Int64, Int64)])
    func aSyncMayTakeFifteenMillisecondsOrFourTimesAsLong(usual: Int64, late: Int64) {
        #expect(begins(signal(.syncs, usualMilliseconds: usual).isLate, afterMilliseconds: late))
    }

    @Test func aLastingDelayBecomesUsualAfterTwoPeriods() {
        var signal = signal(.proposals, usualMilliseconds: 2)
        let firstOnTime = (1...60).first { second in
            signal.observe(nanoseconds: 50_000_000, now: .distantPast + .seconds(second))
            return !signal.isLate(nanoseconds: 50_000_000)
        }
        #expect(firstOnTime == 20)
    }

    @Test(arguments: [([1, 4, 4, 4, 5], 6), ([2, 20, 2, 20, 2], 20)] as [([Int], Int64)])
    func undisturbedSamplesAllowAHalfMoreOrTheirOwnSpread(samples: [Int], late: Int64) {
        let signal = LatencySignal(.slowestRequests, undisturbed: samples.map { Duration.milliseconds($0) })
        #expect(begins(signal.isLate, afterMilliseconds: late))
    }
}
