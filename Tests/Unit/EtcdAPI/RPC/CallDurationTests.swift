import Testing

@testable import MoonraftRPC

/// Both histograms are computed from one set of counters. They must be equal to histograms with counters of their
/// own.
@Test func callDurationsFillBothSetsOfBuckets() {
    let method = MethodID(rawValue: 1)
    var durations = CallDurations(methodCount: 3)
    // Values at every limit of both sets of buckets, just below and just above.
    let milliseconds: [UInt64] =
        [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 2048, 4096, 8192]
        + [5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000]
    var observed: [UInt64] = [0]
    for bound in milliseconds.map({ $0 * 1_000_000 }) { observed += [bound - 1, bound, bound + 1] }
    for nanoseconds in observed { durations.observe(method, isOK: true, nanoseconds: nanoseconds) }

    for histogram in [durations.doubling(method, isOK: true), durations.decimal(method)] {
        #expect(histogram.counts.count == histogram.bounds.count + 1)
        var total: UInt64 = 0
        for (bound, count) in zip(histogram.bounds, histogram.counts) {
            total += count
            let limit = UInt64((bound * 1e9).rounded())
            #expect(total == observed.count { $0 <= limit }, "up to \(bound) s")
        }
        #expect(histogram.counts.reduce(0, +) == observed.count && histogram.native?.count == histogram.count)
    }
    #expect(durations.decimal(method).bounds == [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10])
    #expect(durations.doubling(method, isOK: false).count == 0)
    #expect(durations.doubling(MethodID(rawValue: 0), isOK: true).count == 0)
}
